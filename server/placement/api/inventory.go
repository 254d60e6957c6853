package api

import (
	"cmp"
	"math"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

const (
	inventoriesPath = providerPath + "/inventories"
	inventoryPath   = inventoriesPath + "/{class}"
)

var inventoryRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: inventoriesPath, Rule: placement.RuleListInventories,
		Handler: showPart(viewInventories)},
	{Method: http.MethodPost, Path: inventoriesPath, Rule: placement.RuleCreateInventory, Status: http.StatusCreated,
		Body: schema.Must(inventorySchema(`, "resource_class"`,
			`"resource_class": {"type": "string", "pattern": "^[A-Z0-9_]+$"},`)), Handler: createInventory},
	{Method: http.MethodPut, Path: inventoriesPath, Rule: placement.RuleUpdateInventory,
		Body: schema.Must(inventoriesSchema), Handler: setInventories},
	{Method: http.MethodDelete, Path: inventoriesPath, Max: 4, Rule: placement.RuleDeleteInventory,
		Status: http.StatusMethodNotAllowed, Handler: refuseDeleteInventories},
	{Method: http.MethodDelete, Path: inventoriesPath, Min: 5, Rule: placement.RuleDeleteInventory,
		Status: http.StatusNoContent, Handler: deleteInventory},
	{Method: http.MethodGet, Path: inventoryPath, Rule: placement.RuleShowInventory, Handler: showInventory},
	{Method: http.MethodPut, Path: inventoryPath, Rule: placement.RuleUpdateInventory,
		Body: schema.Must(inventorySchema(`, "resource_provider_generation"`, "")), Handler: updateInventory},
	{Method: http.MethodDelete, Path: inventoryPath, Rule: placement.RuleDeleteInventory, Status: http.StatusNoContent,
		Handler: deleteInventory},
}

// inventorySchema returns the schema of one inventory, with further required names and properties.
func inventorySchema(required, properties string) string {
	return `{"type": "object", "additionalProperties": false, "required": ["total"` + required + `], "properties": {` +
		properties + `
		"resource_provider_generation": {"type": "integer"},
		"total": {"type": "integer", "minimum": 1, "maximum": 2147483647},
		"reserved": {"type": "integer", "minimum": 0, "maximum": 2147483647},
		"min_unit": {"type": "integer", "minimum": 1, "maximum": 2147483647},
		"max_unit": {"type": "integer", "minimum": 1, "maximum": 2147483647},
		"step_size": {"type": "integer", "minimum": 1, "maximum": 2147483647},
		"allocation_ratio": {"type": "number", "minimum": 0, "maximum": 3.40282e38}}}`
}

var inventoriesSchema = `{"type": "object", "additionalProperties": false,
	"required": ["resource_provider_generation", "inventories"], "properties": {
	"resource_provider_generation": {"type": "integer"},
	"inventories": {"type": "object", "additionalProperties": false,
		"patternProperties": {"^[A-Z0-9_]+$": ` + inventorySchema("", "") + `}}}}`

type inventory struct {
	Total    int64   `json:"total"`
	Reserved int64   `json:"reserved"`
	MinUnit  int64   `json:"min_unit"`
	MaxUnit  int64   `json:"max_unit"`
	StepSize int64   `json:"step_size"`
	Ratio    float64 `json:"allocation_ratio"`
}

// newInventory is an inventory in a request.
type newInventory inventory

// UnmarshalJSON gives missing fields Placement's defaults.
func (i *newInventory) UnmarshalJSON(text []byte) error {
	*i = newInventory{MinUnit: 1, MaxUnit: math.MaxInt32, StepSize: 1, Ratio: 1}
	return body.Unmarshal(text, (*inventory)(i))
}

type inventoriesBody struct {
	Generation  *int64                  `json:"resource_provider_generation"`
	Inventories map[string]newInventory `json:"inventories"`
}

func (b inventoriesBody) of(id structs.ProviderID) providers.Inventories {
	out := providers.Inventories{ID: id, Generation: b.Generation, ByClass: map[string]instances.Inventory{}}
	for class, inv := range b.Inventories {
		out.ByClass[class] = instances.Inventory(inv)
	}
	return out
}

func (b inventoriesBody) change(r *httpapi.Request) placement.InventoryChange {
	return placement.InventoryChange{Inventories: b.of(providerID(r)), MayBeEmpty: r.Version >= 26}
}

func viewInventories(_ *httpapi.Request, v *providers.View) any {
	out := map[string]inventory{}
	for class, inv := range v.Inventories {
		out[class] = inventory(inv)
	}
	return map[string]any{"inventories": out, "resource_provider_generation": v.Generation}
}

func viewInventory(class string) part {
	return func(_ *httpapi.Request, v *providers.View) any {
		return struct {
			inventory
			Generation uint64 `json:"resource_provider_generation"`
		}{inventory(v.Inventories[class]), v.Generation}
	}
}

func showInventory(r *httpapi.Request) (any, error) {
	v, err := service(r).Provider(r.Context(), r.Caller, placement.RuleShowInventory, providerID(r))
	if err != nil {
		return nil, err
	}
	class := r.Vars["class"]
	if _, ok := v.Inventories[class]; !ok {
		return nil, httpapi.NotFound("No inventory of class %s for %s", class, v.ID)
	}
	return viewInventory(class).answer(r, v, nil)
}

func setInventories(r *httpapi.Request) (any, error) {
	var b inventoriesBody
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	v, err := service(r).SetInventories(r.Context(), r.Caller, b.change(r))
	return part(viewInventories).answer(r, v, err)
}

// createInventory ignores a generation in the body, as Placement does.
func createInventory(r *httpapi.Request) (any, error) {
	var inv newInventory
	var named struct {
		Class string `json:"resource_class"`
	}
	if err := cmp.Or(decode(r, &inv), decode(r, &named)); err != nil {
		return nil, err
	}
	b := inventoriesBody{Inventories: map[string]newInventory{named.Class: inv}}
	v, err := service(r).AddInventories(r.Context(), r.Caller, b.change(r))
	locate(r, "/resource_providers/"+string(providerID(r))+"/inventories/"+named.Class)
	return viewInventory(named.Class).answer(r, v, err)
}

func updateInventory(r *httpapi.Request) (any, error) {
	var inv newInventory
	var b inventoriesBody
	if err := cmp.Or(decode(r, &inv), decode(r, &b)); err != nil {
		return nil, err
	}
	b.Inventories = map[string]newInventory{r.Vars["class"]: inv}
	v, err := service(r).UpdateInventories(r.Context(), r.Caller, b.change(r))
	return viewInventory(r.Vars["class"]).answer(r, v, err)
}

// deleteInventory deletes all inventories if the path has no class.
func deleteInventory(r *httpapi.Request) (any, error) {
	return nil, service(r).DeleteInventory(r.Context(), r.Caller, providerID(r), r.Vars["class"])
}

func refuseDeleteInventories(*httpapi.Request) (any, error) {
	return nil, httpapi.Statusf(http.StatusMethodNotAllowed, "The method DELETE is not allowed for this resource.")
}
