package api

import (
	"encoding/json"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// importImage answers POST /v2/images/{image_id}/import.
func (s *service) importImage(r *httpapi.Request) (any, error) {
	spec, err := decodeImport(r.Body)
	if err != nil {
		return nil, err
	}
	spec.Store = r.Header.Get(storeHeader)
	return nil, s.images.Import(r.Context(), r.Caller, imageID(r), spec)
}

func decodeImport(text []byte) (image.ImportSpec, error) {
	spec := image.ImportSpec{AllMustSucceed: true, Request: compact(text)}
	body, err := fields(text, "Import request requires a 'method' field.")
	if err != nil {
		return spec, err
	}
	var method map[string]json.RawMessage
	if json.Unmarshal(body["method"], &method) != nil || method == nil {
		return spec, httpapi.BadRequest("Import request requires a 'method' field.")
	}
	if method["name"] == nil {
		return spec, httpapi.BadRequest("Import request requires a 'name' field.")
	}
	if json.Unmarshal(method["name"], &spec.Method) != nil {
		spec.Method = strings.Trim(string(method["name"]), `"`) // which the service refuses
	}
	for _, f := range []struct {
		name string
		to   *bool
	}{{"all_stores_must_succeed", &spec.AllMustSucceed}, {"all_stores", &spec.AllStores}} {
		if raw := body[f.name]; raw != nil && (string(raw) == "null" || json.Unmarshal(raw, f.to) != nil) {
			return spec, httpapi.BadRequest("'%s' must be boolean value only", f.name)
		}
	}
	if raw := method["uri"]; raw != nil && json.Unmarshal(raw, &spec.URI) != nil {
		return spec, httpapi.BadRequest("URI for web-download does not pass filtering: %s", raw)
	}
	for name, to := range map[string]*string{"glance_region": &spec.Region, "glance_image_id": &spec.RegionImageID} {
		if raw := method[name]; raw != nil && json.Unmarshal(raw, to) != nil {
			return spec, httpapi.BadRequest("'glance_region' and 'glance_image_id' must be strings")
		}
	}
	if raw := body["stores"]; raw != nil && (json.Unmarshal(raw, &spec.Stores) != nil || len(spec.Stores) == 0) {
		return spec, httpapi.BadRequest("'stores' must be a list of at least one store's id")
	}
	return spec, nil
}

// removeFromStore answers DELETE /v2/stores/{store_id}/{image_id}.
func (s *service) removeFromStore(r *httpapi.Request) (any, error) {
	return nil, s.images.RemoveFromStore(r.Context(), r.Caller, imageID(r), r.Vars["store_id"])
}

// compact returns JSON without white space for the record of a task, or "" if it is longer than
// 16 KiB.
func compact(body []byte) string {
	var v any
	if json.Unmarshal(body, &v) != nil {
		return ""
	}
	text, err := json.Marshal(v)
	if err != nil || len(text) > 16<<10 {
		return ""
	}
	return string(text)
}
