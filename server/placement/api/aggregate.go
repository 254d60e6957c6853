package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

const (
	aggregatesPath   = providerPath + "/aggregates"
	aggregatesSchema = `{"type": "array", "uniqueItems": true, "items": {"type": "string", "format": "uuid"}}`
)

var aggregateRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: aggregatesPath, Min: 1, Rule: placement.RuleListAggregates,
		Handler: showPart(viewAggregates)},
	{Method: http.MethodPut, Path: aggregatesPath, Min: 1, Max: 18, Rule: placement.RuleUpdateAggregates,
		Body: schema.Must(aggregatesSchema), Handler: setAggregates},
	{Method: http.MethodPut, Path: aggregatesPath, Min: 19, Rule: placement.RuleUpdateAggregates,
		Body: schema.Must(`{"type": "object", "additionalProperties": false,
			"required": ["aggregates", "resource_provider_generation"], "properties": {
			"resource_provider_generation": {"type": "integer"}, "aggregates": ` + aggregatesSchema + `}}`),
		Handler: setAggregates},
}

func viewAggregates(r *httpapi.Request, v *providers.View) any {
	out := map[string]any{"aggregates": list(v.Aggregates)}
	if r.Version >= 19 {
		out["resource_provider_generation"] = v.Generation
	}
	return out
}

func setAggregates(r *httpapi.Request) (any, error) {
	var b struct {
		Generation *int64   `json:"resource_provider_generation"`
		Aggregates []string `json:"aggregates"`
	}
	var into any = &b
	if r.Version < 19 {
		into = &b.Aggregates
	}
	if err := decode(r, into); err != nil {
		return nil, err
	}
	for i, a := range b.Aggregates {
		b.Aggregates[i] = idOf[string](a)
	}
	v, err := service(r).SetAggregates(r.Context(), r.Caller,
		providers.SetAggregatesRequest{ID: providerID(r), Generation: b.Generation, Aggregates: b.Aggregates})
	return part(viewAggregates).answer(r, v, err)
}
