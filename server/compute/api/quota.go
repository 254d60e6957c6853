package api

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const quotaPolicy = "os_compute_api:os-quota-sets:"

func (s *service) quotaRoutes() []httpapi.Route {
	const one = "/os-quota-sets/{id}"
	reader := func(verb string) *policy.Rule { return httpapi.ReaderOrAdmin(quotaPolicy + verb) }
	return []httpapi.Route{
		{Method: http.MethodGet, Path: one, Rule: reader("show"), Query: quotaQuery, Handler: s.showQuota},
		{Method: http.MethodGet, Path: one + "/detail", Rule: reader("detail"), Query: quotaQuery,
			Handler: s.showQuotaDetail},
		{Method: http.MethodGet, Path: one + "/defaults", Rule: httpapi.Authenticated(quotaPolicy + "defaults"),
			Query:   quotaDefaultsQuery,
			Handler: s.showQuotaDefaults},
		{Method: http.MethodPut, Path: one, Rule: compute.RuleUpdateQuota, Query: quotaQuery, Body: quotaSchema,
			Handler: s.updateQuota},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDeleteQuota, Query: quotaQuery,
			Status:  http.StatusAccepted,
			Handler: s.deleteQuota},
		{Method: http.MethodGet, Path: "/os-quota-class-sets/{id}",
			Rule: httpapi.Admin("os_compute_api:os-quota-class-sets:show"), Query: request.NoQuery,
			Handler: s.showQuotaClass},
		{Method: http.MethodPut, Path: "/os-quota-class-sets/{id}", Rule: compute.RuleUpdateQuotaClass,
			Body:    quotaClassSchema,
			Handler: s.updateQuotaClass},
	}
}

var (
	injectedQuotas = []string{"injected_files", "injected_file_content_bytes", "injected_file_path_bytes"}
	groupQuotas    = []string{"server_groups", "server_group_members"}
)

// quotaNames returns the quotas that a microversion shows: those of networks before 2.36, and those
// of injected files before 2.57.
func quotaNames(v httpapi.Microversion) []string {
	return namesOf(v < 36, true, v < 57)
}

// classNames returns the quotas that a microversion shows for a quota class: those of networks
// before 2.50, those of server groups from 2.50 on, and those of injected files before 2.57.
func classNames(v httpapi.Microversion) []string {
	return namesOf(v < 50, v >= 50, v < 57)
}

func namesOf(networks, groups, injected bool) []string {
	names := settings.QuotaNames()
	if networks {
		names = append(names, settings.NetworkQuotas...)
	}
	return slices.DeleteFunc(names, func(n string) bool {
		return !groups && slices.Contains(groupQuotas, n) || !injected && slices.Contains(injectedQuotas, n)
	})
}

func pickLimits(values map[string]int64, names []string) map[string]any {
	out := make(map[string]any, len(names)+1)
	for _, n := range names {
		out[n] = values[n]
	}
	return out
}

// projectOfURL returns the project in the path and the state. It returns an error if the project
// does not exist, or if the route's rule refuses the caller and anybody is false.
func projectOfURL(r *httpapi.Request, anybody bool) (structs.ProjectID, state.Reader, error) {
	p := structs.ProjectID(r.Vars["id"])
	if err := r.Authorize(r.Route.Rule, policy.Target{ProjectID: p}); err != nil && !anybody {
		return "", nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err == nil && identities.GetProject(rd, p) == nil {
		err = compute.NoProject(p)
	}
	return p, rd, err
}

// quotaUser returns the user in the query, or "". Like Nova it uses the first of several.
func quotaUser(r *httpapi.Request) structs.UserID { return structs.UserID(r.Query().Get("user_id")) }

func (s *service) showQuota(r *httpapi.Request) (any, error) {
	p, rd, err := projectOfURL(r, false)
	if err != nil {
		return nil, err
	}
	return quotaAnswer(p, pickLimits(instances.QuotaValues(rd, p, quotaUser(r)), quotaNames(r.Version))), nil
}

func (s *service) showQuotaDefaults(r *httpapi.Request) (any, error) {
	p, rd, err := projectOfURL(r, true)
	if err != nil {
		return nil, err
	}
	return quotaAnswer(p, pickLimits(instances.DefaultQuotaValues(rd), quotaNames(r.Version))), nil
}

func quotaAnswer(p structs.ProjectID, v map[string]any) any {
	v["id"] = p
	return map[string]any{"quota_set": v}
}

// showQuotaDetail returns limits with their usage. Nothing is ever reserved, because the usage
// changes in the same transaction as the objects that it counts.
func (s *service) showQuotaDetail(r *httpapi.Request) (any, error) {
	p, rd, err := projectOfURL(r, false)
	if err != nil {
		return nil, err
	}
	limits, used := instances.QuotaValues(rd, p, quotaUser(r)), instances.QuotaInUse(rd, p, quotaUser(r))
	v := map[string]any{}
	for _, n := range quotaNames(r.Version) {
		v[n] = map[string]int64{"limit": limits[n], "in_use": used[n], "reserved": 0}
	}
	return quotaAnswer(p, v), nil
}

// quotaBody returns the limits in a body, below key, and the value of force.
func quotaBody(r *httpapi.Request, key string) (set map[string]int64, force bool, err error) {
	in, err := body.Decode[map[string]map[string]json.RawMessage](r)
	if err != nil {
		return nil, false, err
	}
	set = map[string]int64{}
	for name, raw := range (*in)[key] {
		if name == "force" {
			var v body.FlexBool
			if err := json.Unmarshal(raw, &v); err != nil {
				return nil, false, httpapi.BadRequest("Malformed request body")
			}
			force = bool(v)
			continue
		}
		var n body.FlexInt
		if err := json.Unmarshal(raw, &n); err != nil {
			return nil, false, httpapi.BadRequest("Malformed request body")
		}
		set[name] = int64(n)
	}
	return set, force, nil
}

func (s *service) updateQuota(r *httpapi.Request) (any, error) {
	set, force, err := quotaBody(r, "quota_set")
	if err != nil {
		return nil, err
	}
	p, u := structs.ProjectID(r.Vars["id"]), quotaUser(r)
	if err := s.SetQuota(r.Context(), r.Caller, p, u, set, force); err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	return map[string]any{"quota_set": pickLimits(instances.QuotaValues(rd, p, u), quotaNames(r.Version))}, nil
}

func (s *service) deleteQuota(r *httpapi.Request) (any, error) {
	return nil, s.DeleteQuota(r.Context(), r.Caller, structs.ProjectID(r.Vars["id"]), quotaUser(r))
}

func (s *service) showQuotaClass(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	v := pickLimits(instances.QuotaClassValues(rd, r.Vars["id"]), classNames(r.Version))
	v["id"] = r.Vars["id"]
	return map[string]any{"quota_class_set": v}, nil
}

func (s *service) updateQuotaClass(r *httpapi.Request) (any, error) {
	set, _, err := quotaBody(r, "quota_class_set")
	if err != nil {
		return nil, err
	}
	if err := s.SetQuotaClass(r.Context(), r.Caller, r.Vars["id"], set); err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	return map[string]any{"quota_class_set": pickLimits(instances.QuotaClassValues(rd, r.Vars["id"]),
		classNames(r.Version))}, nil
}
