package api

import (
	"maps"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// resource has the routes that all kinds share.
type resource struct {
	handlers
	kind      *balancer.Kind
	one, many string
	// below is the kind whose id the path has as {parent}, or nil.
	below *balancer.Kind
	// views returns the resources of the kind in a balancer, and below a parent if the kind has one.
	views func(v *view, parent string) []object
	// parent takes the name of the balancer out of a request for a new resource; nil with below.
	parent func(fields) (balancer.Ref, error)
	// add, change and remove edit a copy of a balancer. id is that of the resource, and parent as in views or that
	// of the balancer.Ref.
	add    func(b *networks.Balancer, parent string, f fields) (id string, err error)
	change func(b *networks.Balancer, parent, id string, f fields) error
	remove func(b *networks.Balancer, parent, id string) error
}

// view renders one balancer.
type view struct {
	*networks.Balancer
	rd     state.Reader
	status *balancer.Status
	admin  bool // the caller may see its host
}

func newView(r *httpapi.Request, rd state.Reader, b *networks.Balancer) *view {
	return &view{b, rd, balancer.StatusOf(rd, b), r.Caller.Can(balancer.RuleFailover, r.Caller.Own())}
}

// part returns the fields that all resources have, with those of its own and those that this cloud lacks.
func (v *view) part(p *networks.Part, operating string, absent, own object) object {
	const layout = "2006-01-02T15:04:05"
	o := object{"id": p.ID, "name": p.Name, "description": p.Description, "tags": append([]string{}, p.Tags...),
		"admin_state_up": !p.AdminDown, "project_id": v.ProjectID, "tenant_id": v.ProjectID,
		"created_at": p.CreatedAt.Time().UTC().Format(layout), "updated_at": p.UpdatedAt.Time().UTC().Format(layout),
		"provisioning_status": v.status.Provisioning, "operating_status": operating}
	maps.Copy(o, absent)
	maps.Copy(o, own)
	return o
}

// ids returns resources as those that they are related to name them.
func ids[T any](all []T, id func(T) string) []object {
	named := []object{}
	for _, v := range all {
		named = append(named, object{"id": id(v)})
	}
	return named
}

func orNil[T comparable](v T) any {
	var zero T
	if v == zero {
		return nil
	}
	return v
}

func (k *resource) path() string {
	if k.below != nil {
		return "/lbaas/pools/{parent}/" + k.many
	}
	return "/lbaas/" + k.many
}

// readRoutes returns the routes that list, show and change the resources.
func (k *resource) readRoutes() []httpapi.Route {
	item := k.path() + "/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: k.path(), Rule: k.kind.List, Handler: k.list},
		{Method: http.MethodGet, Path: item, Rule: k.kind.Get, Handler: k.show},
		{Method: http.MethodPut, Path: item, Rule: k.kind.Update, Body: anyObject, Handler: k.update},
	}
}

// routes returns all routes of a kind of parts.
func (k *resource) routes() []httpapi.Route {
	return append(k.readRoutes(),
		httpapi.Route{Method: http.MethodPost, Path: k.path(), Rule: k.kind.Create, Body: anyObject,
			Status: http.StatusCreated, Handler: k.create},
		httpapi.Route{Method: http.MethodDelete, Path: k.path() + "/{id}", Rule: k.kind.Delete,
			Status: http.StatusNoContent, Handler: k.delete})
}

// ref names the balancer of the resource in the path.
func (k *resource) ref(r *httpapi.Request) balancer.Ref {
	if k.below != nil {
		return balancer.Ref{Kind: k.below, ID: r.Vars["parent"]}
	}
	return balancer.Ref{Kind: k.kind, ID: r.Vars["id"]}
}

func (k *resource) answer(r *httpapi.Request, rd state.Reader, b *networks.Balancer, id string) (any, error) {
	for _, o := range k.views(newView(r, rd, b), r.Vars["parent"]) {
		if o["id"] == id {
			selectFields(r, o)
			return object{k.one: o}, nil
		}
	}
	return nil, k.kind.NotFound(id)
}

func (k *resource) list(r *httpapi.Request) (any, error) {
	if k.below != nil {
		rd, b, err := k.Find(r.Context(), r.Caller, k.kind.List, k.ref(r))
		if err != nil {
			return nil, err
		}
		if b.Pool(r.Vars["parent"]) == nil {
			return nil, k.below.NotFound(r.Vars["parent"])
		}
		return list(r, k.many, k.views(newView(r, rd, b), r.Vars["parent"]))
	}
	rd, found, err := k.List(r.Context(), r.Caller, k.kind, structs.ProjectID(r.Query().Get("project_id")))
	if err != nil {
		return nil, err
	}
	var all []object
	for _, b := range found {
		all = append(all, k.views(newView(r, rd, b), "")...)
	}
	return list(r, k.many, all)
}

func (k *resource) show(r *httpapi.Request) (any, error) {
	rd, b, err := k.Find(r.Context(), r.Caller, k.kind.Get, k.ref(r))
	if err != nil {
		return nil, err
	}
	return k.answer(r, rd, b, r.Vars["id"])
}

func (k *resource) create(r *httpapi.Request) (any, error) {
	f, err := bodyOf[fields](r, k.one)
	ref := k.ref(r)
	if err == nil && k.parent != nil {
		ref, err = k.parent(f)
	}
	if err != nil {
		return nil, err
	}
	var id string
	rd, b, err := k.Change(r.Context(), r.Caller, k.kind.Create, ref, func(b *networks.Balancer) (err error) {
		id, err = k.add(b, ref.ID, f.clone())
		return err
	})
	if err != nil {
		return nil, err
	}
	return k.answer(r, rd, b, id)
}

func (k *resource) update(r *httpapi.Request) (any, error) {
	f, err := bodyOf[fields](r, k.one)
	if err != nil {
		return nil, err
	}
	rd, b, err := k.Change(r.Context(), r.Caller, k.kind.Update, k.ref(r), func(b *networks.Balancer) error {
		return k.change(b, r.Vars["parent"], r.Vars["id"], f.clone())
	})
	if err != nil {
		return nil, err
	}
	return k.answer(r, rd, b, r.Vars["id"])
}

func (k *resource) delete(r *httpapi.Request) (any, error) {
	_, _, err := k.Change(r.Context(), r.Caller, k.kind.Delete, k.ref(r), func(b *networks.Balancer) error {
		return k.remove(b, r.Vars["parent"], r.Vars["id"])
	})
	return nil, err
}
