package identity

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Assignment is a role that a user or group has on a project, on a domain or on the system.
type Assignment struct {
	// Grant has the user or group, the scope and the role. An effective assignment always has a
	// user, and the project that a role was inherited to.
	identities.Grant
	From  *identities.Grant // the grant that the assignment results from
	Prior structs.RoleID    // the role that implies the role, "" if it was granted itself
}

// AssignmentFilter selects assignments. Zero fields match all.
type AssignmentFilter struct {
	User      structs.UserID
	Group     structs.GroupID
	Role      structs.RoleID
	Project   structs.ProjectID
	Subtree   bool // also the projects below Project
	Domain    structs.DomainID
	System    bool
	Inherited *bool
	// Effective replaces groups by their members, inherited grants by the projects that inherit
	// them, and adds implied roles.
	Effective bool
}

// Assignments returns the assignments that match a filter (keystone/assignment/core.py).
func Assignments(r state.Reader, f AssignmentFilter) []Assignment {
	var out []Assignment
	for g := range identities.Grants(r) {
		if f.Inherited != nil && *f.Inherited != g.Inherited {
			continue
		}
		if !f.Effective {
			if a := (Assignment{Grant: *g, From: g}); f.matches(r, &a) {
				out = append(out, a)
			}
			continue
		}
		for _, a := range expandGrant(r, g) {
			for _, x := range withImplied(r, a) {
				if f.matches(r, &x) {
					out = append(out, x)
				}
			}
		}
	}
	return out
}

func (f *AssignmentFilter) matches(r state.Reader, a *Assignment) bool {
	switch {
	case f.User != "" && a.UserID != f.User, f.Group != "" && a.GroupID != f.Group, f.Role != "" && a.RoleID != f.Role,
		f.Domain != "" && a.DomainID != f.Domain, f.System && !a.System:
		return false
	case f.Project == "":
		return true
	case a.ProjectID == f.Project:
		return true
	case !f.Subtree || a.ProjectID == "":
		return false
	}
	p := identities.GetProject(r, a.ProjectID)
	isRoot := func(a *identities.Project) bool { return a.ID == f.Project }
	// A domain is also the project above all of its projects.
	return p != nil && (string(p.DomainID) == string(f.Project) || slices.ContainsFunc(Ancestors(r, p), isRoot))
}

// expandGrant returns the assignments of users that result from a grant, without implied roles.
func expandGrant(r state.Reader, g *identities.Grant) []Assignment {
	users := []structs.UserID{g.UserID}
	if g.GroupID != "" {
		users = nil
		for m := range identities.MembershipsOfGroup(r, g.GroupID) {
			users = append(users, m.UserID)
		}
	}
	scopes := []identities.Grant{*g}
	if g.Inherited {
		scopes = nil
		inherit := func(p *identities.Project) {
			c := *g
			c.ProjectID, c.DomainID = p.ID, ""
			scopes = append(scopes, c)
		}
		if g.DomainID != "" {
			for p := range identities.ProjectsOfDomain(r, g.DomainID) {
				inherit(p)
			}
		} else {
			Below(r, g.ProjectID, inherit)
		}
	}
	var out []Assignment
	for _, u := range users {
		for _, p := range scopes {
			p.UserID, p.GroupID = u, ""
			out = append(out, Assignment{Grant: p, From: g})
		}
	}
	return out
}

// withImplied returns an assignment and those of the roles that its role implies, directly or
// indirectly. It leaves out roles of a domain, because tokens do not have them.
func withImplied(r state.Reader, a Assignment) []Assignment {
	all := []Assignment{a}
	for i := 0; i < len(all); i++ {
		for x := range identities.ImpliedRolesOf(r, all[i].RoleID) {
			if slices.ContainsFunc(all, func(b Assignment) bool { return b.RoleID == x.ImpliedID }) {
				continue
			}
			b := a
			b.Prior, b.RoleID = all[i].RoleID, x.ImpliedID
			all = append(all, b)
		}
	}
	return slices.DeleteFunc(all, func(b Assignment) bool {
		role := identities.GetRole(r, b.RoleID)
		return role == nil || role.DomainID != ""
	})
}
