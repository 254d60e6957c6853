package api

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

const consumerPath = "/allocations/{consumer}"

var allocationRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: providerPath + "/allocations", Rule: placement.RuleProviderAllocations,
		Handler: providerAllocations},
	{Method: http.MethodPost, Path: "/allocations", Min: 13, Rule: placement.RuleManageAllocations,
		Body: schema.Must(byUUID(`"minProperties": 1,`, consumerSchema(""))), Status: http.StatusNoContent,
		Handler: manageAllocations},
	{Method: http.MethodGet, Path: consumerPath, Rule: placement.RuleListAllocations, Handler: showAllocations},
	{Method: http.MethodPut, Path: consumerPath, Max: 11, Rule: placement.RuleUpdateAllocations,
		Body: allocationListBody, Status: http.StatusNoContent, Handler: setAllocationList},
	{Method: http.MethodPut, Path: consumerPath, Min: 12, Rule: placement.RuleUpdateAllocations,
		Body:   schema.Must(consumerSchema(`"x-when": [{"max": 27, "schema": {"minProperties": 1}}],`)),
		Status: http.StatusNoContent, Handler: setAllocations},
	{Method: http.MethodDelete, Path: consumerPath, Rule: placement.RuleDeleteAllocations, Status: http.StatusNoContent,
		Handler: deleteAllocations},
}

const (
	resourcesSchema = `{"type": "object", "minProperties": 1, "additionalProperties": false,
		"patternProperties": {"^[A-Z0-9_]+$": {"type": "integer", "minimum": 1}}}`
	ownerProperties = `
		"project_id": {"type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[^\\x00]*$", "x-min": 8},
		"user_id": {"type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[^\\x00]*$", "x-min": 8},`
)

