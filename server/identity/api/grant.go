package api

import (
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
)

// grantRoutes returns the routes for the grants of users and groups: on projects and domains, the
// same for grants that the projects below inherit, and on the system.
func (s *service) grantRoutes() []httpapi.Route {
	var out []httpapi.Route
	for _, actor := range []string{"user", "group"} {
		roles, systemRules := "/"+actor+"s/{"+actor+"}/roles", identity.SystemUserGrantRules
		if actor == "group" {
			systemRules = identity.SystemGroupGrantRules
		}
		for _, scope := range []string{"/projects/{project}", "/domains/{domain}"} {
			out = append(out, s.grantRoutesBelow(scope+roles, "", identity.ScopedGrantRules)...)
			out = append(out, s.grantRoutesBelow("/OS-INHERIT"+scope+roles, "/inherited_to_projects",
				identity.ScopedGrantRules)...)
		}
		out = append(out, s.grantRoutesBelow("/system"+roles, "", systemRules)...)
	}
	return out
}

func (s *service) grantRoutesBelow(roles, suffix string, rules identity.GrantRules) []httpapi.Route {
	one := roles + "/{role}" + suffix
	return []httpapi.Route{
		get(roles+suffix, rules.List, nil, 0, s.listGrants),
		get(one, rules.Check, nil, http.StatusNoContent, s.checkGrant),
		{Method: http.MethodPut, Path: one, Rule: rules.Create, Status: http.StatusNoContent, Handler: s.createGrant},
		{Method: http.MethodDelete, Path: one, Rule: rules.Revoke, Status: http.StatusNoContent,
			Handler: s.revokeGrant},
	}
}

// grantOf returns the grant that the path names. It has no role if the path is that of a list.
func grantOf(r *httpapi.Request) identities.Grant {
	return identities.Grant{UserID: structs.UserID(r.Vars["user"]), GroupID: structs.GroupID(r.Vars["group"]),
		ProjectID: structs.ProjectID(r.Vars["project"]), DomainID: structs.DomainID(r.Vars["domain"]),
		System: strings.HasPrefix(r.Route.Path, "/system/"), RoleID: structs.RoleID(r.Vars["role"]),
		Inherited: strings.HasPrefix(r.Route.Path, "/OS-INHERIT/")}
}

func (s *service) listGrants(r *httpapi.Request) (any, error) {
	roles, err := s.identity.GrantedRoles(r.Context(), r.Caller, grantOf(r))
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for _, x := range roles {
		out = append(out, resource.ViewRole(r, x))
	}
	return resource.Collection(r, "roles", out), nil
}

func (s *service) checkGrant(r *httpapi.Request) (any, error) {
	return nil, s.identity.CheckGrant(r.Context(), r.Caller, grantOf(r))
}

func (s *service) createGrant(r *httpapi.Request) (any, error) {
	return nil, s.identity.CreateGrant(r.Context(), r.Caller, grantOf(r))
}

func (s *service) revokeGrant(r *httpapi.Request) (any, error) {
	return nil, s.identity.RevokeGrant(r.Context(), r.Caller, grantOf(r))
}
