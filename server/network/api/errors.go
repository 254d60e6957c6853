package api

import (
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// errorFormat is Neutron's: {"NeutronError": {"type": ..., "message": ..., "detail": ""}}. Clients
// decide by the type what to do.
type errorFormat struct{}

// Status implements httpapi.Errors. An exceeded quota is a conflict in Neutron.
func (errorFormat) Status(kind structs.Kind) int {
	if kind == structs.KindQuota {
		return http.StatusConflict
	}
	return 0
}

// types are the types of errors without a reason of their own, by status.
var types = map[int]string{
	http.StatusBadRequest: "HTTPBadRequest", http.StatusForbidden: "PolicyNotAuthorized",
	http.StatusNotFound: "HTTPNotFound", http.StatusMethodNotAllowed: "HTTPMethodNotAllowed",
	http.StatusNotAcceptable: "HTTPNotAcceptable", http.StatusConflict: "HTTPConflict",
	http.StatusRequestEntityTooLarge: "HTTPRequestEntityTooLarge",
	http.StatusUnsupportedMediaType:  "HTTPUnsupportedMediaType", http.StatusTooManyRequests: "HTTPTooManyRequests",
	http.StatusServiceUnavailable: "HTTPServiceUnavailable",
}

// Body implements httpapi.Errors.
func (errorFormat) Body(f *httpapi.Fault, _ http.Header) any {
	type body struct {
		Type    string `json:"type"`
		Message string `json:"message"`
		Detail  string `json:"detail"`
	}
	name := f.Reason
	if name == "" {
		name = types[f.Status]
	}
	if name == "" {
		name = "HTTPInternalServerError"
	}
	return map[string]body{"NeutronError": {name, f.Message, ""}}
}

// withStatus gives the error of a wrong revision its status, which no kind of error has. It refuses
// requests that do not accept JSON.
func withStatus(h httpapi.Handler) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		if accept := r.Header.Get("Accept"); accept != "" && !strings.Contains(accept, "json") &&
			!strings.Contains(accept, "*") {
			return nil, httpapi.Statusf(http.StatusNotAcceptable, "The response is application/json, which the "+
				"Accept header does not allow.")
		}
		v, err := h(r)
		if network.ReasonOf(err) == networks.ReasonRevision {
			return nil, &httpapi.StatusError{Status: http.StatusPreconditionFailed, Message: err.Error(),
				Reason: string(networks.ReasonRevision)}
		}
		return v, err
	}
}
