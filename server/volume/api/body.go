package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
)

// Parts of schemas.
const (
	aText       = `{"type": "string", "minLength": 1, "maxLength": 255}`
	aName       = `{"type": "string", "maxLength": 255, "pattern": "\\S"}`
	anyText     = `{"type": "string", "maxLength": 255}`
	aTextOrNull = `{"type": ["string", "null"], "maxLength": 255}`
	aUUID       = `{"type": "string", "format": "uuid"}`
	aUUIDOrNull = `{"type": ["string", "null"], "format": "uuid"}`
	aBool       = `{"type": ["boolean", "string"], "pattern": "^(?i:true|false|[01tfyn]|yes|no|on|off)$"}`
	aSize       = `{"type": ["integer", "string"], "pattern": "^[0-9]+$", "minimum": 1, "maximum": 2147483647}`
	aMode       = `{"enum": ["rw", "ro"]}`
	aMetadata   = `{"type": "object", "additionalProperties": false,
		"patternProperties": {"^[a-zA-Z0-9_:. /-]{1,255}$": {"type": "string", "maxLength": 255}}}`
)

// orNull returns a schema that also accepts null.
func orNull(part string) string { return `{"anyOf": [{"type": "null"}, ` + part + `]}` }

// oneOf returns the schema of a string that is one of the words, in any case.
func oneOf(words string) string {
	return `{"type": "string", "pattern": "^(?i:` + strings.Join(strings.Fields(words), "|") + `)$"}`
}

// since returns the schema of a property that a microversion has added.
func since(v httpapi.Microversion, part string) string {
	return fmt.Sprintf(`{"x-min": %d, %s`, v, part[1:])
}

// fields are the schemas of an object's properties. A name that ends in ! is required.
type fields map[string]string

// object returns the schema of an object without other properties.
func (f fields) object() object {
	properties, required := object{}, []string{}
	for name, part := range f {
		name, needed := strings.CutSuffix(name, "!")
		if properties[name] = json.RawMessage(part); needed {
			required = append(required, name)
		}
	}
	slices.Sort(required)
	return object{"type": "object", "additionalProperties": false, "properties": properties, "required": required}
}

// in returns the schema of a body that has the object under a key.
func (f fields) in(key string) *schema.Schema { return wrapped(key, f.object()) }

// wrapped returns the schema of a body with one key.
func wrapped(key string, value any) *schema.Schema {
	return schema.Must(object{"type": "object", "additionalProperties": false, "required": []string{key},
		"properties": object{key: value}})
}

// decode returns the value under a key of a body that has passed its schema; the zero value if the
// key is missing.
func decode[T any](r *httpapi.Request, key string) (v T, err error) {
	var whole map[string]json.RawMessage
	if err := json.Unmarshal(r.Body, &whole); err != nil || whole[key] == nil {
		return v, err
	}
	if body.Unmarshal(whole[key], &v) != nil {
		return v, schema.ErrMalformed
	}
	return v, nil
}

// withBody returns a handler that decodes the value under a key of the body for handle.
func withBody[T any](key string, handle func(*httpapi.Request, T) (any, error)) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		v, err := decode[T](r, key)
		if err != nil {
			return nil, err
		}
		return handle(r, v)
	}
}

// withAction is withBody for the value of the route's action.
func withAction[T any](handle func(*httpapi.Request, T) (any, error)) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) { return withBody(r.Route.Action, handle)(r) }
}

// labels are the name and description in a body, also under their names of the first API.
type labels struct {
	Name               body.Optional[string] `json:"name"`
	Description        body.Optional[string] `json:"description"`
	DisplayName        body.Optional[string] `json:"display_name"`
	DisplayDescription body.Optional[string] `json:"display_description"`
}

// withLabels adds the properties of labels.
func (f fields) withLabels() fields {
	for _, name := range []string{"name", "description", "display_name", "display_description"} {
		f[name] = aTextOrNull
	}
	return f
}

func (l labels) name() *string { return trimmed(cmp.Or(l.Name, l.DisplayName).Value) }
func (l labels) description() *string {
	return trimmed(cmp.Or(l.Description, l.DisplayDescription).Value)
}

// edit returns the change of the labels that the body has.
func (l labels) edit() volumes.Edit {
	return volumes.Edit{Name: volumes.Text{Set: l.Name.Set || l.DisplayName.Set, Value: l.name()},
		Description: volumes.Text{Set: l.Description.Set || l.DisplayDescription.Set, Value: l.description()}}
}

// updateBody is the body of a PUT. Its metadata replaces all keys.
type updateBody struct {
	labels
	Metadata map[string]string `json:"metadata"`
}

func (b updateBody) edit() volumes.Edit {
	e := b.labels.edit()
	e.Metadata = volumes.MapEdit{Replace: b.Metadata != nil, Set: b.Metadata}
	return e
}

// statusBody is the body of os-reset_status.
type statusBody struct {
	Status string `json:"status"`
}

func (b statusBody) status() volumes.Status { return volumes.Status(strings.ToLower(b.Status)) }

func trimmed(s *string) *string {
	if s == nil {
		return nil
	}
	return new(strings.TrimSpace(*s))
}

// queryBool returns a parameter of the query, or false if it is missing.
func queryBool(r *httpapi.Request, name string) (bool, error) {
	if !r.Query().Has(name) {
		return false, nil
	}
	return oslo.StrictBool(body.Last(r.Query()[name]))
}
