package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
)

const serviceProperties = `{"type": {"type": "string", "minLength": 1, "maxLength": 255}, "name": {"type": "string", "minLength": 1, "maxLength": 255},
	"description": {"type": ["string", "null"]}, "enabled": {"type": "boolean"}}`

var (
	serviceCreateSchema = object("service", serviceProperties, `"required": ["type"], `)
	serviceUpdateSchema = object("service", serviceProperties, `"minProperties": 1, `)
)

func (s *service) serviceRoutes() []httpapi.Route {
	const list, one = "/services", "/services/{id}"
	return []httpapi.Route{
		get(list, defineRule("list_services", identity.AdminOrReader), nil, 0, s.listServices),
		get(one, defineRule("get_service", identity.AdminOrReader), nil, 0, s.showService),
		write(http.MethodPost, list, identity.RuleCreateService, serviceCreateSchema,
			http.StatusCreated,
			s.createService),
		write(http.MethodPatch, one, identity.RuleUpdateService, serviceUpdateSchema, 0,
			s.updateService),
		write(http.MethodDelete, one, identity.RuleDeleteService, nil, http.StatusNoContent,
			s.deleteService),
	}
}

func viewService(r *httpapi.Request, x *identities.CatalogService) resource.View {
	v := resource.NewView(x.Extra)
	v["id"], v["type"], v["enabled"] = x.ID, x.Type, x.Enabled
	if x.Name != "" {
		v["name"] = x.Name
	}
	if x.Description != "" {
		v["description"] = x.Description
	}
	return v.Link(r, "services", x.ID)
}

func (s *service) listServices(r *httpapi.Request) (any, error) {
	return resource.List(r, "services", func(st state.Reader) []*identities.CatalogService {
		return identity.CatalogServices(st, s.identity.Endpoints)
	}, viewService, "type", "name")
}

func (s *service) showService(r *httpapi.Request) (any, error) {
	return resource.Show(r, "service", findByPath(r, s.identity.FindCatalogService), viewService)
}

// applyService sets the values of the body in a service.
func applyService(r *httpapi.Request, x *identities.CatalogService) error {
	var in struct {
		Type        *string `json:"type"`
		Name        *string `json:"name"`
		Description *string `json:"description"`
		Enabled     *bool   `json:"enabled"`
	}
	if err := resource.Decode(r, "service", &in); err != nil {
		return err
	}
	body, err := resource.Body(r, "service")
	if err != nil {
		return err
	}
	set(&x.Type, in.Type, in.Type != nil)
	set(&x.Name, in.Name, in.Name != nil)
	_, present := body["description"]
	set(&x.Description, in.Description, present)
	if in.Enabled != nil {
		x.Enabled = *in.Enabled
	}
	x.Extra, err = resource.ExtraOf(x.Extra, body, "id", "type", "name", "description", "enabled")
	return err
}

func (s *service) createService(r *httpapi.Request) (any, error) {
	x, err := s.identity.CreateCatalogService(r.Context(), r.Caller,
		func(x *identities.CatalogService) error { return applyService(r, x) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"service": viewService(r, x)}, nil
}

func (s *service) updateService(r *httpapi.Request) (any, error) {
	x, err := s.identity.UpdateCatalogService(r.Context(), r.Caller, r.Vars["id"],
		func(x *identities.CatalogService) error { return applyService(r, x) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"service": viewService(r, x)}, nil
}

func (s *service) deleteService(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteCatalogService(r.Context(), r.Caller, r.Vars["id"])
}
