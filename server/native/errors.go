package native

import (
	"errors"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/job"
)

// failure is the body of an error response.
type failure struct {
	Error  api.Error    `json:"error"`
	Errors job.Problems `json:"errors,omitempty"` // all mistakes in a job
}

// errorFormat writes errors as a failure.
type errorFormat struct{}

// Status implements httpapi.Errors.
func (errorFormat) Status(structs.Kind) int { return 0 }

// Body implements httpapi.Errors.
func (errorFormat) Body(f *httpapi.Fault, _ http.Header) any {
	problems, _ := errors.AsType[job.Problems](f.Cause)
	return failure{api.Error{Kind: f.Kind.String(), Message: f.Message, RequestID: f.RequestID}, problems}
}

// newService returns a service of Kilonova's own API.
func newService(prefix string, routes []httpapi.Route) *httpapi.Service {
	return &httpapi.Service{Name: "native", Prefix: prefix, Routes: routes, FollowsPolicy: true, Errors: errorFormat{},
		Unauthorized: errorFormat{}, OpenPaths: true, Stale: worksCutOff}
}
