package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// object is a resource in an answer.
type object = map[string]any

// fields is a resource in a request. Each step of decoding takes out the fields that it knows.
type fields map[string]json.RawMessage

// bodyOf returns the value that a request has under a name.
func bodyOf[T any](r *httpapi.Request, name string) (v T, err error) {
	var body fields
	if json.Unmarshal(r.Body, &body) != nil || len(body) != 1 || body[name] == nil ||
		bytes.Equal(body[name], []byte("null")) || json.Unmarshal(body[name], &v) != nil {
		return v, httpapi.BadRequest("Invalid request body (want a JSON object with the one key %q).", name)
	}
	return v, nil
}

// take decodes the fields that the struct at into has, and removes them. null leaves a text or number as it is.
func (f fields) take(into any) error {
	v := reflect.ValueOf(into).Elem()
	for field, value := range v.Fields() {
		name := field.Tag.Get("json")
		raw, given := f[name]
		if !given && field.Tag.Get("required") != "" {
			return httpapi.BadRequest("Invalid input for field/attribute %s. Mandatory field missing.", name)
		}
		if !given {
			continue
		}
		delete(f, name)
		if kind := value.Kind(); kind == reflect.Slice || kind == reflect.Map || kind == reflect.Pointer {
			value.SetZero() // the decoder would write into the record's own
		}
		if err := json.Unmarshal(raw, value.Addr().Interface()); err != nil {
			var wrong *json.UnmarshalTypeError
			if errors.As(err, &wrong) {
				return httpapi.BadRequest("Invalid input for field/attribute %s. Value: '%.80s'. Wrong type.", name,
					raw)
			}
			return httpapi.BadRequest("Invalid input for field/attribute %s. Value: '%.80s'.", name, raw)
		}
	}
	return nil
}

// finish refuses the fields that are left, except for those of absent that ask for nothing.
func (f fields) finish(absent object) error {
	for _, name := range slices.Sorted(maps.Keys(f)) {
		neutral, known := absent[name]
		text, _ := json.Marshal(neutral) // the values are constants
		switch value := string(bytes.TrimSpace(f[name])); {
		case !known:
			return httpapi.BadRequest("Unknown attribute, or one that cannot be changed: %.80s", name)
		case value != string(text) && !slices.Contains([]string{"null", `""`, "[]", "false", "0"}, value):
			return httpapi.BadRequest("The attribute %s is not supported by this cloud.", name)
		}
	}
	return nil
}

// The limits of the fields that all resources have.
const (
	maxText = 255 // characters
	maxTags = 50
)

// common are the fields that all resources have.
type common struct {
	Name        string   `json:"name"`
	Description string   `json:"description"`
	Tags        []string `json:"tags"`
	Up          bool     `json:"admin_state_up"`
}

// takePart decodes the common fields into a part, which is new if it has no id.
func (f fields) takePart(p *networks.Part) error {
	in := common{p.Name, p.Description, p.Tags, !p.AdminDown}
	if err := f.take(&in); err != nil {
		return err
	}
	tooLong := func(text string) bool { return utf8.RuneCountInString(text) > maxText }
	if len(in.Tags) > maxTags || slices.ContainsFunc(in.Tags, tooLong) || tooLong(in.Name) || tooLong(in.Description) {
		return httpapi.BadRequest("Invalid name, description or tags (want at most %d characters each, and %d tags).",
			maxText, maxTags)
	}
	p.Name, p.Description = in.Name, in.Description
	p.Tags, p.AdminDown = slices.Compact(slices.Sorted(slices.Values(in.Tags))), !in.Up
	p.UpdatedAt = structs.TimeOf(time.Now())
	if p.ID == "" {
		p.ID, p.CreatedAt = nomadlike.NewUUID(), p.UpdatedAt
		delete(f, "project_id") // as in Octavia, a part belongs to the project of its balancer
		delete(f, "tenant_id")
	}
	return nil
}

// decode fills a part and further structs, and refuses other fields.
func (f fields) decode(p *networks.Part, absent object, further ...any) error {
	if err := f.takePart(p); err != nil {
		return err
	}
	for _, into := range further {
		if err := f.take(into); err != nil {
			return err
		}
	}
	return f.finish(absent)
}

// clone returns a copy for one decoding. A change is decoded again if the balancer was changed meanwhile.
func (f fields) clone() fields { return maps.Clone(f) }
