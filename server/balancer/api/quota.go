package api

import (
	"maps"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// unlimited has the quotas of Octavia that this cloud lacks. The limits of one balancer apply instead.
var unlimited = object{"listener": -1, "pool": -1, "member": -1, "health_monitor": -1, "healthmonitor": -1,
	"l7policy": -1, "l7rule": -1}

func (h handlers) quotaRoutes() []httpapi.Route {
	const item = "/lbaas/quotas/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/lbaas/quotas", Rule: balancer.RuleQuotas, Handler: h.listQuotas},
		{Method: http.MethodGet, Path: "/lbaas/quotas/defaults", Rule: balancer.RuleQuotaDefaults,
			Handler: func(*httpapi.Request) (any, error) {
				return object{"quota": quota(balancer.DefaultQuota())}, nil
			}},
		{Method: http.MethodGet, Path: item, Rule: balancer.RuleQuota, Handler: h.showQuota},
		{Method: http.MethodPut, Path: item, Rule: balancer.RuleSetQuota, Body: anyObject, Status: http.StatusAccepted,
			Handler: h.setQuota},
		{Method: http.MethodDelete, Path: item, Rule: balancer.RuleSetQuota, Status: http.StatusAccepted,
			Handler: func(r *httpapi.Request) (any, error) {
				return nil, h.SetQuota(r.Context(), r.Caller, structs.ProjectID(r.Vars["id"]), balancer.DefaultQuota())
			}},
	}
}

// quota has both of Octavia's spellings.
func quota(limit int64) object {
	o := object{"load_balancer": limit, "loadbalancer": limit}
	maps.Copy(o, unlimited)
	return o
}

func (h handlers) listQuotas(r *httpapi.Request) (any, error) {
	limits, err := h.Quotas(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	var all []object
	for _, p := range slices.Sorted(maps.Keys(limits)) {
		o := quota(limits[p])
		o["id"], o["project_id"] = p, p
		all = append(all, o)
	}
	return list(r, "quotas", all)
}

func (h handlers) showQuota(r *httpapi.Request) (any, error) {
	limit, err := h.Quota(r.Context(), r.Caller, structs.ProjectID(r.Vars["id"]))
	return object{"quota": quota(limit)}, err
}

func (h handlers) setQuota(r *httpapi.Request) (any, error) {
	f, err := bodyOf[fields](r, "quota")
	if err != nil {
		return nil, err
	}
	if limit, old := f["load_balancer"]; old {
		f["loadbalancer"] = limit
		delete(f, "load_balancer")
	}
	_, given := f["loadbalancer"]
	in := struct {
		Limit int64 `json:"loadbalancer"`
	}{balancer.DefaultQuota()}
	if err := f.take(&in); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if value := string(f[name]); unlimited[name] == nil || (value != "-1" && value != "null") {
			return nil, httpapi.BadRequest("The quota %.80s is not supported by this cloud (want only loadbalancer).",
				name)
		}
	}
	if !given {
		return h.showQuota(r)
	}
	project := structs.ProjectID(r.Vars["id"])
	return object{"quota": quota(in.Limit)}, h.SetQuota(r.Context(), r.Caller, project, in.Limit)
}
