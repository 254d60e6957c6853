package identity

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Whoever sets a user's password or joins a group gets its roles. So the manager of a domain may
// change only users and groups whose roles the manager could grant, too. Keystone has no such rule.
var ruleChangePrivileged = policy.Define("identity:change_privileged", Admin)

var ruleCloudWideRole = policy.Fixed("cloud_wide_target_role", "rule:cloud_wide_target_role")

// authorizePrivileged applies ruleChangePrivileged if one of the grants is privileged.
func authorizePrivileged(caller policy.Caller, what string, grants iter.Seq[*identities.Grant],
	privileged func(*identities.Grant) bool) error {
	if caller.Can(ruleChangePrivileged, caller.Own()) {
		return nil
	}
	caller.Refusal = "You are not authorized to perform the requested action: %s. The " + what +
		" has a role assignment that you may not create; ask an administrator."
	for g := range grants {
		if privileged(g) {
			return caller.Authorize(ruleChangePrivileged, caller.Own())
		}
	}
	return nil
}

// cloudWide returns a function that reports whether a grant's role, or one that it implies, has
// power over the whole cloud.
func cloudWide(st state.Reader, caller policy.Caller) func(*identities.Grant) bool {
	return func(g *identities.Grant) bool {
		return slices.ContainsFunc(Expand(st, []structs.RoleID{g.RoleID}), func(role *identities.Role) bool {
			return caller.Can(ruleCloudWideRole, roleTarget(role))
		})
	}
}

// beyond returns a function that reports whether the caller could not create a grant.
func beyond(st state.Reader, caller policy.Caller) func(*identities.Grant) bool {
	return func(g *identities.Grant) bool {
		return !caller.Can(grantRules(g).Create, grantTarget(st, g)) || cloudWide(st, caller)(g)
	}
}

// authorizeGrantChange protects cloud-wide roles. The rules for grants see only the granted role,
// not those that it implies.
func authorizeGrantChange(st state.Reader, caller policy.Caller, g *identities.Grant) error {
	return authorizePrivileged(caller, "request", slices.Values([]*identities.Grant{g}), cloudWide(st, caller))
}

// heldGrants returns the grants of a user and of the user's groups.
func heldGrants(st state.Reader, id structs.UserID) []*identities.Grant {
	grants := slices.Collect(identities.GrantsOfUser(st, id))
	for m := range identities.MembershipsOfUser(st, id) {
		grants = slices.AppendSeq(grants, identities.GrantsOfGroup(st, m.GroupID))
	}
	return grants
}

// IsAdministrator reports whether a user can get a token with the role admin for the whole cloud.
func IsAdministrator(st state.Reader, id structs.UserID) bool {
	var roles []structs.RoleID // few, even if the user has thousands of grants
	grants(st, id, func(g *identities.Grant) {
		if (g.DomainID == "" || g.Inherited) && !slices.Contains(roles, g.RoleID) {
			roles = append(roles, g.RoleID)
		}
	})
	return slices.ContainsFunc(Expand(st, roles), func(role *identities.Role) bool { return role.Name == "admin" })
}

// authorizeUserChange protects the roles that a user has directly, through groups and through trusts.
func authorizeUserChange(st state.Reader, caller policy.Caller, id structs.UserID) error {
	if id == caller.UserID {
		return nil
	}
	grants := heldGrants(st, id)
	for t := range identities.TrustsOfTrustee(st, id) {
		for _, role := range t.RoleIDs {
			grants = append(grants, &identities.Grant{UserID: t.TrustorID, ProjectID: t.ProjectID, RoleID: role})
		}
	}
	return authorizePrivileged(caller, "user", slices.Values(grants), beyond(st, caller))
}

func authorizeGroupChange(st state.Reader, caller policy.Caller, id structs.GroupID) error {
	return authorizePrivileged(caller, "group", identities.GrantsOfGroup(st, id), beyond(st, caller))
}

// authorizeProjectChange keeps the manager of a domain from locking out the administrators and
// services that log in to one of its projects.
func authorizeProjectChange(st state.Reader, caller policy.Caller, id structs.ProjectID) error {
	return authorizePrivileged(caller, "project", identities.GrantsOnProject(st, id), cloudWide(st, caller))
}
