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

func (s *service) accessRuleRoutes() []httpapi.Route {
	const list, one = "/users/{user}/access_rules", "/users/{user}/access_rules/{id}"
	const reader = "(role:reader and system_scope:all) or user_id:%(target.user.id)s"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_access_rules", reader), nil, 0, listAccessRules),
		get(one, policy.DefineForTarget("identity:get_access_rule", reader), nil, 0, showAccessRule),
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteAccessRule, Status: http.StatusNoContent,
			Handler: s.deleteAccessRule},
	}
}

func viewAccessRule(r *httpapi.Request, x *identities.AccessRule) resource.View {
	return resource.View{"id": x.ID, "service": x.Service, "method": x.Method, "path": x.Path}.Link(r, "access_rules",
		x.ID)
}

func listAccessRules(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	id := structs.UserID(r.Vars["user"])
	if err := identity.AuthorizeAccessRules(st, r.Caller, r.Route.Rule, id); err != nil {
		return nil, err
	}
	out := []resource.View{}
	for x := range identities.AccessRulesOfUser(st, id) {
		if v := viewAccessRule(r, x); resource.Matches(r, v, "service", "path", "method") {
			out = append(out, v)
		}
	}
	return resource.Collection(r, "access_rules", out), nil
}

func showAccessRule(r *httpapi.Request) (any, error) {
	return resource.Show(r, "access_rule", func(st state.Reader) (*identities.AccessRule, error) {
		return identity.FindAccessRule(st, r.Caller, r.Route.Rule, structs.UserID(r.Vars["user"]), r.Vars["id"])
	}, viewAccessRule)
}

func (s *service) deleteAccessRule(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteAccessRule(r.Context(), r.Caller, structs.UserID(r.Vars["user"]), r.Vars["id"])
}
