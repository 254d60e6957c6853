package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// errorFormat writes errors as {"error": {"kind": "invalid", "message": ...}}.
type errorFormat struct{}

// Status implements httpapi.Errors.
func (errorFormat) Status(structs.Kind) int { return 0 }

// Body implements httpapi.Errors.
func (errorFormat) Body(f *httpapi.Fault, _ http.Header) any {
	return map[string]api.Error{"error": {Kind: f.Kind.String(), Message: f.Message, RequestID: f.RequestID}}
}

// newService returns a service of Kilonova's own API.
func newService(prefix string, routes []httpapi.Route) *httpapi.Service {
	return &httpapi.Service{Name: "native", Prefix: prefix, Routes: routes, FollowsPolicy: true, Errors: errorFormat{},
		Unauthorized: errorFormat{}, OpenPaths: true, Stale: worksCutOff}
}
