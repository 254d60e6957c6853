package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
)

const regionProperties = `{"id": {"type": ["string", "null"], "maxLength": 255}, "description": {"type": ["string", "null"]},
	"parent_region_id": {"type": ["string", "null"], "maxLength": 255}}`

var (
	regionCreateSchema = object("region", regionProperties, "")
	regionUpdateSchema = object("region", regionProperties, `"minProperties": 1, `)
)

func (s *service) regionRoutes() []httpapi.Route {
	const list, one = "/regions", "/regions/{id}"
	return []httpapi.Route{
		get(list, defineRule("list_regions", ""), nil, 0, s.listRegions),
		get(one, defineRule("get_region", ""), nil, 0, s.showRegion),
		write(http.MethodPost, list, identity.RuleCreateRegion, regionCreateSchema,
			http.StatusCreated,
			s.createRegion),
		write(http.MethodPut, one, identity.RuleCreateRegion, regionCreateSchema, http.StatusCreated,
			s.createRegion),
		write(http.MethodPatch, one, identity.RuleUpdateRegion, regionUpdateSchema, 0,
			s.updateRegion),
		write(http.MethodDelete, one, identity.RuleDeleteRegion, nil, http.StatusNoContent,
			s.deleteRegion),
	}
}

func viewRegion(r *httpapi.Request, x *identities.Region) resource.View {
	v := resource.NewView(x.Extra)
	v["id"], v["description"], v["parent_region_id"] = x.ID, x.Description, resource.OrNull(x.ParentID)
	return v.Link(r, "regions", x.ID)
}

func (s *service) listRegions(r *httpapi.Request) (any, error) {
	return resource.List(r, "regions", identity.Regions, viewRegion, "parent_region_id")
}

func (s *service) showRegion(r *httpapi.Request) (any, error) {
	return resource.Show(r, "region", findByPath(r, identity.FindRegion), viewRegion)
}

type regionFields struct {
	ID          *string `json:"id"`
	Description *string `json:"description"`
	ParentID    *string `json:"parent_region_id"`
}

// apply sets the values of the body in a region.
func (f *regionFields) apply(r *httpapi.Request, x *identities.Region) error {
	if err := resource.Decode(r, "region", f); err != nil {
		return err
	}
	body, err := resource.Body(r, "region")
	if err != nil {
		return err
	}
	_, present := body["description"]
	set(&x.Description, f.Description, present)
	_, present = body["parent_region_id"]
	set(&x.ParentID, f.ParentID, present)
	x.Extra, err = resource.ExtraOf(x.Extra, body, "id", "description", "parent_region_id")
	return err
}

// createRegion answers POST /regions, where the id is optional, and PUT /regions/{id}.
func (s *service) createRegion(r *httpapi.Request) (any, error) {
	x, err := s.identity.CreateRegion(r.Context(), r.Caller, func(x *identities.Region) error {
		var in regionFields
		if err := in.apply(r, x); err != nil {
			return err
		}
		x.ID = r.Vars["id"]
		if in.ID == nil || *in.ID == "" {
			return nil
		}
		if x.ID != "" && *in.ID != x.ID {
			return httpapi.BadRequest("Conflicting region IDs specified: \"%s\" != \"%s\"", x.ID, *in.ID)
		}
		x.ID = *in.ID
		return nil
	})
	if err != nil {
		return nil, err
	}
	return map[string]any{"region": viewRegion(r, x)}, nil
}

func (s *service) updateRegion(r *httpapi.Request) (any, error) {
	x, err := s.identity.UpdateRegion(r.Context(), r.Caller, r.Vars["id"], func(x *identities.Region) error {
		var in regionFields
		if err := in.apply(r, x); err != nil {
			return err
		}
		if in.ID != nil && *in.ID != x.ID {
			return httpapi.BadRequest("Cannot change region ID")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return map[string]any{"region": viewRegion(r, x)}, nil
}

func (s *service) deleteRegion(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteRegion(r.Context(), r.Caller, r.Vars["id"])
}
