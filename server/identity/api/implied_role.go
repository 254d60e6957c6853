package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) impliedRoleRoutes() []httpapi.Route {
	const list, one = "/roles/{prior}/implies", "/roles/{prior}/implies/{implied}"
	rule := func(name, check string) *policy.Rule { return policy.Define("identity:"+name, check) }
	return []httpapi.Route{
		get(list, rule("list_implied_roles", identity.AdminOrReader), nil, 0, listImplied),
		get(one, rule("get_implied_role", identity.AdminOrReader), nil, 0, showImplied),
		{Method: http.MethodHead, Path: one, Rule: rule("check_implied_role", identity.AdminOrReader),
			Status: http.StatusNoContent, Handler: checkImplied},
		{Method: http.MethodPut, Path: one, Rule: identity.RuleCreateImpliedRole,
			Status: http.StatusCreated, Handler: s.createImplied},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteImpliedRole,
			Status: http.StatusNoContent, Handler: s.deleteImplied},
		get("/role_inferences", rule("list_role_inference_rules", identity.AdminOrReader), nil, 0, listInferences),
	}
}

// viewRoleReference returns the view of a role within an inference rule.
func viewRoleReference(r *httpapi.Request, x *identities.Role) map[string]any {
	return map[string]any{"id": string(x.ID), "name": x.Name, "links": map[string]any{
		"self": r.Self("roles", string(x.ID))}}
}

// findImplication returns the roles that the path names; implied is nil if it names only one.
func findImplication(r *httpapi.Request, st state.Reader) (prior, implied *identities.Role, err error) {
	if prior = identities.GetRole(st, structs.RoleID(r.Vars["prior"])); prior == nil {
		return nil, nil, identity.NotFound("role", r.Vars["prior"])
	}
	if id := r.Vars["implied"]; id != "" {
		if implied = identities.GetRole(st, structs.RoleID(id)); implied == nil {
			return nil, nil, identity.NotFound("role", id)
		}
	}
	return prior, implied, nil
}

func listImplied(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	prior, _, err := findImplication(r, st)
	if err != nil {
		return nil, err
	}
	implies := []map[string]any{}
	for i := range identities.ImpliedRolesOf(st, prior.ID) {
		implies = append(implies, viewRoleReference(r, identities.GetRole(st, i.ImpliedID)))
	}
	return map[string]any{"role_inference": map[string]any{"prior_role": viewRoleReference(r, prior),
		"implies": implies},
		"links": map[string]any{"self": r.Self("roles", string(prior.ID), "implies")}}, nil
}

func showImplied(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	prior, implied, err := findImplication(r, st)
	if err != nil {
		return nil, err
	}
	if identities.GetImpliedRole(st, prior.ID, implied.ID) == nil {
		return nil, httpapi.NotFound("%s does not imply %s.", prior.ID, implied.ID)
	}
	return map[string]any{"role_inference": map[string]any{"prior_role": viewRoleReference(r, prior),
		"implies": viewRoleReference(r, implied)},
		"links": map[string]any{"self": r.Self("roles", string(prior.ID), "implies", string(implied.ID))}}, nil
}

func checkImplied(r *httpapi.Request) (any, error) {
	_, err := showImplied(r)
	return nil, err
}

func (s *service) createImplied(r *httpapi.Request) (any, error) {
	if err := s.identity.CreateImpliedRole(r.Context(), r.Caller, structs.RoleID(r.Vars["prior"]),
		structs.RoleID(r.Vars["implied"])); err != nil {
		return nil, err
	}
	return showImplied(r)
}

func (s *service) deleteImplied(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteImpliedRole(r.Context(), r.Caller, structs.RoleID(r.Vars["prior"]),
		structs.RoleID(r.Vars["implied"]))
}

// listInferences lists all implications, grouped by their prior role.
func listInferences(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	out := []map[string]any{}
	var implies []map[string]any
	last := structs.RoleID("")
	for i := range identities.ImpliedRoles(st) {
		if i.PriorID != last {
			implies, last = nil, i.PriorID
			out = append(out, map[string]any{"prior_role": viewRoleReference(r, identities.GetRole(st, i.PriorID))})
		}
		implies = append(implies, viewRoleReference(r, identities.GetRole(st, i.ImpliedID)))
		out[len(out)-1]["implies"] = implies
	}
	return map[string]any{"role_inferences": out}, nil
}
