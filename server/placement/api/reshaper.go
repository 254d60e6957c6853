package api

import (
	"maps"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

var reshaperRoutes = []httpapi.Route{
	{Method: http.MethodPost, Path: "/reshaper", Min: 30, Rule: placement.RuleReshape, Body: reshaperBody,
		Status: http.StatusNoContent, Handler: reshape},
}

var reshaperBody = schema.Must(`{"type": "object", "additionalProperties": false,
	"required": ["inventories", "allocations"], "properties": {
	"inventories": ` + byUUID(`"minProperties": 1,`, inventoriesSchema) + `,
	"allocations": ` + byUUID("", consumerSchema("")) + `}}`)

func reshape(r *httpapi.Request) (any, error) {
	var b struct {
		Inventories map[string]inventoriesBody `json:"inventories"`
		Allocations consumersBody              `json:"allocations"`
	}
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	consumers, err := b.Allocations.changes(r)
	if err != nil {
		return nil, err
	}
	var inventories []providers.Inventories
	for _, id := range slices.Sorted(maps.Keys(b.Inventories)) {
		inventories = append(inventories, b.Inventories[id].of(idOf[structs.ProviderID](id)))
	}
	return nil, service(r).Reshape(r.Context(), r.Caller, inventories, consumers)
}
