package resource

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

// View is the JSON object that describes a resource.
type View map[string]any

// NewView returns a view with the unknown fields that clients stored with a resource. Set the known
// fields after that, so that they take precedence.
func NewView(extra identities.Extra) View {
	v := View{}
	if len(extra) > 0 {
		_ = json.Unmarshal(extra, &v) // ExtraOf encoded it
	}
	return v
}

// Link sets the resource's link to itself.
func (v View) Link(r *httpapi.Request, parts ...string) View {
	v["links"] = map[string]any{"self": r.Self(parts...)}
	return v
}

// Body returns the fields of the object under the only key of a request body.
func Body(r *httpapi.Request, key string) (map[string]json.RawMessage, error) {
	var body map[string]map[string]json.RawMessage
	if err := json.Unmarshal(r.Body, &body); err != nil || body[key] == nil {
		return nil, httpapi.BadRequest("Expecting to find %s in request body.", key)
	}
	return body[key], nil
}

// Decode decodes the object under the only key of a request body into a struct.
func Decode(r *httpapi.Request, key string, into any) error {
	fields, err := Body(r, key)
	if err != nil {
		return err
	}
	text, _ := json.Marshal(fields)
	if err := body.Unmarshal(text, into); err != nil {
		return httpapi.BadRequest("a field of %s has the wrong type", key)
	}
	return nil
}

// MaxExtra is the largest size of the unknown fields of a resource, in bytes of JSON.
const MaxExtra = 16 << 10

// ExtraOf returns the unknown fields of a resource: old, and those fields of a body that are not in
// known. As in Keystone, null is stored like any other value. It returns KindTooLarge if they have
// more than MaxExtra bytes. Unknown fields are stored and shown as they are, so it refuses the name
// of a secret in another letter case.
func ExtraOf(old identities.Extra, fields map[string]json.RawMessage, known ...string) (identities.Extra, error) {
	all := map[string]json.RawMessage{}
	if len(old) > 0 {
		_ = json.Unmarshal(old, &all)
	}
	for k, v := range fields {
		if slices.Contains(known, k) || k == "links" {
			continue
		}
		if lower := strings.ToLower(k); (lower == "password" || lower == "blob") && slices.Contains(known, lower) {
			return nil, httpapi.BadRequest("invalid field %q (want %q)", k, lower)
		}
		all[k] = v
	}
	if len(all) == 0 {
		return nil, nil
	}
	text, err := json.Marshal(all) // of a map: sorted by key
	if err != nil {
		return nil, httpapi.BadRequest("the unknown fields are not valid JSON")
	}
	if len(text) > MaxExtra {
		return nil, structs.Errorf(structs.KindTooLarge,
			"the unknown fields have %d bytes (at most %d are accepted)", len(text), MaxExtra)
	}
	return text, nil
}

// Collection returns the body of a complete list, without links to further pages.
func Collection[T any](r *httpapi.Request, key string, items []T) any {
	self := r.RootURL() + r.URL.EscapedPath()
	if r.URL.RawQuery != "" {
		self += "?" + r.URL.RawQuery
	}
	if items == nil {
		items = []T{}
	}
	return map[string]any{key: items, "links": map[string]any{"self": self, "previous": nil, "next": nil}}
}

// Flag reports whether a query parameter is set and not false. It may have no value.
func Flag(r *httpapi.Request, name string) bool {
	q := r.Query()
	return q.Has(name) && !off(q.Get(name))
}

func off(s string) bool {
	return slices.Contains([]string{"0", "false", "no", "off"}, strings.ToLower(s))
}

// comparisons are the operators of filters: name__contains and so on
// (keystone/common/driver_hints.py).
var comparisons = map[string]func(value, with string) bool{
	"contains": strings.Contains, "startswith": strings.HasPrefix, "endswith": strings.HasSuffix,
	"equals":      func(v, w string) bool { return v == w },
	"icontains":   func(v, w string) bool { return strings.Contains(strings.ToLower(v), strings.ToLower(w)) },
	"istartswith": func(v, w string) bool { return strings.HasPrefix(strings.ToLower(v), strings.ToLower(w)) },
	"iendswith":   func(v, w string) bool { return strings.HasSuffix(strings.ToLower(v), strings.ToLower(w)) },
	"iequals":     strings.EqualFold,
}

// Matches reports whether a view matches the filters in the query. NAME=value requires equality,
// apart from letter case as in Keystone's database; NAME__contains and its like use one of
// comparisons. Parameters that are not in filters are ignored, as in Keystone.
func Matches(r *httpapi.Request, v View, filters ...string) bool {
	q := r.Query()
	for param := range maps.Keys(q) {
		name, how, _ := strings.Cut(param, "__")
		if !slices.Contains(filters, name) {
			continue
		}
		want := q.Get(param)
		switch value := v[name].(type) {
		case bool:
			if how == "" && value == off(want) {
				return false
			}
		case nil:
			if how == "" && want != "" && want != "null" && want != "None" {
				return false
			}
		default:
			compare := comparisons[how]
			if how == "" {
				compare = strings.EqualFold
			}
			if compare != nil && !compare(text(value), want) {
				return false
			}
		}
	}
	return true
}

func text(v any) string {
	if s, ok := v.(string); ok {
		return s
	}
	b, _ := json.Marshal(v)
	return strings.Trim(string(b), `"`)
}

// Read returns a state that has all acknowledged writes.
func Read(r *httpapi.Request) (state.Reader, error) { return r.Core.Read(r.Context()) }
