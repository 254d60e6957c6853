// Package api serves the OpenStack Block Storage API v3, that of Cinder.
package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

const (
	root   = "/volume"
	prefix = root + "/v3"
)

// Versioning is the supported range of Cinder's microversions.
var Versioning = httpapi.Versioning{Type: "volume", Major: 3, Min: 0, Max: 71}

// service has the handlers.
type service struct{ *volume.Service }

// Services returns the API at /volume/v3, and the list of versions at /volume.
func Services(v *volume.Service) []*httpapi.Service {
	s := service{v}
	current := newService("volume", prefix, slices.Concat(versionRoutes(), s.volumeRoutes(), s.snapshotRoutes()))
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

// byID returns the handler of a route that needs only the id of its path, and answers without a body.
func byID[ID ~string](call func(context.Context, policy.Caller, ID) error) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) { return nil, call(r.Context(), r.Caller, pathID[ID](r)) }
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
