package token

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// A server whose clock was ahead has set the password, and has disabled the user, project and domain.
func TestTimesFromTheFutureLockNobodyOut(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	st, future := w.core.Stale(), w.now().Add(28*time.Hour)
	u, p := *identities.GetUser(st, w.demo.ID), *identities.GetProject(st, w.demo.DefaultProjectID)
	d := *identities.GetDomain(st, u.DomainID)
	u.PasswordAt, u.TokensFrom, p.TokensFrom, d.TokensFrom = future, future, future, future
	w.upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}, Projects: []identities.Project{p},
		Domains: []identities.Domain{d}})
	s := &Service{auth: w.auth, users: identity.New(w.core, identity.Options{TokenTTL: time.Hour})}
	issued, err := s.IssueFor(t.Context(), w.core.Stale(), Bearer{User: u.ID, Project: p.ID,
		Methods: []string{"password"}})
	require.NoError(t, err)
	v, err := w.auth.verify(issued.Text)
	require.NoError(t, err)
	_, err = w.auth.Recheck(v.token)
	require.NoError(t, err)

	u.PasswordAt = w.now().Add(-time.Hour) // by a server whose clock is behind
	w.upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
	_, err = w.auth.verify(issued.Text)
	require.Error(t, err)
	_, err = w.auth.Recheck(v.token)
	require.Error(t, err)
}
