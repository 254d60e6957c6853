package api

import (
	"cmp"
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

const providerPath = "/resource_providers/{uuid}"

var providerRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: "/resource_providers", Rule: placement.RuleListProviders, Query: providersQuery,
		Handler: listProviders},
	{Method: http.MethodPost, Path: "/resource_providers", Rule: placement.RuleCreateProvider,
		Body: providerSchema(`"uuid": {"type": "string", "format": "uuid"},`), Handler: createProvider},
	{Method: http.MethodGet, Path: providerPath, Rule: placement.RuleShowProvider, Handler: showPart(viewProvider)},
	{Method: http.MethodPut, Path: providerPath, Rule: placement.RuleUpdateProvider, Body: providerSchema(""),
		Handler: updateProvider},
	{Method: http.MethodDelete, Path: providerPath, Rule: placement.RuleDeleteProvider, Status: http.StatusNoContent,
		Handler: deleteProvider},
}

var providersQuery = schema.Must(`{"type": "object", "additionalProperties": false, "properties": {
	"name": {"type": "string"},
	"uuid": {"type": "string", "format": "uuid"},
	"member_of": {"type": "string", "x-min": 3},
	"resources": {"type": "string", "x-min": 4},
	"in_tree": {"type": "string", "format": "uuid", "x-min": 14},
	"required": {"type": "string", "x-min": 18}}}`)

func providerSchema(properties string) *schema.Schema {
	return schema.Must(`{"type": "object", "additionalProperties": false, "required": ["name"], "properties": {` +
		properties + `
		"name": {"type": "string", "maxLength": 200, "pattern": "^[^\\x00]*$"},
		"parent_provider_uuid": {"type": ["string", "null"], "format": "uuid", "x-min": 14}}}`)
}

// providerLinks has the subresources of a provider, and the microversion since which each one is in
// the provider's links.
var providerLinks = []struct {
	rel  string
	from httpapi.Microversion
}{{"inventories", 0}, {"usages", 0}, {"aggregates", 1}, {"traits", 6}, {"allocations", 11}}

func viewProvider(r *httpapi.Request, v *providers.View) any {
	self := r.Service.Prefix + "/resource_providers/" + string(v.ID)
	links := []httpapi.Link{{Rel: "self", Href: self}}
	for _, l := range providerLinks {
		if r.Version >= l.from {
			links = append(links, httpapi.Link{Rel: l.rel, Href: self + "/" + l.rel})
		}
	}
	out := map[string]any{"uuid": v.ID, "name": v.Name, "generation": v.Generation, "links": links}
	if r.Version >= 14 {
		addTree(out, v)
	}
	return out
}

func addTree(out map[string]any, v *providers.View) {
	out["root_provider_uuid"], out["parent_provider_uuid"] = v.RootID, nil
	if v.ParentID != "" {
		out["parent_provider_uuid"] = v.ParentID
	}
}

func providerID(r *httpapi.Request) structs.ProviderID {
	return idOf[structs.ProviderID](r.Vars["uuid"])
}

// part returns the JSON of a provider or of one of its subresources.
type part func(*httpapi.Request, *providers.View) any

// answer returns the part of a provider that a function of the service has returned, or its error.
func (p part) answer(r *httpapi.Request, v *providers.View, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	modified(r, v.UpdatedAt)
	return p(r, v), nil
}

// showPart returns a handler that answers with a part of the provider in the path.
func showPart(p part) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		v, err := service(r).Provider(r.Context(), r.Caller, r.Route.Rule, providerID(r))
		return p.answer(r, v, err)
	}
}

func listProviders(r *httpapi.Request) (any, error) {
	q := r.Query()
	group, err := parseGroup(q, "", r.Version)
	if err != nil {
		return nil, err
	}
	filter := placement.ProviderFilter{Group: group, ID: idOf[structs.ProviderID](body.Last(q["uuid"]))}
	if name := body.Last(q["name"]); q.Has("name") {
		filter.Name = &name
	}
	found, err := service(r).Providers(r.Context(), r.Caller, filter)
	if err != nil {
		return nil, err
	}
	out := []any{}
	var newest structs.Time
	for _, v := range found {
		out, newest = append(out, viewProvider(r, v)), max(newest, v.UpdatedAt)
	}
	modified(r, newest)
	return map[string]any{"resource_providers": out}, nil
}

type providerBody struct {
	UUID   string `json:"uuid"`
	Name   string `json:"name"`
	Parent string `json:"parent_provider_uuid"`
}

func createProvider(r *httpapi.Request) (any, error) {
	var b providerBody
	if err := decode(r, &b); err != nil {
		return nil, err
	}
	v, err := service(r).CreateProvider(r.Context(), r.Caller, providers.CreateRequest{
		ID: idOf[structs.ProviderID](b.UUID), Name: b.Name, ParentID: idOf[structs.ProviderID](b.Parent)})
	if err != nil {
		return nil, err
	}
	locate(r, "/resource_providers/"+string(v.ID))
	if r.Version < 20 {
		return httpapi.Reply{Status: http.StatusCreated}, nil
	}
	return part(viewProvider).answer(r, v, nil)
}

func updateProvider(r *httpapi.Request) (any, error) {
	var b providerBody
	var keys map[string]json.RawMessage
	if err := cmp.Or(decode(r, &b), decode(r, &keys)); err != nil {
		return nil, err
	}
	_, setParent := keys["parent_provider_uuid"]
	v, err := service(r).UpdateProvider(r.Context(), r.Caller, providers.UpdateRequest{ID: providerID(r), Name: b.Name,
		SetParent: setParent, ParentID: idOf[structs.ProviderID](b.Parent), MayMove: r.Version >= 37})
	return part(viewProvider).answer(r, v, err)
}

func deleteProvider(r *httpapi.Request) (any, error) {
	return nil, service(r).DeleteProvider(r.Context(), r.Caller, providerID(r))
}
