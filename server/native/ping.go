package native

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

var pingQuery = schema.Must(`{"type": "object", "additionalProperties": false,
	"properties": {"all_projects": {"type": "string", "enum": ["true", "false", ""]}}}`)

// pingRoutes also need Compute's rules for os-fping and resetNetwork.
func (s *service) pingRoutes() []httpapi.Route {
	ping := httpapi.ReaderOrAdmin("kilonova:instances:ping")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/ping", Rule: ping, Query: pingQuery, Handler: s.pingAll,
			Doc: doc("pingInstances", "Ask all guests of the project whether they answer", []api.Liveness{})},
		{Method: http.MethodGet, Path: "/instances/{id}/ping", Rule: ping, Query: noQuery, Handler: s.ping,
			Doc: doc("pingInstance", "Ask a guest whether it answers", api.Liveness{})},
		{Method: http.MethodPut, Path: "/instances/{id}/reset-network", Query: noQuery, Status: http.StatusNoContent,
			Rule: httpapi.Admin("kilonova:instances:reset_network"), Handler: s.resetNetwork,
			Doc: doc("resetNetwork", "Plug the ports of an instance anew", nil)},
	}
}

func viewLiveness(v *compute.Liveness) api.Liveness {
	return api.Liveness{ID: string(v.Instance.ID), Name: v.Instance.Name, ProjectID: string(v.Instance.ProjectID),
		Alive: v.Alive, Problem: v.Problem}
}

func (s *service) pingAll(r *httpapi.Request) (any, error) {
	found, err := s.opts.Compute.PingAll(r.Context(), r.Caller, flag(r, "all_projects"), nil)
	all := make([]api.Liveness, len(found))
	for i := range found {
		all[i] = viewLiveness(&found[i])
	}
	return all, err
}

func (s *service) ping(r *httpapi.Request) (any, error) {
	v, err := s.opts.Compute.Ping(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]))
	if err != nil {
		return nil, err
	}
	return viewLiveness(v), nil
}

func (s *service) resetNetwork(r *httpapi.Request) (any, error) {
	return nil, s.opts.Compute.ResetNetwork(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]))
}
