package api

import (
	"cmp"
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// parent describes the resource above another one in the path, such as the floating IP of a port forwarding.
type parent[T, S any] struct {
	variable string // in the path
	find     func(r *httpapi.Request, id string) error
	of       func(*T) string
	set      func(*S, string)
}

// finder returns parent.find for a collection.
func finder[ID ~string, T, S any](c network.Collection[ID, T, S]) func(*httpapi.Request, string) error {
	return func(r *httpapi.Request, id string) error {
		_, _, err := c.Find(r.Context(), r.Caller, ID(id))
		return err
	}
}

// partRoutes returns the routes of a kind with a parent. They answer 404 if the caller may not see the parent,
// or if the resource belongs to another one.
func (k *resource[ID, T, S]) partRoutes(update httpapi.Handler) []httpapi.Route {
	routes := append(k.routes(), k.updateRoute(update)...)
	for i := range routes {
		handler := routes[i].Handler
		routes[i].Handler = func(r *httpapi.Request) (any, error) {
			above := r.Vars[k.parent.variable]
			if err := k.parent.find(r, above); err != nil {
				if r.Method == http.MethodPost { // Neutron applies the rule first
					err = cmp.Or(r.Caller.Authorize(r.Route.Rule, network.PartOfOwn(r.Caller)), err)
				}
				return nil, err
			}
			if id := ID(r.Vars["id"]); id != "" {
				if _, v, err := k.Find(r.Context(), r.Caller, id); err != nil || k.parent.of(v) != above {
					return nil, cmp.Or(err, k.Missing(id))
				}
			}
			return handler(r)
		}
	}
	return routes
}
