package api

import (
	"bytes"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// decodeAny returns the JSON value of a body. Numbers are json.Number.
func decodeAny(r *httpapi.Request) (value any, err error) {
	if len(r.Body) == 0 {
		return nil, httpapi.BadRequest("Resource body required")
	}
	d := json.NewDecoder(bytes.NewReader(r.Body))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		return nil, httpapi.BadRequest("Malformed request body")
	}
	return value, nil
}

// decodeBody returns the only key of the JSON object in a body, and its value.
func decodeBody(r *httpapi.Request) (key string, value any, err error) {
	raw, err := decodeAny(r)
	if err != nil {
		return "", nil, err
	}
	body, _ := raw.(map[string]any)
	if len(body) != 1 {
		return "", nil, httpapi.BadRequest("Invalid request body (want a JSON object with one key)")
	}
	for k, v := range body {
		key, value = k, v
	}
	return key, value, nil
}

// decodeArgument returns the value under a key of an action's body. Like Neutron it ignores other keys.
func decodeArgument(r *httpapi.Request, key string) (any, error) {
	raw, err := decodeAny(r)
	if err != nil {
		return nil, err
	}
	body, _ := raw.(map[string]any)
	value, has := body[key]
	if !has {
		return nil, httpapi.BadRequest("Unable to find '%s' in request body", key)
	}
	return value, nil
}

// decodeObject returns the object that a request has under the name of its resource.
func decodeObject(r *httpapi.Request, name string) (map[string]any, error) {
	key, value, err := decodeBody(r)
	if err != nil {
		return nil, err
	}
	o, ok := value.(map[string]any)
	if key != name || !ok {
		return nil, httpapi.BadRequest("Unable to find '%s' in request body", name)
	}
	return o, nil
}

// oneProject replaces tenant_id, the old name of project_id.
func oneProject(o map[string]any) error {
	tenant, has := o["tenant_id"]
	if !has {
		return nil
	}
	if project, both := o["project_id"]; both && project != tenant {
		return httpapi.BadRequest("'project_id' and 'tenant_id' do not match")
	}
	delete(o, "tenant_id")
	o["project_id"] = tenant
	return nil
}

// changes decodes the attributes in an object. allowed is creates or updates. It returns the
// functions that set them, and the names of those that differ from their defaults.
func (k *resource[ID, T, S]) changes(o map[string]any, allowed use) (set []func(*S), given network.Given, err error) {
	if err := oneProject(o); err != nil {
		return nil, nil, err
	}
	if k.validate != nil {
		if err := k.validate(o); err != nil {
			return nil, nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(o)) {
		a := k.attribute(name)
		switch {
		case a == nil:
			return nil, nil, httpapi.BadRequest("Unrecognized attribute(s) '%s'", name)
		case a.use&allowed == 0 && allowed == creates:
			return nil, nil, httpapi.BadRequest("Attribute '%s' not allowed in POST", name)
		case a.use&allowed == 0:
			return nil, nil, httpapi.BadRequest("Cannot update read-only attribute %s", name)
		}
		f, err := a.set(o[name])
		if err != nil {
			return nil, nil, invalidValue(name, err)
		}
		set = append(set, f)
		if allowed == updates || !isDefault(o[name], a.def) {
			given = append(append(given, name), partsOf(name, o[name])...)
		}
	}
	return set, given, nil
}

// partsOf returns the names of the keys of an object, or of the objects in a list, for their policy
// rules.
func partsOf(name string, raw any) []string {
	items, isList := raw.([]any)
	if !isList {
		items = []any{raw}
	}
	parts := map[string]bool{}
	for _, item := range items {
		if o, ok := item.(map[string]any); ok {
			for key := range o {
				parts[name+":"+key] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(parts))
}

// creation decodes a resource to be created.
func (k *resource[ID, T, S]) creation(raw any) (c network.Creation[S], err error) {
	o, ok := raw.(map[string]any)
	if inner, wrapped := o[k.name].(map[string]any); wrapped && len(o) == 1 {
		o = inner
	}
	if !ok {
		return c, httpapi.BadRequest("Unable to find '%s' in request body", k.name)
	}
	set, given, err := k.changes(o, creates)
	if err != nil {
		return c, err
	}
	c.Given = given
	for i := range k.attributes {
		a := &k.attributes[i]
		if _, has := o[a.name]; has {
			continue
		}
		if a.use&required != 0 {
			return c, httpapi.BadRequest("Failed to parse request. Required attribute '%s' not specified", a.name)
		}
		if a.absent != nil {
			a.absent(&c.Spec)
		}
	}
	for _, f := range set {
		f(&c.Spec)
	}
	return c, nil
}

// creations decodes the body of a POST: one resource, or a list of them under the plural name.
func (k *resource[ID, T, S]) creations(r *httpapi.Request) (all []network.Creation[S], bulk bool, err error) {
	key, value, err := decodeBody(r)
	if err != nil {
		return nil, false, err
	}
	items := []any{value}
	switch key {
	case k.name:
	case k.plural:
		if items, bulk = value.([]any); len(items) == 0 {
			return nil, false, httpapi.BadRequest("Resources required")
		}
	default:
		return nil, false, httpapi.BadRequest("Unable to find '%s' in request body", k.name)
	}
	for _, item := range items {
		c, err := k.creation(item)
		if err != nil {
			return nil, false, err
		}
		all = append(all, c)
	}
	return all, bulk, nil
}

// wantedRevision returns the revision that the If-Match header demands, or nil.
func wantedRevision(r *httpapi.Request) (*int64, error) {
	header := r.Header.Get("If-Match")
	if header == "" || header == "*" {
		return nil, nil
	}
	number, ok := strings.CutPrefix(strings.Trim(header, `" `), "revision_number=")
	n, err := integer(math.MinInt, math.MaxInt)(strings.Trim(number, `"`))
	if !ok || err != nil {
		return nil, httpapi.BadRequest("Invalid If-Match header %q (want, for example, revision_number=3)", header)
	}
	return new(int64(n)), nil
}
