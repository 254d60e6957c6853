package api

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// create answers POST /v2/images.
func (s *service) create(r *httpapi.Request) (any, error) {
	id, attributes, err := decodeNew(r.Body)
	if err != nil {
		return nil, err
	}
	i, err := s.images.Create(r.Context(), r.Caller, id, attributes)
	if err != nil {
		return nil, err
	}
	h := r.Writer.Header()
	h.Set("Location", r.Self("images", string(i.ID)))
	if methods := s.images.ImportMethods(); len(methods) > 0 {
		h.Set("OpenStack-image-import-methods", strings.Join(methods, ","))
	}
	h.Set("OpenStack-image-store-ids", strings.Join(s.opts.Stores.IDs(), ","))
	h.Set(image.RoomHeader, strconv.FormatInt(s.images.Room(i.ProjectID), 10))
	return view(i), nil
}

// decodeNew decodes the body of POST /v2/images. Like Glance it refuses some read-only attributes
// here and leaves the others to the service, which authorizes the caller first.
func decodeNew(text []byte) (id structs.ImageID, attributes map[string]any, err error) {
	body, err := fields(text, "Provided object does not match schema 'image': an object is expected")
	if err != nil {
		return "", nil, err
	}
	for _, name := range []string{"direct_url", "self", "file", "schema", "stores"} {
		if _, given := body[name]; given {
			return "", nil, image.ReadOnly(name)
		}
	}
	if err := matches(createSchema, text); err != nil {
		return "", nil, err
	}
	attributes = make(map[string]any, len(body))
	for _, name := range slices.Sorted(maps.Keys(body)) {
		raw := body[name]
		if err := image.CheckPropertyName(name); err != nil {
			return "", nil, err
		}
		switch {
		case name == "id":
			var text string
			if err := decode(raw, &text); err != nil {
				return "", nil, err
			}
			id = lowerID(text)
		case image.CheckName(name) != nil:
			attributes[name] = nil // read-only
		default:
			if attributes[name], err = decodeValue(name, raw); err != nil {
				return "", nil, err
			}
		}
	}
	return id, attributes, nil
}

// decodeValue decodes the value of an attribute or property into the type that image.Change has.
func decodeValue(name string, raw json.RawMessage) (any, error) {
	if string(raw) == "null" {
		return nil, nil
	}
	switch name {
	case "min_disk", "min_ram":
		return decodeAs[int64](raw)
	case "protected", "os_hidden":
		return decodeAs[bool](raw)
	case "tags":
		return decodeAs[[]string](raw)
	case "locations":
		return decodeAs[any](raw)
	}
	return decodeAs[string](raw)
}

func decodeAs[T any](raw json.RawMessage) (any, error) {
	var v T
	err := decode(raw, &v)
	return v, err
}

func decode(raw json.RawMessage, to any) error {
	if err := json.Unmarshal(raw, to); err != nil {
		return httpapi.BadRequest("Malformed request body")
	}
	return nil
}

// fields decodes a body that has to be a JSON object. message is the error for other JSON.
func fields(text []byte, message string) (map[string]json.RawMessage, error) {
	if len(text) == 0 {
		return nil, httpapi.BadRequest("Body expected in request.")
	}
	var body map[string]json.RawMessage
	if err := json.Unmarshal(text, &body); err != nil || body == nil {
		return nil, httpapi.BadRequest("%s", message)
	}
	return body, nil
}

// matches validates JSON with a schema and returns Glance's error.
func matches(s *schema.Schema, text []byte) error {
	err := s.Validate(text, 0)
	if structs.IsKind(err, structs.KindInvalid) {
		return httpapi.BadRequest("Provided object does not match schema 'image': %s", err)
	}
	return err
}

// show answers GET /v2/images/{image_id}.
func (s *service) show(r *httpapi.Request) (any, error) {
	return orView(s.images.Show(r.Context(), r.Caller, imageID(r)))
}

func orView(i *images.Image, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return view(i), nil
}

// remove answers DELETE /v2/images/{image_id}.
func (s *service) remove(r *httpapi.Request) (any, error) {
	return nil, s.images.Delete(r.Context(), r.Caller, imageID(r))
}

// deactivate answers POST /v2/images/{image_id}/actions/deactivate.
func (s *service) deactivate(r *httpapi.Request) (any, error) {
	return nil, s.images.Deactivate(r.Context(), r.Caller, imageID(r))
}

// reactivate answers POST /v2/images/{image_id}/actions/reactivate.
func (s *service) reactivate(r *httpapi.Request) (any, error) {
	return nil, s.images.Reactivate(r.Context(), r.Caller, imageID(r))
}
