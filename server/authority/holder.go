package authority

import (
	"context"
	"errors"
	"iter"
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

// Keystone is an external Identity service, whose users are not in the state.
type Keystone interface {
	// HasAccess reports whether a user is enabled and has a role in a project. An error of KindForbidden
	// would be the same for every user.
	HasAccess(context.Context, structs.UserID, structs.ProjectID) (bool, error)
}

// hasAccess reports whether a user is enabled and has a role in a project.
func hasAccess(r state.Reader, user structs.UserID, id structs.ProjectID) bool {
	project := identities.GetProject(r, id)
	return project != nil && identity.EnabledUser(r, user) != nil && len(identity.OnProject(r, user, project)) > 0
}

// holderOf returns the user to whom a new certificate belongs.
func holderOf(ctx context.Context, r state.Reader, c policy.Caller, req Request) (structs.UserID, error) {
	named := req.User
	if named == "" {
		if trust := identities.GetTrust(r, c.TrustID); trust != nil { // the roles are the trustor's
			return trust.TrustorID, nil
		}
		if c.Claims != nil && c.Claims.TrustorID != "" {
			return c.Claims.TrustorID, nil
		}
		return c.UserID, nil
	}
	if err := c.Authorize(ruleIssueForUser, c.Own()); err != nil {
		return "", err
	}
	if req.Keystone != nil {
		has, err := req.Keystone.HasAccess(ctx, structs.UserID(named), c.ProjectID)
		if err == nil && !has {
			err = invalid("no enabled user with the id %.80q has a role in the project (want an id in Keystone)", named)
		}
		return structs.UserID(named), err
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
// With an external Keystone, KeepAsking replaces it.
func KeepRevoking(ctx context.Context, l duty.Lead) {
	duty.Loop{Pace: time.Second, Retry: time.Second, MaxRetry: time.Minute}.Run(ctx, func(round *duty.Round) error {
		r := round.Watch(l.Stale())
		var failed []error
		for c := range clientCertificates(ctx, r) {
			if !hasAccess(r, c.UserID, c.ProjectID) {
				failed = append(failed, revokeNow(ctx, l, c))
			}
		}
		return errors.Join(failed...)
	})
}

// askEvery is the time between two rounds of KeepAsking.
const askEvery = 5 * time.Minute

// KeepAsking revokes the client certificates of users who have lost their access in an external Keystone, until ctx
// ends. It revokes nothing for a user about whom Keystone gives no clear answer.
func KeepAsking(ctx context.Context, l duty.Lead, k Keystone) {
	type holder struct {
		user    structs.UserID
		project structs.ProjectID
	}
	duty.Loop{Every: askEvery, Retry: time.Minute, MaxRetry: askEvery}.Run(ctx, func(*duty.Round) (failed error) {
		now, _ := l.WallClock().Trusted() // nothing has expired at the zero time of a hold
		held := map[holder][]*authorities.Certificate{}
		for c := range clientCertificates(ctx, l.Stale()) {
			if c.NotAfter.Time().After(now) {
				h := holder{c.UserID, c.ProjectID}
				held[h] = append(held[h], c)
			}
		}
		for h, certificates := range held { // order-free
			has, err := k.HasAccess(ctx, h.user, h.project)
			if structs.IsKind(err, structs.KindForbidden) || ctx.Err() != nil {
				return err
			}
			if err == nil && !has {
				for _, c := range certificates {
					err = errors.Join(err, revokeNow(ctx, l, c))
				}
			}
			if err != nil && failed == nil {
				failed = err
				duty.Report(ctx, "", err) // the round is long if each question ends with its timeout
			}
		}
		return failed
	})
}

// clientCertificates yields the client certificates of all projects that are not revoked.
func clientCertificates(ctx context.Context, r state.Reader) iter.Seq[*authorities.Certificate] {
	return func(yield func(*authorities.Certificate) bool) {
		for c := range state.Until(ctx, state.From[authorities.Certificate](r, "issued_certificates", "")) {
			if c.Usage == authorities.Client && c.RevokedAt == 0 && !yield(c) {
				return
			}
		}
	}
}

// revokeNow reads the state again, because each revocation changes the CRL.
func revokeNow(ctx context.Context, l duty.Lead, c *authorities.Certificate) error {
	r := l.Stale()
	c = authorities.GetCertificate(r, c.ProjectID, c.ID)
	if c == nil || c.RevokedAt != 0 {
		return nil
	}
	if err := revoke(ctx, l, r, c); !structs.IsChanged(err) { // the next round repeats it
		return err
	}
	return nil
}
