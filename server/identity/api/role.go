package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var (
	roleCreateSchema = schema.Must(
		`{"type": "object", "required": ["role"], "properties": {"role": {"type": "object", "required": ["name"], "additionalProperties": true,
		"properties": ` + roleProperties + `}}}`)
	roleUpdateSchema = schema.Must(
		`{"type": "object", "required": ["role"], "properties": {"role": {"type": "object", "minProperties": 1, "additionalProperties": true,
		"properties": ` + roleProperties + `}}}`)
)

const roleProperties = `{"name": {"type": "string", "minLength": 1, "maxLength": 255, "pattern": "[\\S]+"}, "description": {"type": ["string", "null"]},
	"domain_id": {"type": ["string", "null"], "minLength": 1, "maxLength": 64, "pattern": "^[a-zA-Z0-9-]+$"},
	"options": {"type": "object", "additionalProperties": false, "properties": {"immutable": {"type": ["boolean", "null"]}}}}`

var ruleListDomainRoles = policy.Define("identity:list_domain_roles", identity.AdminOrReader)

func (s *service) roleRoutes() []httpapi.Route {
	return []httpapi.Route{
		get("/roles", policy.DefineForTarget("identity:list_roles",
			"("+identity.AdminOrReader+") or (role:manager and not domain_id:None)"), nil, 0, s.listRoles),
		get("/roles/{role}", identity.RulesGetRole.Global, nil, 0, s.showRole),
		{Method: http.MethodPost, Path: "/roles", Rule: identity.RulesCreateRole.Global, Body: roleCreateSchema,
			Status: http.StatusCreated, Handler: s.createRole},
		{Method: http.MethodPatch, Path: "/roles/{role}", Rule: identity.RulesUpdateRole.Global, Body: roleUpdateSchema,
			Handler: s.updateRole},
		{Method: http.MethodDelete, Path: "/roles/{role}", Rule: identity.RulesDeleteRole.Global,
			Status: http.StatusNoContent, Handler: s.deleteRole},
	}
}

// listRoles lists the global roles, or the roles of the domain in the query.
func (s *service) listRoles(r *httpapi.Request) (any, error) {
	domain := structs.DomainID(r.Query().Get("domain_id"))
	if domain != "" {
		if err := r.Authorize(r.Caller.RequireInstead(ruleListDomainRoles), r.Caller.Own()); err != nil {
			return nil, err
		}
	} else if err := r.Authorize(r.Route.Rule, policy.Target{}); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for x := range identities.RolesOfDomain(st, domain) {
		if v := resource.ViewRole(r, x); resource.Matches(r, v, "name") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "roles", out), nil
}

func (s *service) showRole(r *httpapi.Request) (any, error) {
	return resource.Show(r, "role", func(st state.Reader) (*identities.Role, error) {
		return identity.FindRole(st, r.Caller, identity.RulesGetRole, structs.RoleID(r.Vars["role"]))
	}, resource.ViewRole)
}

func (s *service) createRole(r *httpapi.Request) (any, error) {
	f, err := body(r, "role")
	if err != nil {
		return nil, err
	}
	x, err := s.identity.CreateRole(r.Context(), r.Caller, structs.DomainID(f.text("domain_id")),
		func(x *identities.Role) error { return applyRole(x, f) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"role": resource.ViewRole(r, x)}, nil
}

func (s *service) updateRole(r *httpapi.Request) (any, error) {
	f, err := body(r, "role")
	if err != nil {
		return nil, err
	}
	x, err := s.identity.UpdateRole(r.Context(), r.Caller, structs.RoleID(r.Vars["role"]),
		identity.Change[*identities.Role]{
			MakesMutable: f.immutable(identities.Yes) != identities.Yes && !f.has("name") && !f.has("description"),
			Apply: func(x *identities.Role) error {
				if f.has("domain_id") && f.text("domain_id") != string(x.DomainID) {
					return httpapi.BadRequest("domain_id cannot be changed: a role stays in its domain")
				}
				return applyRole(x, f)
			}})
	if err != nil {
		return nil, err
	}
	return map[string]any{"role": resource.ViewRole(r, x)}, nil
}

// applyRole sets the values of a body in a role.
func applyRole(x *identities.Role, f fields) error {
	if f.has("name") {
		x.Name = f.text("name")
	}
	x.Description = f.textOr("description", x.Description)
	x.Immutable = f.immutable(x.Immutable)
	var err error
	x.Extra, err = resource.ExtraOf(x.Extra, f, "id", "name", "description", "domain_id", "options")
	return err
}

func (s *service) deleteRole(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteRole(r.Context(), r.Caller, structs.RoleID(r.Vars["role"]))
}
