package token

import (
	"context"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Copy reports how current this region's copy of the authoritative region's identities is. federation.Federation
// implements it.
type Copy interface {
	// CatchUp returns nil when this server has all acknowledged changes of the original.
	CatchUp(ctx context.Context) error
	// Outdated returns an error while the copy is too old to be trusted.
	Outdated() error
}

// catchUpWait is how long a token that would be refused waits for the authoritative region.
const catchUpWait = 1500 * time.Millisecond

// newer is Core.Newer that also asks the authoritative region. behind is the error of that request.
func (a *Authenticator) newer(st state.Reader) (_ state.Reader, behind error) {
	st, _ = a.core.Newer(context.Background(), st)
	if a.Copy == nil {
		return st, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), catchUpWait)
	defer cancel()
	behind = a.Copy.CatchUp(ctx)
	return a.core.Stale(), behind
}

// unlessOutdated refuses all users but the administrators of the system while the copy is outdated.
func (a *Authenticator) unlessOutdated(t *policy.Token) (*policy.Token, error) {
	if a.Copy == nil {
		return t, nil
	}
	isAdmin := func(r *identities.Role) bool { return r.Name == "admin" }
	err := a.Copy.Outdated()
	if err != nil && !slices.ContainsFunc(identity.OnSystem(a.core.Stale(), t.UserID), isAdmin) {
		return nil, err
	}
	return t, nil
}
