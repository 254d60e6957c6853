package token

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// bind verifies a token's claims with the state and returns the token. Roles are looked up at each
// use and not stored in the token, so that a token never has more roles than its user.
func bind(r state.Reader, c claims, now structs.Time) (*policy.Token, error) {
	// revoking a token does not revoke the tokens that were made from it, as in Keystone
	if c.expires <= now || identities.Revoked(r, c.audit) {
		return nil, errInvalid
	}
	u, d := holderIn(r, c.user, c.validFrom())
	if u == nil || c.userIndex != 0 && c.userIndex != u.ModifyIndex || c.outdated(r) {
		return nil, errInvalid
	}
	t := &policy.Token{IssuedAt: c.issued, ExpiresAt: c.expires, AuditID: c.audit, ParentAuditID: c.parent,
		Methods: c.methods, Stamp: c.stamp, Confined: c.confined}
	t.UserID, t.UserName, t.UserDomain = u.ID, u.Name, u.DomainID
	var p *identities.Project
	if c.project != "" {
		if p = setProject(r, t, c, d); p == nil {
			return nil, errInvalid
		}
	}
	if c.domain != "" && !setDomain(r, t, c) {
		return nil, errInvalid
	}
	var roles []*identities.Role
	switch {
	case c.trust != "":
		var err error
		if roles, err = rolesOfTrust(r, t, c, now); err != nil {
			return nil, err
		}
	case c.appCred != "":
		var err error
		if roles, err = rolesOfAppCred(r, t, c, now); err != nil {
			return nil, err
		}
	case c.project != "":
		roles = identity.OnProject(r, u.ID, p)
	case c.domain != "":
		roles = identity.OnDomain(r, u.ID, c.domain)
	case c.system:
		t.System, roles = true, identity.OnSystem(r, u.ID)
	default:
		return t, nil
	}
	if len(roles) == 0 {
		return nil, errInvalid
	}
	for _, x := range roles {
		if c.confined && policy.ReachesBeyondProject(x.Name) {
			continue
		}
		t.Roles, t.RoleIDs = append(t.Roles, x.Name), append(t.RoleIDs, x.ID)
	}
	return t, nil
}

// holder returns the user of a token that was issued at a time, or nil if the token is no longer
// valid because the user was disabled or has a new password.
func holder(r state.Reader, id structs.UserID, issued structs.Time) *identities.User {
	u, _ := holderIn(r, id, issued)
	return u
}

// holderIn is holder and also returns the user's domain, which saves every request a lookup.
func holderIn(r state.Reader, id structs.UserID, issued structs.Time) (*identities.User, *identities.Domain) {
	u := identities.GetUser(r, id)
	if u == nil || !u.Enabled || issued < u.PasswordAt || issued < u.TokensFrom {
		return nil, nil
	}
	d := identities.GetDomain(r, u.DomainID)
	if d == nil || !d.Enabled || issued < d.TokensFrom {
		return nil, nil
	}
	return u, d
}

// setProject sets the token's project and returns it, or nil if the project is disabled or the
// token is too old for it. d is the user's domain, which usually is the project's too.
func setProject(r state.Reader, t *policy.Token, c claims, d *identities.Domain) *identities.Project {
	p := identities.GetProject(r, c.project)
	if p == nil || !p.Enabled || c.validFrom() < p.TokensFrom {
		return nil
	}
	if d.ID != p.DomainID {
		d = identities.GetDomain(r, p.DomainID)
	}
	if d == nil || !d.Enabled || c.validFrom() < d.TokensFrom {
		return nil
	}
	t.ProjectID, t.ProjectName, t.ProjectDomain = p.ID, p.Name, p.DomainID
	return p
}

// setDomain sets the token's domain. It returns false if the domain is disabled or the token is too
// old for it.
func setDomain(r state.Reader, t *policy.Token, c claims) bool {
	d := identities.GetDomain(r, c.domain)
	if d == nil || !d.Enabled || c.validFrom() < d.TokensFrom {
		return false
	}
	t.DomainID, t.DomainName = d.ID, d.Name
	return true
}

