package api

import (
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) limitsRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/limits", Rule: httpapi.Authenticated("os_compute_api:limits"),
			Query: limitsQuery, Handler: s.showLimits},
	}
}

// showLimits is GET /limits: a project's limits and what it uses of them.
func (s *service) showLimits(r *httpapi.Request) (any, error) {
	project := r.Token.ProjectID
	if v := r.Query()["tenant_id"]; len(v) > 0 {
		project = structs.ProjectID(body.Last(v))
		if err := r.Authorize(ruleOtherLimits, policy.Target{ProjectID: project}); err != nil {
			return nil, err
		}
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	l, used := instances.GetQuotaLimits(rd, project), instances.GetQuotaUsage(rd, project)
	absolute := map[string]int64{
		"maxTotalInstances": l.Instances, "maxTotalCores": l.Cores, "maxTotalRAMSize": l.MemoryMiB,
		"maxTotalKeypairs": l.KeyPairs,
		"maxServerMeta":    l.MetadataItems, "maxServerGroups": l.ServerGroups,
		"maxServerGroupMembers": l.ServerGroupMembers,
		"totalInstancesUsed":    used.Instances, "totalCoresUsed": used.Cores, "totalRAMUsed": used.MemoryMiB,
		"totalServerGroupsUsed": instances.ServerGroupCount(rd, project, "")}
	if r.Version < 39 {
		absolute["maxImageMeta"] = l.MetadataItems
	}
	if r.Version < 57 {
		absolute["maxPersonality"], absolute["maxPersonalitySize"] = l.InjectedFiles, l.InjectedFileBytes
	}
	if r.Version < 36 {
		for k, v := range map[string]int64{"maxSecurityGroups": -1, "maxSecurityGroupRules": -1,
			"maxTotalFloatingIps":  -1,
			"totalFloatingIpsUsed": 0, "totalSecurityGroupsUsed": 0} {
			absolute[k] = v
		}
	}
	return map[string]any{"limits": map[string]any{"rate": rateLimits(r), "absolute": absolute}}, nil
}

// rateLimits returns the caller's rate limits in the form that Nova had while it enforced them.
func rateLimits(r *httpapi.Request) []any {
	var limits []any
	for _, l := range r.RateLimits() {
		limits = append(limits, map[string]any{"verb": l.Method, "value": l.PerMinute, "remaining": l.Remaining,
			"unit": "MINUTE", "next-available": l.Next.UTC().Format(time.RFC3339)})
	}
	if limits == nil {
		return []any{}
	}
	return []any{map[string]any{"uri": "*", "regex": ".*", "limit": limits}}
}
