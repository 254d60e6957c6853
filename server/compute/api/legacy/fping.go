package legacy

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func init() { revivals = append(revivals, (*service).pingRoutes) }

func (s *service) pingRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-fping", Rule: compute.RulePing, Handler: s.pingAll},
		{Method: http.MethodGet, Path: "/os-fping/{id}", Rule: compute.RulePing, Query: request.NoQuery,
			Handler: s.ping},
		{Method: http.MethodPost, Path: "/servers/{id}/action", Action: "resetNetwork", Rule: compute.RuleResetNetwork,
			Body: request.Action("resetNetwork", `{}`), Status: http.StatusAccepted, Handler: s.resetNetwork},
	}
}

func livenessView(v *compute.Liveness) map[string]any {
	return map[string]any{"id": v.Instance.ID, "project_id": v.Instance.ProjectID, "alive": v.Alive}
}

// pingAll takes ids with commas in include, or else in exclude.
func (s *service) pingAll(r *httpapi.Request) (any, error) {
	q := r.Query()
	include := q.Get("include") != ""
	ids := strings.Split(cmp.Or(q.Get("include"), q.Get("exclude")), ",")
	found, err := s.PingAll(r.Context(), r.Caller, q.Has("all_tenants"), func(id structs.InstanceID) bool {
		return slices.Contains(ids, string(id)) == include
	})
	list := make([]any, len(found))
	for i := range found {
		list[i] = livenessView(&found[i])
	}
	return map[string]any{"servers": list}, err
}

func (s *service) ping(r *httpapi.Request) (any, error) {
	v, err := s.Ping(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]))
	if err != nil {
		return nil, err
	}
	return map[string]any{"server": livenessView(v)}, nil
}

func (s *service) resetNetwork(r *httpapi.Request) (any, error) {
	return nil, s.ResetNetwork(r.Context(), r.Caller, structs.InstanceID(r.Vars["id"]))
}
