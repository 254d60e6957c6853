package identity

// The functions of this file determine effective roles. A user has the roles that were granted to
// the user and to the user's groups, on the project itself or inherited from a project above it or
// from the domain, and all roles that these roles imply.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// grants calls f for every grant of a user and of its groups.
func grants(r state.Reader, u structs.UserID, f func(*identities.Grant)) {
	for g := range identities.GrantsOfUser(r, u) {
		f(g)
	}
	for m := range identities.MembershipsOfUser(r, u) {
		for g := range identities.GrantsOfGroup(r, m.GroupID) {
			f(g)
		}
	}
}

// appliesTo reports whether a grant applies to a project with these ancestors.
func appliesTo(g *identities.Grant, p *identities.Project, ancestors []*identities.Project) bool {
	switch {
	case !g.Inherited:
		return g.ProjectID == p.ID
	case g.DomainID != "":
		return g.DomainID == p.DomainID
	}
	return slices.ContainsFunc(ancestors, func(a *identities.Project) bool { return a.ID == g.ProjectID })
}

// onProject returns a user's roles on a project, including roles of a domain, without implied
// roles.
func onProject(r state.Reader, u structs.UserID, p *identities.Project) []structs.RoleID {
	var out []structs.RoleID
	ancestors := Ancestors(r, p)
	grants(r, u, func(g *identities.Grant) {
		if appliesTo(g, p, ancestors) {
			out = append(out, g.RoleID)
		}
	})
	return out
}

// OnProject returns the roles that a user's token on a project has, sorted by name.
func OnProject(r state.Reader, u structs.UserID, p *identities.Project) []*identities.Role {
	return Expand(r, onProject(r, u, p))
}

// OnDomain returns the roles that a user's token on a domain has, sorted by name.
func OnDomain(r state.Reader, u structs.UserID, d structs.DomainID) []*identities.Role {
	var ids []structs.RoleID
	grants(r, u, func(g *identities.Grant) {
		if g.DomainID == d && !g.Inherited {
			ids = append(ids, g.RoleID)
		}
	})
	return Expand(r, ids)
}

// OnSystem returns the roles that a user's token on the system has, sorted by name.
func OnSystem(r state.Reader, u structs.UserID) []*identities.Role {
	var ids []structs.RoleID
	grants(r, u, func(g *identities.Grant) {
		if g.System {
			ids = append(ids, g.RoleID)
		}
	})
	return Expand(r, ids)
}

// Implied returns the roles and all roles that they imply, directly or indirectly.
func Implied(r state.Reader, ids []structs.RoleID) []structs.RoleID {
	out := slices.Clone(ids)
	slices.Sort(out)
	out = slices.Compact(out)
	for i := 0; i < len(out); i++ {
		for x := range identities.ImpliedRolesOf(r, out[i]) {
			if !slices.Contains(out, x.ImpliedID) {
				out = append(out, x.ImpliedID)
			}
		}
	}
	return out
}

// Expand returns the roles that a token has for ids: with all implied roles, sorted by name, and
// without roles of a domain, which exist only to imply other roles.
func Expand(r state.Reader, ids []structs.RoleID) []*identities.Role {
	var out []*identities.Role
	for _, id := range Implied(r, ids) {
		if role := identities.GetRole(r, id); role != nil && role.DomainID == "" {
			out = append(out, role)
		}
	}
	slices.SortFunc(out, func(a, b *identities.Role) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(string(a.ID), string(b.ID)))
	})
	return out
}

// EnabledDomain reports whether a domain exists and is enabled.
func EnabledDomain(r state.Reader, id structs.DomainID) bool {
	d := identities.GetDomain(r, id)
	return d != nil && d.Enabled
}

// EnabledProject returns a project if it and its domain are enabled, else nil.
func EnabledProject(r state.Reader, id structs.ProjectID) *identities.Project {
	p := identities.GetProject(r, id)
	if p == nil || !p.Enabled || !EnabledDomain(r, p.DomainID) {
		return nil
	}
	return p
}

// EnabledUser returns a user if the user and its domain are enabled, else nil.
func EnabledUser(r state.Reader, id structs.UserID) *identities.User {
	u := identities.GetUser(r, id)
	if u == nil || !u.Enabled || !EnabledDomain(r, u.DomainID) {
		return nil
	}
	return u
}

// Projects returns the enabled projects that a user has a role on, sorted by id.
func Projects(r state.Reader, u structs.UserID) []*identities.Project {
	found := map[structs.ProjectID]*identities.Project{}
	add := func(p *identities.Project) {
		if p != nil && p.Enabled && EnabledDomain(r, p.DomainID) {
			found[p.ID] = p
		}
	}
	grants(r, u, func(g *identities.Grant) {
		switch {
		case g.ProjectID != "" && !g.Inherited:
			add(identities.GetProject(r, g.ProjectID))
		case g.ProjectID != "":
			Below(r, g.ProjectID, add)
		case g.DomainID != "" && g.Inherited:
			for p := range identities.ProjectsOfDomain(r, g.DomainID) {
				add(p)
			}
		}
	})
	out := make([]*identities.Project, 0, len(found))
	for _, p := range found {
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b *identities.Project) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return out
}

// Domains returns the enabled domains that a user has a role on, sorted by id.
func Domains(r state.Reader, u structs.UserID) []*identities.Domain {
	found := map[structs.DomainID]*identities.Domain{}
	grants(r, u, func(g *identities.Grant) {
		if g.DomainID != "" && !g.Inherited && EnabledDomain(r, g.DomainID) {
			found[g.DomainID] = identities.GetDomain(r, g.DomainID)
		}
	})
	out := make([]*identities.Domain, 0, len(found))
	for _, d := range found {
		out = append(out, d)
	}
	slices.SortFunc(out, func(a, b *identities.Domain) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return out
}
