package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

// firstPrivate is the first microversion that refuses to give access to a public flavor.
const firstPrivate = 7

func (s *service) accessRoutes() []httpapi.Route {
	const policy, action = "os_compute_api:os-flavor-access", "/flavors/{id}/action"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/flavors/{flavor_id}/os-flavor-access", Rule: httpapi.Admin(policy),
			Query: request.NoQuery, Handler: s.listAccess},
		{Method: http.MethodPost, Path: action, Action: "addTenantAccess",
			Rule: compute.RuleAddFlavorAccess, Body: addAccessSchema,
			Handler: s.addAccess},
		{Method: http.MethodPost, Path: action, Action: "removeTenantAccess",
			Rule: compute.RuleRemoveFlavorAccess,
			Body: removeAccessSchema, Handler: s.removeAccess},
	}
}

type accessView struct {
	FlavorID  structs.FlavorID  `json:"flavor_id"`
	ProjectID structs.ProjectID `json:"tenant_id"`
}

func accessList(f *instances.Flavor) any {
	list := make([]accessView, len(f.Projects))
	for i, p := range f.Projects {
		list[i] = accessView{f.ID, p}
	}
	return map[string]any{"flavor_access": list}
}

func (s *service) listAccess(r *httpapi.Request) (any, error) {
	f, err := s.flavor(r)
	if err != nil {
		return nil, err
	}
	if f.Public {
		return nil, httpapi.NotFound("Access list not available for public flavors.")
	}
	return accessList(f), nil
}

type accessBody struct {
	Tenant structs.ProjectID `json:"tenant"`
}

func (s *service) addAccess(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Add accessBody `json:"addTenantAccess"`
	}](r)
	if err != nil {
		return nil, err
	}
	f, err := s.AddFlavorAccess(r.Context(), r.Caller, flavorID(r), body.Add.Tenant, r.Version >= firstPrivate)
	if err != nil {
		return nil, err
	}
	return accessList(f), nil
}

func (s *service) removeAccess(r *httpapi.Request) (any, error) {
	body, err := body.Decode[struct {
		Remove accessBody `json:"removeTenantAccess"`
	}](r)
	if err != nil {
		return nil, err
	}
	f, err := s.RemoveFlavorAccess(r.Context(), r.Caller, flavorID(r), body.Remove.Tenant)
	if err != nil {
		return nil, err
	}
	return accessList(f), nil
}