var allocationListBody = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["allocations"],
	"x-required": {"project_id": {"min": 8}, "user_id": {"min": 8}}, "properties": {` + ownerProperties + `
	"allocations": {"type": "array", "minItems": 1, "items": {"type": "object", "additionalProperties": false,
		"required": ["resource_provider", "resources"], "properties": {
		"resource_provider": {"type": "object", "additionalProperties": false, "required": ["uuid"],
			"properties": {"uuid": {"type": "string", "format": "uuid"}}},
		"resources": ` + resourcesSchema + `}}}}}`)

// byUUID returns the schema of an object whose keys are UUIDs, with further keywords.
func byUUID(keywords, value string) string {
	return `{"type": "object", "additionalProperties": false, ` + keywords + `
		"patternProperties": {"^[0-9a-fA-F-]{36}$": ` + value + `}}`
}

// consumerSchema returns the schema of a consumerBody, with further keywords for its allocations.
// The generations of providers and the mappings are accepted and ignored, so that clients can send
// back what they have read.
func consumerSchema(keywords string) string {
	return `{"type": "object", "additionalProperties": false, "required": ["allocations", "project_id", "user_id"],
		"x-required": {"consumer_generation": {"min": 28}, "consumer_type": {"min": 38}},
		"properties": {` + ownerProperties + `
		"consumer_generation": {"type": ["integer", "null"], "x-min": 28},
		"consumer_type": {"type": "string", "pattern": "^[A-Z0-9_]+$", "maxLength": 255, "x-min": 38},
		"mappings": {"type": "object", "minProperties": 1, "additionalProperties": false, "x-min": 34,
			"patternProperties": {"^[a-zA-Z0-9_-]{0,64}$":
				{"type": "array", "minItems": 1, "items": {"type": "string", "format": "uuid"}}}},
		"allocations": ` + byUUID(keywords, `{"type": "object", "additionalProperties": false,
			"required": ["resources"],
			"properties": {"generation": {"type": "integer"}, "resources": `+resourcesSchema+`}}`) + `}}`
}

// allocation is what a consumer has of one provider, or the other way round.
type allocation struct {
	Resources          map[string]int64 `json:"resources"`
	Generation         *uint64          `json:"generation,omitempty"`
	ConsumerGeneration *uint64          `json:"consumer_generation,omitempty"`
}

// listedAllocation is the form of an allocation before microversion 1.12.
type listedAllocation struct {
	Provider struct {
		UUID string `json:"uuid"`
	} `json:"resource_provider"`
	Resources map[string]int64 `json:"resources"`
}

type consumerBody struct {
	Allocations map[string]allocation `json:"allocations"`
	ProjectID   structs.ProjectID     `json:"project_id"`
	UserID      structs.UserID        `json:"user_id"`
	Generation  *int64                `json:"consumer_generation"`
	Type        string                `json:"consumer_type"`
}

func (b consumerBody) change(r *httpapi.Request, consumer string) (providers.ConsumerChange, error) {
	id, ok := canonical(consumer)
	c := providers.ConsumerChange{ID: structs.ConsumerID(id), ProjectID: b.ProjectID, UserID: b.UserID, Type: b.Type,
		Check: r.Version >= 28, Generation: b.Generation}
	if !ok {
		return c, httpapi.BadRequest("Malformed consumer_uuid: %s", consumer)
	}
	for _, provider := range slices.Sorted(maps.Keys(b.Allocations)) {
		resources := b.Allocations[provider].Resources
		for _, class := range slices.Sorted(maps.Keys(resources)) {
			c.Allocations = append(c.Allocations, instances.Allocation{ProviderID: idOf[structs.ProviderID](provider),
				Class: class, Amount: resources[class]})
		}
	}
	return c, nil
}

// consumersBody has consumers by their UUIDs.
type consumersBody map[string]consumerBody

func (b consumersBody) changes(r *httpapi.Request) (out []providers.ConsumerChange, err error) {
	for _, id := range slices.Sorted(maps.Keys(b)) {
		c, err := b[id].change(r, id)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

func setAllocationList(r *httpapi.Request) (any, error) {
	var b struct {
		consumerBody
		List []listedAllocation `json:"allocations"`
	}
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	b.Allocations = map[string]allocation{}
	for _, a := range b.List {
		b.Allocations[a.Provider.UUID] = allocation{Resources: a.Resources}
	}
	return nil, b.set(r)
}

func setAllocations(r *httpapi.Request) (any, error) {
	var b consumerBody
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	return nil, b.set(r)
}

func (b consumerBody) set(r *httpapi.Request) error {
	c, err := b.change(r, r.Vars["consumer"])
	if err != nil {
		return err
	}
	return service(r).SetAllocations(r.Context(), r.Caller, c)
}

func manageAllocations(r *httpapi.Request) (any, error) {
	var b consumersBody
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	changes, err := b.changes(r)
	if err != nil {
		return nil, err
	}
	return nil, service(r).ManageAllocations(r.Context(), r.Caller, changes)
}

func deleteAllocations(r *httpapi.Request) (any, error) {
	return nil, service(r).DeleteAllocations(r.Context(), r.Caller, idOf[structs.ConsumerID](r.Vars["consumer"]))
}

// showAllocations returns an empty object for an unknown consumer, as Placement does.
func showAllocations(r *httpapi.Request) (any, error) {
	c, generations, err := service(r).Consumer(r.Context(), r.Caller, idOf[structs.ConsumerID](r.Vars["consumer"]))
	if err != nil {
		return nil, err
	}
	modified(r, 0)
	all := map[structs.ProviderID]allocation{}
	out := map[string]any{"allocations": all}
	if c == nil {
		return out, nil
	}
	for id, generation := range generations {
		all[id] = allocation{Resources: map[string]int64{}, Generation: &generation}
	}
	for _, a := range c.Allocations {
		all[a.ProviderID].Resources[a.Class] += a.Amount
	}
	if r.Version >= 12 {
		out["project_id"], out["user_id"] = c.ProjectID, c.UserID
	}
	if r.Version >= 28 {
		out["consumer_generation"] = c.Generation
	}
	if r.Version >= 38 {
		out["consumer_type"] = cmp.Or(c.Type, placement.UnknownConsumers)
	}
	return out, nil
}

func providerAllocations(r *httpapi.Request) (any, error) {
	v, consumers, err := service(r).ProviderConsumers(r.Context(), r.Caller, providerID(r))
	if err != nil {
		return nil, err
	}
	all := map[structs.ConsumerID]*allocation{}
	for _, c := range consumers {
		if all[c.ID] == nil {
			all[c.ID] = &allocation{Resources: map[string]int64{}}
		}
		if r.Version >= 28 {
			all[c.ID].ConsumerGeneration = &c.Generation
		}
		for _, a := range c.Allocations {
			if a.ProviderID == v.ID {
				all[c.ID].Resources[a.Class] += a.Amount
			}
		}
	}
	modified(r, 0)
	return map[string]any{"allocations": all, "resource_provider_generation": v.Generation}, nil
}