// rolesOfAppCred returns the roles of a token of an application credential: those of its roles that
// its user still has on its project.
func rolesOfAppCred(r state.Reader, t *policy.Token, c claims, now structs.Time) ([]*identities.Role, error) {
	a := identities.GetApplicationCredential(r, c.appCred)
	if a == nil || a.UserID != c.user || a.ProjectID != c.project || !a.ExpiresAt.IsZero() && a.ExpiresAt <= now {
		return nil, errInvalid
	}
	t.ApplicationCredID, t.ApplicationCredFree = a.ID, a.Unrestricted
	for _, id := range a.AccessRules {
		var rule policy.AccessRule // a rule that was deleted matches nothing
		if x := identities.GetAccessRule(r, id); x != nil {
			rule = policy.AccessRule{Service: x.Service, Method: x.Method, Path: x.Path}
		}
		t.AccessRules = append(t.AccessRules, rule)
	}
	return commonRoles(r, a.RoleIDs, identity.OnProject(r, c.user, identities.GetProject(r, c.project))), nil
}

// commonRoles returns those of the roles ids, and of the roles that they imply, that has contains.
func commonRoles(r state.Reader, ids []structs.RoleID, has []*identities.Role) []*identities.Role {
	return slices.DeleteFunc(identity.Expand(r, ids), func(x *identities.Role) bool {
		return !slices.ContainsFunc(has, func(h *identities.Role) bool { return h.ID == x.ID })
	})
}

// rolesOfTrust returns the roles of a token of a trust. If the trust impersonates, the token
// becomes the trustor's. The original trustor must still have all roles of the trust, and every
// trust in the chain of redelegations must still be valid.
func rolesOfTrust(r state.Reader, t *policy.Token, c claims, now structs.Time) ([]*identities.Role, error) {
	trust := identities.GetTrust(r, c.trust)
	if trust == nil || trust.TrusteeID != c.user || trust.ProjectID != c.project || c.project == "" {
		return nil, errInvalid
	}
	from := c.validFrom()
	trustor, original := holder(r, trust.TrustorID, from), holder(r, originalTrustor(r, trust, now), from)
	if trustor == nil || original == nil {
		return nil, errInvalid
	}
	t.TrustID = trust.ID
	if trust.Impersonation {
		t.UserID, t.UserName, t.UserDomain = trustor.ID, trustor.Name, trustor.DomainID
	}
	has := identity.OnProject(r, original.ID, identities.GetProject(r, c.project))
	roles := identity.Expand(r, trust.RoleIDs)
	for _, x := range roles {
		if !slices.ContainsFunc(has, func(h *identities.Role) bool { return h.ID == x.ID }) {
			return nil, errInvalid
		}
	}
	for _, id := range trust.RoleIDs {
		if !slices.ContainsFunc(roles, func(x *identities.Role) bool { return x.ID == id }) {
			return nil, errInvalid
		}
	}
	return roles, nil
}

// originalTrustor returns the user who delegated the first trust of a chain of redelegations. It
// returns "" if a trust of the chain was deleted, has expired or does not allow the next one, or if
// one of the trustees is disabled.
func originalTrustor(r state.Reader, trust *identities.Trust, now structs.Time) structs.UserID {
	for t := trust; ; {
		if !t.ExpiresAt.IsZero() && t.ExpiresAt <= now || identity.EnabledUser(r, t.TrusteeID) == nil {
			return ""
		}
		if t.RedelegatedID == "" {
			return t.TrustorID
		}
		from := identities.GetTrust(r, t.RedelegatedID)
		// each trust allows fewer redelegations than the one before it, so the loop ends
		if from == nil || !identities.HandsOn(from, t) {
			return ""
		}
		t = from
	}
}
