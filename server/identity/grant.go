package identity

import (
	"context"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// GrantRules are the rules for grants of one kind.
type GrantRules struct{ List, Check, Create, Revoke *policy.Rule }

// The rules for grants on projects and domains, and for grants on the system.
var (
	ScopedGrantRules = GrantRules{
		List: policy.DefineForTarget("identity:list_grants",
			"("+Admin+") or ((role:reader and system_scope:all) or "+inOneDomain("reader")+")"),
		Check: policy.DefineForTarget("identity:check_grant",
			"("+Admin+") or ((role:reader and system_scope:all) or ("+inOneDomain("reader")+") and "+roleOfDomain+")"),
		Create: policy.DefineForTarget("identity:create_grant", changeGrant),
		Revoke: policy.DefineForTarget("identity:revoke_grant", changeGrant),
	}
	SystemUserGrantRules  = systemGrantRules("user")
	SystemGroupGrantRules = systemGrantRules("group")
)

const roleOfDomain = "(domain_id:%(target.role.domain_id)s or None:%(target.role.domain_id)s)"

var changeGrant = "(" + Admin + ") or (" + inOneDomain("admin") + ") and " + roleOfDomain +
	" and not rule:cloud_wide_target_role or (" + inOneDomain("manager") + ") and rule:domain_managed_target_role"

// inOneDomain returns the check for a caller with a role on the domain that has both the user or
// group and the project, or is the domain of the grant.
func inOneDomain(role string) string {
	var checks []string
	for _, actor := range []string{"user", "group"} {
		for _, scope := range []string{"project.domain_id", "domain.id"} {
			checks = append(checks, "(role:"+role+" and domain_id:%(target."+actor+
				".domain_id)s and domain_id:%(target."+
				scope+")s)")
		}
	}
	return strings.Join(checks, " or ")
}

func systemGrantRules(actor string) GrantRules {
	suffix := "_system_grant_for_" + actor
	return GrantRules{List: policy.Define("identity:list_system_grants_for_"+actor, AdminOrReader),
		Check:  policy.Define("identity:check"+suffix, AdminOrReader),
		Create: policy.Define("identity:create"+suffix, Admin), Revoke: policy.Define("identity:revoke"+suffix, Admin)}
}

// grantRules returns the rules for a grant.
func grantRules(g *identities.Grant) *GrantRules {
	switch {
	case !g.System:
		return &ScopedGrantRules
	case g.GroupID != "":
		return &SystemGroupGrantRules
	}
	return &SystemUserGrantRules
}

// authorizeGrant returns an error unless the rule allows the caller to act on the grant, and all
// that the grant names exists.
func authorizeGrant(st state.Reader, caller policy.Caller, rule *policy.Rule, g *identities.Grant) error {
	missing, target := missingFromGrant(st, g), policy.Target{}
	switch {
	case g.System:
		target = caller.Own()
	case missing == nil:
		target = grantTarget(st, g)
	}
	if err := caller.Authorize(rule, target); err != nil {
		return err
	}
	return missing
}

// missingFromGrant returns an error if something that a grant names does not exist.
func missingFromGrant(st state.Reader, g *identities.Grant) error {
	switch {
	case g.RoleID != "" && identities.GetRole(st, g.RoleID) == nil:
		return NotFound("role", g.RoleID)
	case g.UserID != "" && identities.GetUser(st, g.UserID) == nil:
		return NotFound("user", g.UserID)
	case g.GroupID != "" && identities.GetGroup(st, g.GroupID) == nil:
		return NotFound("group", g.GroupID)
	case g.DomainID != "" && identities.GetDomain(st, g.DomainID) == nil:
		return NotFound("domain", g.DomainID)
	case g.ProjectID != "" && identities.GetProject(st, g.ProjectID) == nil:
		return NotFound("project", g.ProjectID)
	}
	return nil
}

func grantTarget(st state.Reader, g *identities.Grant) policy.Target {
	t := roleTarget(identities.GetRole(st, g.RoleID))
	if t.Attributes == nil {
		t.Attributes = map[string]string{}
	}
	if u := identities.GetUser(st, g.UserID); u != nil {
		t.Attributes["target.user.id"], t.Attributes["target.user.domain_id"] = string(u.ID), string(u.DomainID)
	}
	if x := identities.GetGroup(st, g.GroupID); x != nil {
		t.Attributes["target.group.id"], t.Attributes["target.group.domain_id"] = string(x.ID), string(x.DomainID)
	}
	if p := identities.GetProject(st, g.ProjectID); p != nil {
		t.Attributes["target.project.id"], t.Attributes["target.project.domain_id"] = string(p.ID), string(p.DomainID)
	}
	if d := identities.GetDomain(st, g.DomainID); d != nil {
		t.Attributes["target.domain.id"] = string(d.ID)
	}
	return t
}

// GrantedRoles returns the roles that a user or group was granted on a project, on a domain or on
// the system, without implied and inherited roles. g has no role.
func (s *Service) GrantedRoles(ctx context.Context, caller policy.Caller, g identities.Grant) ([]*identities.Role,
	error) {
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if err := authorizeGrant(st, caller, grantRules(&g).List, &g); err != nil {
		return nil, err
	}
	grants := identities.GrantsOfUser(st, g.UserID)
	if g.GroupID != "" {
		grants = identities.GrantsOfGroup(st, g.GroupID)
	}
	var roles []*identities.Role
	for x := range grants {
		if x.ProjectID == g.ProjectID && x.DomainID == g.DomainID && x.System == g.System &&
			x.Inherited == g.Inherited {
			roles = append(roles, identities.GetRole(st, x.RoleID))
		}
	}
	return roles, nil
}

// CheckGrant returns an error of KindNotFound if there is no such grant.
func (s *Service) CheckGrant(ctx context.Context, caller policy.Caller, g identities.Grant) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if err := authorizeGrant(st, caller, grantRules(&g).Check, &g); err != nil {
		return err
	}
	if identities.GetGrant(st, &g) != nil {
		return nil
	}
	scope := string(g.ProjectID) + string(g.DomainID)
	if g.System {
		scope = "system"
	}
	return structs.Errorf(structs.KindNotFound, "Could not find role assignment with role: %s, user or group: %s%s, "+
		"project, domain, or system: %s.", g.RoleID, g.UserID, g.GroupID, scope)
}

// CreateGrant grants a role to a user or group on a project, on a domain or on the system.
func (s *Service) CreateGrant(ctx context.Context, caller policy.Caller, g identities.Grant) error {
	return s.writeGrant(ctx, caller, grantRules(&g).Create, &identities.GrantWriteRequest{Grant: g})
}

// RevokeGrant removes a grant.
func (s *Service) RevokeGrant(ctx context.Context, caller policy.Caller, g identities.Grant) error {
	return s.writeGrant(ctx, caller, grantRules(&g).Revoke, &identities.GrantWriteRequest{Grant: g, Remove: true})
}

func (s *Service) writeGrant(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	req *identities.GrantWriteRequest) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if err := authorizeGrant(st, caller, rule, &req.Grant); err != nil {
		return err
	}
	if err := authorizeGrantChange(st, caller, &req.Grant); err != nil {
		return err
	}
	if !req.Remove && identities.GetGrant(st, &req.Grant) != nil {
		return nil // a write could undo a removal that is being committed
	}
	_, err = identities.GrantWrite.Propose(ctx, s.core, req)
	return err
}
