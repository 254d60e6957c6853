package api

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	httpbody "github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
)

func (s *service) registeredLimitRoutes() []httpapi.Route {
	const list, one = "/registered_limits", "/registered_limits/{limit}"
	return []httpapi.Route{
		get(list, defineRule("list_registered_limits", ""), nil, 0, s.listRegistered),
		get(one, defineRule("get_registered_limit", ""), nil, 0, s.showRegistered),
		write(http.MethodPost, list, identity.RuleCreateRegisteredLimits, registerSchema,
			http.StatusCreated, s.createRegistered),
		write(http.MethodPatch, one, identity.RuleUpdateRegisteredLimit, reregisterSchema, 0,
			s.updateRegistered),
		write(http.MethodDelete, one, identity.RuleDeleteRegisteredLimit, nil, http.StatusNoContent,
			s.deleteRegistered),
	}
}

// decode decodes a body that matches its schema.
func decode(r *httpapi.Request, into any) error {
	if err := httpbody.Unmarshal(r.Body, into); err != nil {
		return httpapi.BadRequest("a field of the body has the wrong type")
	}
	return nil
}

func viewRegistered(r *httpapi.Request, l *identities.RegisteredLimit) resource.View {
	v := resource.View{"id": l.ID, "service_id": l.ServiceID, "region_id": resource.OrNull(l.RegionID),
		"resource_name": l.Resource, "default_limit": l.Default, "description": resource.OrNull(l.Description)}
	return v.Link(r, "registered_limits", l.ID)
}

func (s *service) listRegistered(r *httpapi.Request) (any, error) {
	return resource.List(r, "registered_limits", func(st state.Reader) []*identities.RegisteredLimit {
		return slices.Collect(identities.RegisteredLimits(st))
	}, viewRegistered, "service_id", "region_id", "resource_name")
}

func (s *service) showRegistered(r *httpapi.Request) (any, error) {
	return resource.Show(r, "registered_limit", func(st state.Reader) (*identities.RegisteredLimit, error) {
		return identity.FindRegisteredLimit(st, r.Vars["limit"])
	}, viewRegistered)
}

// registeredFields are the values of a registered limit in a body.
type registeredFields struct {
	ServiceID   *string `json:"service_id"`
	RegionID    *string `json:"region_id"`
	Resource    *string `json:"resource_name"`
	Default     *int64  `json:"default_limit"`
	Description *string `json:"description"`
}

func (f *registeredFields) apply(l *identities.RegisteredLimit) {
	for _, x := range []struct {
		to   *string
		from *string
	}{{&l.ServiceID, f.ServiceID}, {&l.RegionID, f.RegionID}, {&l.Resource, f.Resource},
		{&l.Description, f.Description}} {
		if x.from != nil {
			*x.to = *x.from
		}
	}
	if f.Default != nil {
		l.Default = *f.Default
	}
}

func (s *service) createRegistered(r *httpapi.Request) (any, error) {
	var in struct {
		Limits []registeredFields `json:"registered_limits"`
	}
	if err := decode(r, &in); err != nil {
		return nil, err
	}
	limits := make([]identities.RegisteredLimit, len(in.Limits))
	for i := range limits {
		in.Limits[i].apply(&limits[i])
	}
	limits, err := s.identity.CreateRegisteredLimits(r.Context(), r.Caller, limits)
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for i := range limits {
		out = append(out, viewRegistered(r, &limits[i]))
	}
	return map[string]any{"registered_limits": out}, nil
}

func (s *service) updateRegistered(r *httpapi.Request) (any, error) {
	var in registeredFields
	if err := resource.Decode(r, "registered_limit", &in); err != nil {
		return nil, err
	}
	l, err := s.identity.UpdateRegisteredLimit(r.Context(), r.Caller, r.Vars["limit"], in.apply)
	if err != nil {
		return nil, err
	}
	return map[string]any{"registered_limit": viewRegistered(r, l)}, nil
}

func (s *service) deleteRegistered(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteRegisteredLimit(r.Context(), r.Caller, r.Vars["limit"])
}
