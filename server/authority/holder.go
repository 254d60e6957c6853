package authority

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// hasAccess reports whether a user is enabled and has a role in a project.
func hasAccess(r state.Reader, user structs.UserID, id structs.ProjectID) bool {
	project := identities.GetProject(r, id)
	return project != nil && identity.EnabledUser(r, user) != nil && len(identity.OnProject(r, user, project)) > 0
}

// holderOf returns the user to whom a new certificate belongs. named is Request.User.
func holderOf(r state.Reader, c policy.Caller, named string) (structs.UserID, error) {
	if named == "" {
		if trust := identities.GetTrust(r, c.TrustID); trust != nil { // the roles are the trustor's
			return trust.TrustorID, nil
		}
		return c.UserID, nil
	}
	if err := c.Authorize(ruleIssueForUser, c.Own()); err != nil {
		return "", err
	}
	if hasAccess(r, structs.UserID(named), c.ProjectID) {
		return structs.UserID(named), nil
	}
	var found []structs.UserID
	for u := range identities.Users(r) {
		if strings.EqualFold(u.Name, named) && hasAccess(r, u.ID, c.ProjectID) {
			found = append(found, u.ID)
		}
	}
	switch len(found) {
	case 0:
		return "", invalid("no enabled user %.80q has a role in the project (want one that has)", named)
	case 1:
		return found[0], nil
	}
	return "", invalid("%d users of the project have the name %q (want the id of one)", len(found), named)
}

// KeepRevoking revokes the client certificates of users who have lost their access to the project, until ctx ends.
// It compares with the state, because access also ends with a group, a role or a domain, and in another region.
// It must not run with an external Keystone, whose users are not in the state.
func KeepRevoking(ctx context.Context, l duty.Lead) {
	duty.Loop{Pace: time.Second, Retry: time.Second, MaxRetry: time.Minute}.Run(ctx, func(round *duty.Round) error {
		r := round.Watch(l.Stale())
		var failed []error
		for c := range state.Until(ctx, state.From[authorities.Certificate](r, "issued_certificates", "")) {
			if c.Usage == authorities.Client && c.RevokedAt == 0 && !hasAccess(r, c.UserID, c.ProjectID) {
				failed = append(failed, revokeNow(ctx, l, c))
			}
		}
		return errors.Join(failed...)
	})
}

// revokeNow reads the state again, because each revocation changes the CRL.
func revokeNow(ctx context.Context, l duty.Lead, c *authorities.Certificate) error {
	r := l.Stale()
	c = authorities.GetCertificate(r, c.ProjectID, c.ID)
	if c == nil || c.RevokedAt != 0 {
		return nil
	}
	if err := revoke(ctx, l, r, c); !structs.IsChanged(err) { // the other change begins the next round
		return err
	}
	return nil
}
