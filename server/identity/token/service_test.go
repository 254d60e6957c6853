package token

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

func (w *world) service() *Service {
	return NewService(w.auth, identity.New(w.core, identity.Options{Now: func() time.Time { return w.clock }}))
}

func TestLogin(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	s := w.service()
	login := func(password string, scope ScopeRequest) (*Issued, error) {
		return s.Login(t.Context(), &LoginRequest{Scope: scope, Password: &Password{User: Ref{ID: string(w.demo.ID)},
			Password: password}})
	}
	issued, err := login(demoPassword, ScopeRequest{})
	require.NoError(t, err)
	require.Equal(t, w.demo.DefaultProjectID, issued.Token.ProjectID)
	verified, err := w.auth.Verify(issued.Text)
	require.NoError(t, err)
	require.Equal(t, w.demo.ID, verified.UserID)

	_, err = login("wrong", ScopeRequest{})
	require.ErrorIs(t, err, identity.ErrUnauthorized)
	_, err = login(demoPassword, ScopeRequest{Explicit: true, System: true})
	require.ErrorIs(t, err, identity.ErrUnauthorized, "the user has no role on the system")
	_, err = s.Login(t.Context(), &LoginRequest{})
	require.ErrorIs(t, err, identity.ErrUnauthorized, "a login without any method must fail")
}

func TestLoginReturnsReceiptIfMethodsAreMissing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	u := w.demo
	u.Options = &identities.UserOptions{MultiFactorRules: [][]string{{"password", "totp"}}}
	w.upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
	_, err := w.service().Login(t.Context(), &LoginRequest{Password: &Password{User: Ref{ID: string(u.ID)},
		Password: demoPassword}})
	var partial *PartialLoginError
	require.ErrorAs(t, err, &partial)
	require.ErrorIs(t, err, identity.ErrUnauthorized, "callers that ignore receipts must see a failed login")
	require.Equal(t, [][]string{{"password", "totp"}}, partial.Required)
	require.NotEmpty(t, partial.Receipt)
}

func TestIssueForNeedsRole(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	s, st := w.service(), w.core.Stale()
	issued, err := s.IssueFor(t.Context(), st, Bearer{User: w.demo.ID, Project: w.demo.DefaultProjectID,
		Methods: []string{"ec2credential"}})
	require.NoError(t, err)
	require.Equal(t, []string{"member", "reader"}, issued.Token.Roles)
	_, err = s.IssueFor(t.Context(), st, Bearer{User: w.demo.ID, Project: w.admin.DefaultProjectID})
	require.ErrorIs(t, err, identity.ErrUnauthorized)
}
