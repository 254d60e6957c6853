// Package api serves the OpenStack Block Storage API v3, that of Cinder.
package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

const (
	root   = "/volume"
	prefix = root + "/v3"
)

// Versioning is the supported range of Cinder's microversions. Terraform asks for a version of
// "volumev3", the type in the catalog, which Cinder accepts.
var Versioning = httpapi.Versioning{Type: "volume", Alias: "volumev3", Major: 3, Min: 0, Max: 71}

// service has the handlers.
type service struct{ *volume.Service }

// Services returns the API at /volume/v3, and the list of versions at /volume.
func Services(v *volume.Service) []*httpapi.Service {
	s := service{v}
	current := newService("volume", prefix, slices.Concat(versionRoutes(), s.volumeRoutes(), s.actionRoutes(),
		s.legacyRoutes(), s.attachmentRoutes(), s.snapshotRoutes(), s.metadataRoutes(), s.backupRoutes(),
		s.transferRoutes(), s.messageRoutes(), s.typeRoutes(), s.extraSpecRoutes(), s.encryptionRoutes(), s.qosRoutes(),
		s.quotaRoutes(), s.storeRoutes(), s.groupTypeRoutes(), s.groupRoutes(), s.groupSnapshotRoutes(),
		s.defaultTypeRoutes(), s.manageRoutes(), featureRoutes()))
	current.Versioning, current.ProjectInPath = new(Versioning), true
	return []*httpapi.Service{newService("volume-versions", root, rootRoutes()), current}
}

func newService(name, prefix string, routes []httpapi.Route) *httpapi.Service {
	return &httpapi.Service{Name: name, Type: "block-storage", Prefix: prefix, Routes: routes, Errors: errorFormat{},
		FollowsPolicy: true, HideMethods: true, RequestIDHeader: "X-Compute-Request-Id"}
}

// errorFormat is Nova's format of errors with Cinder's statuses.
type errorFormat struct{ httpapi.NamedErrors }

// Status implements httpapi.Errors.
func (errorFormat) Status(kind structs.Kind) int {
	if kind == structs.KindQuota {
		return http.StatusRequestEntityTooLarge
	}
	return 0
}

// object is a JSON object of an answer.
type object = map[string]any

// pathID returns the variable id of the path.
func pathID[ID ~string](r *httpapi.Request) ID { return ID(r.Vars["id"]) }

// byID returns the handler of a route that needs only the id of its path, and answers without a
// body.
func byID[ID ~string](call func(context.Context, policy.Caller, ID) error) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) { return nil, call(r.Context(), r.Caller, pathID[ID](r)) }
}

// show returns the handler that answers with the record of the path's id under a key.
func show[ID ~string, T any](key string, find func(context.Context, policy.Caller, ID) (state.Reader, *T, error),
	view viewer[T]) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		rd, v, err := find(r.Context(), r.Caller, pathID[ID](r))
		if err != nil {
			return nil, err
		}
		return object{key: view(r, rd, v)}, nil
	}
}

// action describes a route POST .../{id}/action.
type action struct {
	name   string
	rule   *policy.Rule
	since  httpapi.Microversion
	status int    // 0 is 202
	fields fields // nil accepts any value
	handle httpapi.Handler
}

// actions returns the routes of the actions on a collection such as "/volumes".
func actions(collection string, all ...action) (routes []httpapi.Route) {
	for _, a := range all {
		route := httpapi.Route{Method: http.MethodPost, Path: collection + "/{id}/action", Action: a.name, Min: a.since,
			Rule: a.rule, Status: cmp.Or(a.status, http.StatusAccepted), Handler: a.handle}
		if a.fields != nil {
			route.Body = a.fields.in(a.name)
		}
		routes = append(routes, route)
	}
	return routes
}

// from returns the routes, none of which begins before a microversion.
func from(v httpapi.Microversion, routes []httpapi.Route) []httpapi.Route {
	for i := range routes {
		routes[i].Min = max(routes[i].Min, v)
	}
	return routes
}

// viewAll returns the views of a list.
func viewAll[T any](all []T, view func(T) object) []object {
	views := make([]object, len(all))
	for i, v := range all {
		views[i] = view(v)
	}
	return views
}

// nullable returns nil for "".
func nullable[T ~string](s T) any {
	if s == "" {
		return nil
	}
	return s
}

// orEmpty returns a map that is encoded as {} if it is nil.
func orEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
