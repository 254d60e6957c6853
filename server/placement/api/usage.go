package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

var usageRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: providerPath + "/usages", Rule: placement.RuleProviderUsages,
		Handler: showPart(viewUsages)},
	{Method: http.MethodGet, Path: "/usages", Min: 9, Rule: placement.RuleUsages, Query: usagesQuery,
		Handler: projectUsages},
}

var usagesQuery = schema.Must(
	`{"type": "object", "additionalProperties": false, "required": ["project_id"], "properties": {
	"project_id": {"type": "string", "minLength": 1, "maxLength": 255},
	"user_id": {"type": "string", "minLength": 1, "maxLength": 255},
	"consumer_type": {"type": "string", "pattern": "^[A-Z0-9_]+$|^unknown$|^all$", "x-min": 38}}}`)

func viewUsages(_ *httpapi.Request, v *providers.View) any {
	out := map[string]int64{}
	for class := range v.Inventories {
		out[class] = v.Used[class]
	}
	return map[string]any{"usages": out, "resource_provider_generation": v.Generation}
}

func projectUsages(r *httpapi.Request) (any, error) {
	q := r.Query()
	kind := body.Last(q["consumer_type"])
	if r.Version < 38 {
		kind = placement.AllConsumers
	}
	byType, err := service(r).Usages(r.Context(), r.Caller, structs.ProjectID(body.Last(q["project_id"])),
		structs.UserID(body.Last(q["user_id"])), kind)
	if err != nil {
		return nil, err
	}
	modified(r, 0)
	out := map[string]any{}
	for kind, u := range byType {
		if r.Version < 38 {
			return map[string]any{"usages": u.Used}, nil
		}
		u.Used["consumer_count"] = int64(u.Consumers)
		out[kind] = u.Used
	}
	return map[string]any{"usages": out}, nil
}
