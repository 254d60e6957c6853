package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// resource serves the resources of one kind: it decodes and encodes their attributes, and lists
// them. The file of each kind declares the attributes, and the routes that other kinds do not have.
type resource[ID ~string, T, S any] struct {
	network.Collection[ID, T, S]
	name, plural string // keys in bodies: "security_group", "security_groups"
	path         string // "/security-groups"
	attributes   []attribute[T, S]
	byName       map[string]int
	beforeList   func(*httpapi.Request) error // nil: nothing
	validate     func(map[string]any) error   // checks attributes of a request together; may be nil
	parent       *parent[T, S]                // nil unless the path has the id of another resource
}

// newResource returns the handlers of a kind of resources.
func newResource[ID ~string, T, S any](c network.Collection[ID, T, S], name, plural, path string,
	attributes ...[]attribute[T, S]) *resource[ID, T, S] {
	k := &resource[ID, T, S]{Collection: c, name: name, plural: plural, path: path, byName: map[string]int{}}
	for _, list := range attributes {
		k.attributes = append(k.attributes, list...)
	}
	for i := range k.attributes {
		a := &k.attributes[i]
		if a.name != "tags" { // its rule is for the routes of tags
			a.rule = c.AttributeRule("get", a.name)
		}
		k.byName[a.name] = i
	}
	return k
}

// attribute returns an attribute by its name, or nil.
func (k *resource[ID, T, S]) attribute(name string) *attribute[T, S] {
	if i, ok := k.byName[name]; ok {
		return &k.attributes[i]
	}
	return nil
}

// routes returns the routes that all kinds have.
func (k *resource[ID, T, S]) routes() []httpapi.Route {
	return append([]httpapi.Route{
		{Method: http.MethodGet, Path: k.path, Rule: network.Rule("get_" + k.Kind()), Handler: k.list},
		{Method: http.MethodPost, Path: k.path, Rule: network.Rule("create_" + k.Kind()), Status: http.StatusCreated,
			Handler: k.create},
	}, k.itemRoutes()...)
}

// itemRoutes returns the routes that show and delete one resource.
func (k *resource[ID, T, S]) itemRoutes() []httpapi.Route {
	one := k.path + "/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: one, Rule: network.Rule("get_" + k.Kind()), Handler: k.show},
		{Method: http.MethodDelete, Path: one, Rule: network.Rule("delete_" + k.Kind()), Status: http.StatusNoContent,
			Handler: k.remove},
	}
}

// updateRoute returns the route of changes, which the rules of security groups do not have.
func (k *resource[ID, T, S]) updateRoute(h httpapi.Handler) []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodPut, Path: k.path + "/{id}", Rule: network.Rule("update_" + k.Kind()),
		Handler: h}}
}

// view returns a resource as the caller may see it. fields are the wanted attributes; nil is all.
func (k *resource[ID, T, S]) view(v view, t *T, fields []string) map[string]any {
	out := make(map[string]any, len(k.attributes)+1)
	target := k.Target(v, t)
	for i := range k.attributes {
		a := &k.attributes[i]
		if a.use&hidden != 0 || a.get == nil || !wanted(fields, a.name) || a.rule != nil &&
			!v.caller.Can(a.rule, target) {
			continue
		}
		if value := a.get(v, t); value != nil || a.use&sparse == 0 {
			out[a.name] = value
		}
		if a.name == "project_id" {
			out["tenant_id"] = out[a.name]
		}
	}
	return out
}

// wanted reports whether an answer has an attribute.
func wanted(fields []string, name string) bool {
	if fields == nil {
		return true
	}
	for _, f := range fields {
		if f == name || name == "project_id" && f == "tenant_id" {
			return true
		}
	}
	return false
}

// answer returns the body of an answer with one resource, after it was written.
func (k *resource[ID, T, S]) answer(r *httpapi.Request, t *T, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	return map[string]any{k.name: k.view(view{rd, r.Caller}, t, nil)}, nil
}

// show answers GET /RESOURCES/{id}.
func (k *resource[ID, T, S]) show(r *httpapi.Request) (any, error) {
	rd, t, err := k.Find(r.Context(), r.Caller, ID(r.Vars["id"]))
	if err != nil {
		return nil, err
	}
	return map[string]any{k.name: k.view(view{rd, r.Caller}, t, fields(r.Query()))}, nil
}

// create answers POST /RESOURCES.
func (k *resource[ID, T, S]) create(r *httpapi.Request) (any, error) {
	items, bulk, err := k.creations(r)
	if err != nil {
		return nil, err
	}
	if k.parent != nil {
		for i := range items {
			k.parent.set(&items[i].Spec, r.Vars[k.parent.variable])
		}
	}
	made, err := k.Create(r.Context(), r.Caller, items)
	if err != nil {
		return nil, err
	}
	if !bulk {
		return k.answer(r, made[0], nil)
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	all := make([]any, len(made))
	for i, t := range made {
		all[i] = k.view(view{rd, r.Caller}, t, nil)
	}
	return map[string]any{k.plural: all}, nil
}

// update answers PUT /RESOURCES/{id}.
func (k *resource[ID, T, S]) update(r *httpapi.Request) (any, error) {
	o, err := decodeObject(r, k.name)
	if err != nil {
		return nil, err
	}
	set, given, err := k.changes(o, updates)
	if err != nil {
		return nil, err
	}
	return k.apply(r, set, given)
}

// apply makes decoded changes, and returns the body of the answer.
func (k *resource[ID, T, S]) apply(r *httpapi.Request, set []func(*S), given network.Given) (any, error) {
	revision, err := wantedRevision(r)
	if err != nil {
		return nil, err
	}
	t, err := k.Update(r.Context(), r.Caller, ID(r.Vars["id"]), network.Change[S]{Given: given, Revision: revision,
		Apply: func(s *S) {
			for _, f := range set {
				f(s)
			}
		}})
	return k.answer(r, t, err)
}

// remove answers DELETE /RESOURCES/{id}.
func (k *resource[ID, T, S]) remove(r *httpapi.Request) (any, error) {
	revision, err := wantedRevision(r)
	if err != nil {
		return nil, err
	}
	return nil, k.Delete(r.Context(), r.Caller, ID(r.Vars["id"]), revision)
}
