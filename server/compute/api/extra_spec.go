package api

import (
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

// firstChecked is the first microversion that validates the names and values of extra specs.
const firstChecked = 86

// ruleListExtraSpecs also decides whether flavors are shown with their extra specs.
var ruleListExtraSpecs = httpapi.ReaderOrAdmin("os_compute_api:os-flavor-extra-specs:index")

func (s *service) extraSpecRoutes() []httpapi.Route {
	const policy, all, one = "os_compute_api:os-flavor-extra-specs:", "/flavors/{flavor_id}/os-extra_specs",
		"/flavors/{flavor_id}/os-extra_specs/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: ruleListExtraSpecs, Query: request.NoQuery,
			Handler: s.listExtraSpecs},
		{Method: http.MethodPost, Path: all, Rule: compute.RuleCreateExtraSpecs, Body: extraSpecsSchema,
			Handler: s.createExtraSpecs},
		{Method: http.MethodGet, Path: one, Rule: httpapi.ReaderOrAdmin(policy + "show"), Query: request.NoQuery,
			Handler: s.showExtraSpec},
		{Method: http.MethodPut, Path: one, Rule: compute.RuleUpdateExtraSpec, Body: extraSpecSchema,
			Handler: s.updateExtraSpec},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDeleteExtraSpec, Handler: s.deleteExtraSpec},
	}
}

func extraSpecs(f *instances.Flavor) map[string]string {
	if f.ExtraSpecs == nil {
		return map[string]string{}
	}
	return f.ExtraSpecs
}

func (s *service) listExtraSpecs(r *httpapi.Request) (any, error) {
	f, err := s.flavor(r)
	if err != nil {
		return nil, err
	}
	return map[string]any{"extra_specs": extraSpecs(f)}, nil
}

func (s *service) showExtraSpec(r *httpapi.Request) (any, error) {
	f, err := s.flavor(r)
	if err != nil {
		return nil, err
	}
	key := r.Vars["id"]
	v, ok := f.ExtraSpecs[key]
	if !ok {
		return nil, httpapi.NotFound("Flavor %s has no extra specs with key %s.", f.ID, key)
	}
	return map[string]string{key: v}, nil
}

// setExtraSpecs answers with the body of the request.
func (s *service) setExtraSpecs(r *httpapi.Request, given map[string]body.FlexText) (any, error) {
	specs := make(map[string]string, len(given))
	for name, value := range given {
		specs[name] = string(value)
	}
	if err := s.SetExtraSpecs(r.Context(), r.Caller, r.Route.Rule, flavorID(r), specs,
		r.Version >= firstChecked); err != nil {
		return nil, err
	}
	return json.RawMessage(r.Body), nil
}

func (s *service) createExtraSpecs(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Specs map[string]body.FlexText `json:"extra_specs"`
	}](r)
	if err != nil {
		return nil, err
	}
	return s.setExtraSpecs(r, body.Specs)
}

func (s *service) updateExtraSpec(r *httpapi.Request) (any, error) {
	body, err := body.Decode[map[string]body.FlexText](r)
	if err != nil {
		return nil, err
	}
	if _, ok := (*body)[r.Vars["id"]]; !ok {
		return nil, httpapi.BadRequest("Request body and URI mismatch")
	}
	return s.setExtraSpecs(r, *body)
}

func (s *service) deleteExtraSpec(r *httpapi.Request) (any, error) {
	return nil, s.DeleteExtraSpec(r.Context(), r.Caller, flavorID(r), r.Vars["id"])
}
