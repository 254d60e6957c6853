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

const groupReader = identity.AdminOrReader + " or (role:reader and domain_id:%(target.group.domain_id)s)"

func (s *service) groupRoutes() []httpapi.Route {
	const list, one, member = "/groups", "/groups/{id}", "/groups/{id}/users/{user_id}"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_groups", groupReader), groupQuery, 0, s.listGroups),
		get(one, policy.DefineForTarget("identity:get_group", groupReader), nil, 0, s.showGroup),
		get(one+"/users", policy.DefineForTarget("identity:list_users_in_group", groupReader), nil, 0, s.groupUsers),
		get(member, policy.DefineForTarget("identity:check_user_in_group", identity.AdminOrReader+
			" or (role:reader and "+
			"domain_id:%(target.group.domain_id)s and domain_id:%(target.user.domain_id)s)"), nil, http.StatusNoContent,
			s.checkMember),
		{Method: http.MethodPost, Path: list, Rule: identity.RuleCreateGroup,
			Body: groupNew, Status: http.StatusCreated, Handler: s.createGroup},
		{Method: http.MethodPatch, Path: one, Rule: identity.RuleUpdateGroup,
			Body: groupChange, Handler: s.updateGroup},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteGroup,
			Status: http.StatusNoContent, Handler: s.deleteGroup},
		{Method: http.MethodPut, Path: member, Rule: identity.RuleAddMember, Status: http.StatusNoContent,
			Handler: s.addMember},
		{Method: http.MethodDelete, Path: member, Rule: identity.RuleRemoveMember, Status: http.StatusNoContent,
			Handler: s.removeMember},
	}
}

// findGroup returns the group of a request if the route's rule allows the caller to see it.
func findGroup(r *httpapi.Request, st state.Reader) (*identities.Group, error) {
	return identity.FindGroup(st, r.Caller, r.Route.Rule, structs.GroupID(r.Vars["id"]))
}

func (s *service) listGroups(r *httpapi.Request) (any, error) {
	if err := r.Authorize(r.Route.Rule, domainTarget(r, "target.group.domain_id")); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	var out []resource.View
	for g := range identities.Groups(st) {
		if v := resource.ViewGroup(r, g); !outside(r, g.DomainID) && resource.Matches(r, v, "domain_id", "name") {
			out = append(out, v)
		}
	}
	return page(r, "groups", out)
}

func (s *service) showGroup(r *httpapi.Request) (any, error) {
	return resource.Show(r, "group", inState(r, findGroup), resource.ViewGroup)
}

func (s *service) groupUsers(r *httpapi.Request) (any, error) {
	st, g, err := find(r, findGroup)
	if err != nil {
		return nil, err
	}
	out, err := s.viewUsers(r, func(yield func(*identities.User) bool) {
		for m := range identities.MembershipsOfGroup(st, g.ID) {
			if !yield(identities.GetUser(st, m.UserID)) {
				return
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return resource.Collection(r, "users", out), nil
}

func (s *service) createGroup(r *httpapi.Request) (any, error) {
	f, err := body(r, "group")
	if err != nil {
		return nil, err
	}
	g, err := s.identity.CreateGroup(r.Context(), r.Caller, structs.DomainID(f.text("domain_id")),
		func(g *identities.Group) error { return applyGroup(g, f) })
	if err != nil {
		return nil, err
	}
	return map[string]any{"group": resource.ViewGroup(r, g)}, nil
}

func (s *service) updateGroup(r *httpapi.Request) (any, error) {
	f, err := body(r, "group")
	if err != nil {
		return nil, err
	}
	g, err := s.identity.UpdateGroup(r.Context(), r.Caller, structs.GroupID(r.Vars["id"]),
		func(g *identities.Group) error {
			if err := f.checkIdentity(string(g.ID), g.DomainID); err != nil {
				return err
			}
			return applyGroup(g, f)
		})
	if err != nil {
		return nil, err
	}
	return map[string]any{"group": resource.ViewGroup(r, g)}, nil
}

// applyGroup sets the values of a body in a group.
func applyGroup(g *identities.Group, f fields) error {
	if f.has("name") {
		g.Name = f.name("name")
	}
	g.Description = f.textOr("description", g.Description)
	var err error
	g.Extra, err = resource.ExtraOf(g.Extra, f, "id", "name", "domain_id", "description")
	return err
}

func (s *service) deleteGroup(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteGroup(r.Context(), r.Caller, structs.GroupID(r.Vars["id"]))
}

// membershipOf returns the membership that the path names.
func membershipOf(r *httpapi.Request) identities.Membership {
	return identities.Membership{GroupID: structs.GroupID(r.Vars["id"]), UserID: structs.UserID(r.Vars["user_id"])}
}

func (s *service) checkMember(r *httpapi.Request) (any, error) {
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	m := membershipOf(r)
	if err := identity.AuthorizeMembership(st, r.Caller, r.Route.Rule, m); err != nil {
		return nil, err
	}
	if identities.GetMembership(st, m.UserID, m.GroupID) == nil {
		return nil, httpapi.NotFound("User '%s' not found in group '%s'.", m.UserID, m.GroupID)
	}
	return nil, nil
}

func (s *service) addMember(r *httpapi.Request) (any, error) {
	return nil, s.identity.AddMember(r.Context(), r.Caller, membershipOf(r))
}

func (s *service) removeMember(r *httpapi.Request) (any, error) {
	return nil, s.identity.RemoveMember(r.Context(), r.Caller, membershipOf(r))
}
