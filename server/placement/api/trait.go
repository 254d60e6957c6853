package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

const providerTraitsPath = providerPath + "/traits"

var traitRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: "/traits", Min: 6, Rule: placement.RuleListTraits, Query: traitsQuery,
		Handler: listTraits},
	{Method: http.MethodGet, Path: "/traits/{name}", Min: 6, Rule: placement.RuleShowTrait,
		Status: http.StatusNoContent, Handler: showTrait},
	{Method: http.MethodPut, Path: "/traits/{name}", Min: 6, Rule: placement.RuleUpdateTrait,
		Status: http.StatusCreated, Handler: createTrait},
	{Method: http.MethodDelete, Path: "/traits/{name}", Min: 6, Rule: placement.RuleDeleteTrait,
		Status: http.StatusNoContent, Handler: deleteTrait},
	{Method: http.MethodGet, Path: providerTraitsPath, Min: 6, Rule: placement.RuleListProviderTraits,
		Handler: showPart(viewTraits)},
	{Method: http.MethodPut, Path: providerTraitsPath, Min: 6, Rule: placement.RuleUpdateProviderTraits,
		Body: traitsBody, Handler: setTraits},
	{Method: http.MethodDelete, Path: providerTraitsPath, Min: 6, Rule: placement.RuleDeleteProviderTraits,
		Status: http.StatusNoContent, Handler: deleteTraits},
}

var (
	traitsQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
		"name": {"type": "string"}, "associated": {"type": "string"}}}`)
	traitsBody = schema.Must(`{"type": "object", "additionalProperties": false,
		"required": ["traits", "resource_provider_generation"], "properties": {
		"resource_provider_generation": {"type": "integer"},
		"traits": {"type": "array", "items": {"type": "string", "minLength": 1, "maxLength": 255}}}}`)
)

// listTraits filters by ?name=in:A,B or ?name=startswith:PREFIX, and by ?associated. As in Placement,
// another operator in name selects all traits.
func listTraits(r *httpapi.Request) (any, error) {
	q := r.Query()
	operator, operand, ok := strings.Cut(body.Last(q["name"]), ":")
	if q.Has("name") && !ok {
		return nil, httpapi.BadRequest("Badly formatted name parameter. Expected name query string parameter "+
			"in form: ?name=[in|startswith]:[name1,name2|prefix]. Got: %q", operator)
	}
	associated := strings.ToLower(body.Last(q["associated"]))
	if q.Has("associated") && associated != "true" && associated != "false" {
		return nil, httpapi.BadRequest(`The query parameter "associated" only accepts "true" or "false"`)
	}
	all, err := service(r).Traits(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	out, names := []string{}, strings.Split(operand, ",")
	for name, inUse := range all {
		if (associated == "" || inUse == (associated == "true")) &&
			(operator != "in" || slices.Contains(names, name)) &&
			(operator != "startswith" || strings.HasPrefix(name, operand)) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	modified(r, 0)
	return map[string]any{"traits": out}, nil
}

func showTrait(r *httpapi.Request) (any, error) {
	if err := service(r).CheckTrait(r.Context(), r.Caller, r.Vars["name"]); err != nil {
		return nil, err
	}
	modified(r, 0)
	return nil, nil
}

func createTrait(r *httpapi.Request) (any, error) {
	created, err := service(r).CreateTrait(r.Context(), r.Caller, r.Vars["name"])
	if err != nil {
		return nil, err
	}
	locate(r, "/traits/"+r.Vars["name"])
	modified(r, 0)
	return createdOrExists(created), nil
}

func deleteTrait(r *httpapi.Request) (any, error) {
	return nil, service(r).DeleteTrait(r.Context(), r.Caller, r.Vars["name"])
}

func viewTraits(_ *httpapi.Request, v *providers.View) any {
	return map[string]any{"traits": list(v.Traits), "resource_provider_generation": v.Generation}
}

func setTraits(r *httpapi.Request) (any, error) {
	var b struct {
		Generation *int64   `json:"resource_provider_generation"`
		Traits     []string `json:"traits"`
	}
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	v, err := service(r).SetTraits(r.Context(), r.Caller,
		providers.SetTraitsRequest{ID: providerID(r), Generation: b.Generation, Traits: b.Traits})
	return part(viewTraits).answer(r, v, err)
}

func deleteTraits(r *httpapi.Request) (any, error) {
	return nil, service(r).DeleteTraits(r.Context(), r.Caller, providerID(r))
}
