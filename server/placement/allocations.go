package placement

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var usagesQuery = schema.Must(
	`{"type": "object", "additionalProperties": false, "required": ["project_id"], "properties": {
	"project_id": {"type": "string", "minLength": 1, "maxLength": 255},
	"user_id": {"type": "string", "minLength": 1, "maxLength": 255},
	"consumer_type": {"type": "string", "pattern": "^[A-Z0-9_]+$|^unknown$|^all$", "x-min": 38}}}`)

// consumerType is the type of all consumers, because only instances have claims.
const consumerType = "INSTANCE"

type providerAllocation struct {
	Resources          map[string]int64 `json:"resources"`
	ConsumerGeneration *uint64          `json:"consumer_generation,omitempty"`
}

func providerAllocations(r *httpapi.Request, st state.Reader, h *instances.Host) (any, error) {
	out := map[string]providerAllocation{}
	for c := range instances.ClaimsOnHost(st, h.ID) {
		a := providerAllocation{Resources: amounts(claimed(c))}
		if r.Version >= 28 {
			a.ConsumerGeneration = &c.Generation
		}
		out[string(c.InstanceID)] = a
	}
	return map[string]any{"allocations": out, "resource_provider_generation": generation(st, h)}, nil
}

type consumerAllocation struct {
	Generation uint64           `json:"generation"`
	Resources  map[string]int64 `json:"resources"`
}

// consumerAllocations returns the allocations of a consumer. Like Placement, it returns an empty
// object for an unknown consumer, not an error.
func consumerAllocations(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	modified(r, 0)
	out := map[string]consumerAllocation{}
	answer := map[string]any{"allocations": out}
	for c := range instances.Claims(st, structs.InstanceID(r.Vars["consumer"])) {
		a := consumerAllocation{Resources: amounts(claimed(c))}
		if h := instances.GetHost(st, c.HostID); h != nil {
			a.Generation = generation(st, h)
		}
		out[string(c.HostID)] = a
		if r.Version >= 12 {
			answer["project_id"], answer["user_id"] = c.ProjectID, c.UserID
		}
		if r.Version >= 28 {
			answer["consumer_generation"] = c.Generation
		}
		if r.Version >= 38 {
			answer["consumer_type"] = consumerType
		}
	}
	return answer, nil
}

var (
	ruleUsages    = policy.Fixed("placement:usages", policy.ServiceOrAdmin)
	ruleOwnUsages = policy.Fixed("placement:usages", policy.ReaderOrAdmin)
)

// projectUsages returns the sum of a project's claims. Readers see their own project;
// administrators and services see all.
func projectUsages(r *httpapi.Request) (any, error) {
	q := r.Query()
	project, user, kind := structs.ProjectID(q.Get("project_id")), structs.UserID(q.Get("user_id")),
		q.Get("consumer_type")
	rule := ruleUsages
	if r.Token.ProjectID == project {
		rule = ruleOwnUsages
	}
	if err := r.Authorize(rule, r.Caller.Own()); err != nil {
		return nil, err
	}
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	var claims []*instances.Claim
	consumers := map[structs.InstanceID]bool{}
	for c := range instances.AllClaims(st) {
		if c.ProjectID == project && (user == "" || c.UserID == user) &&
			(kind == "" || kind == "all" || kind == consumerType) {
			claims = append(claims, c)
			consumers[c.InstanceID] = true
		}
	}
	modified(r, 0)
	used := amounts(claimed(claims...))
	if r.Version < 38 {
		return map[string]any{"usages": used}, nil
	}
	out := map[string]any{}
	if len(consumers) > 0 {
		used["consumer_count"] = int64(len(consumers))
		key := consumerType
		if kind == "all" {
			key = "all"
		}
		out[key] = used
	}
	return map[string]any{"usages": out}, nil
}
