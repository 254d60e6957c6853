package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// guestAgentRoutes also need Compute's rule for showing a server.
func (s *service) guestAgentRoutes() []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodGet, Path: "/instances/{id}/guest-agent", Query: noQuery,
		Rule: httpapi.ReaderOrAdmin("kilonova:instances:guest_agent"), Handler: s.guestAgent,
		Doc: doc("getGuestAgent", "Ask the agent in a guest", api.GuestAgent{})}}
}

func (s *service) guestAgent(r *httpapi.Request) (any, error) {
	v, err := s.opts.Compute.GuestAgent(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]))
	if err != nil {
		return nil, err
	}
	return api.GuestAgent(*v), nil
}
