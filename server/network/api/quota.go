package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// quotas serves the quotas of projects.
type quotas struct{ *network.Service }

func (s quotas) routes() []httpapi.Route {
	const one = "/quotas/{project_id}"
	get := network.Rule("get_quota")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/quotas", Rule: get, Handler: s.list},
		{Method: http.MethodGet, Path: "/quotas/project", Rule: network.RuleInfo, Handler: ownProject("project")},
		{Method: http.MethodGet, Path: "/quotas/tenant", Rule: network.RuleInfo, Handler: ownProject("tenant")},
		{Method: http.MethodGet, Path: one, Rule: get, Handler: s.show},
		{Method: http.MethodGet, Path: one + "/default", Rule: get, Handler: s.defaults},
		{Method: http.MethodGet, Path: one + "/details", Rule: get, Handler: s.details},
		{Method: http.MethodPut, Path: one, Rule: network.Rule("update_quota"), Handler: s.update},
		{Method: http.MethodDelete, Path: one, Rule: network.Rule("delete_quota"), Status: http.StatusNoContent,
			Handler: s.remove},
	}
}

func projectID(r *httpapi.Request) structs.ProjectID { return structs.ProjectID(r.Vars["project_id"]) }

func quotaBody(limits map[string]int64) any { return map[string]any{"quota": limits} }

// ownProject answers GET /quotas/project and /quotas/tenant with the project of the token.
func ownProject(name string) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		return map[string]any{name: map[string]any{name + "_id": r.Caller.ProjectID}}, nil
	}
}

// list answers GET /quotas.
func (s quotas) list(r *httpapi.Request) (any, error) {
	found, err := s.Quotas(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	all := []map[string]any{}
	for p, limits := range found {
		v := map[string]any{"project_id": p, "tenant_id": p}
		for name, n := range limits {
			v[name] = n
		}
		all = append(all, v)
	}
	sortObjects(all, "project_id")
	return map[string]any{"quotas": all}, nil
}

// show answers GET /quotas/{project_id}.
func (s quotas) show(r *httpapi.Request) (any, error) {
	limits, _, err := s.Quota(r.Context(), r.Caller, projectID(r))
	return quotaBody(limits), err
}

// defaults answers GET /quotas/{project_id}/default.
func (s quotas) defaults(r *httpapi.Request) (any, error) {
	_, _, err := s.Quota(r.Context(), r.Caller, projectID(r))
	return quotaBody(networks.DefaultQuotas()), err
}

// details answers GET /quotas/{project_id}/details.
func (s quotas) details(r *httpapi.Request) (any, error) {
	limits, used, err := s.Quota(r.Context(), r.Caller, projectID(r))
	if err != nil {
		return nil, err
	}
	all := map[string]any{}
	for name, limit := range limits {
		all[name] = map[string]int64{"limit": limit, "used": used[name], "reserved": 0}
	}
	return map[string]any{"quota": all}, nil
}

// update answers PUT /quotas/{project_id}. By default it refuses limits below the usage.
func (s quotas) update(r *httpapi.Request) (any, error) {
	o, err := decodeObject(r, "quota")
	if err != nil {
		return nil, err
	}
	limits, force := map[string]int64{}, false
	for name, raw := range o {
		switch name {
		case "project_id", "tenant_id":
			continue
		case "force", "check_limit":
			on, err := boolean(raw)
			if err != nil {
				return nil, invalidValue(name, err)
			}
			force = force || name == "force" && on
			continue
		}
		n, err := integer(-1, 1<<31-1)(raw)
		if err != nil {
			return nil, invalidValue(name, err)
		}
		limits[name] = int64(n)
	}
	all, err := s.SetQuota(r.Context(), r.Caller, projectID(r), limits, force)
	return quotaBody(all), err
}

// remove answers DELETE /quotas/{project_id}.
func (s quotas) remove(r *httpapi.Request) (any, error) {
	return nil, s.ResetQuota(r.Context(), r.Caller, projectID(r))
}
