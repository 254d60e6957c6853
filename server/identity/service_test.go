package identity_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/bootstrap"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// newService returns a service with an administrator, and the administrator and an ordinary user as
// callers.
func newService(t *testing.T) (s *identity.Service, core *coretest.Core, admin, member policy.Caller) {
	t.Helper()
	core = coretest.New()
	req, err := bootstrap.Request(bootstrap.Options{AdminPassword: "admin-Pw", DemoPassword: "demo-Pw",
		BcryptCost: bcrypt.MinCost, Now: structs.TimeOf(time.Now())})
	require.NoError(t, err)
	_, err = identities.IdentityUpsert.Propose(t.Context(), core, req)
	require.NoError(t, err)
	s = identity.New(core, identity.Options{Passwords: identity.NewPasswords(bcrypt.MinCost, 0, 0),
		Security: identity.Security{PasswordRegex: ".{6}", UniquePasswords: 2}})
	caller := func(u identities.User, roles ...string) policy.Caller {
		return (&policy.Token{UserID: u.ID, ProjectID: u.DefaultProjectID, Roles: roles}).Caller(nil)
	}
	return s, core, caller(req.Users[0], "admin"), caller(req.Users[1], "member")
}

func TestUsersAreChangedByAdministratorsOnly(t *testing.T) {
	t.Parallel()
	s, core, admin, member := newService(t)
	rename := identity.UserChange{Apply: func(u *identities.User) error { u.Name = "new"; return nil }}
	before := core.Stale().Index()
	_, err := s.CreateUser(t.Context(), member, "", rename)
	require.True(t, structs.IsKind(err, structs.KindForbidden), "CreateUser: %v", err)
	_, err = s.UpdateUser(t.Context(), member, admin.UserID, rename)
	require.True(t, structs.IsKind(err, structs.KindForbidden), "UpdateUser: %v", err)
	err = s.DeleteUser(t.Context(), member, "unknown")
	require.True(t, structs.IsKind(err, structs.KindForbidden), "the error reveals that a user does not exist: %v", err)
	require.Equal(t, before, core.Stale().Index(), "a refused caller changed the state")

	u, err := s.CreateUser(t.Context(), admin, "", rename)
	require.NoError(t, err)
	require.Equal(t, "new", identities.GetUser(core.Stale(), u.ID).Name)
	require.NoError(t, s.DeleteUser(t.Context(), admin, u.ID))
	require.Nil(t, identities.GetUser(core.Stale(), u.ID))
}

func TestChangePassword(t *testing.T) {
	t.Parallel()
	s, core, _, member := newService(t)
	change := func(current, password string) error {
		return s.ChangePassword(t.Context(), member.UserID, current, password)
	}
	hash := identities.GetUser(core.Stale(), member.UserID).PasswordHash
	require.ErrorIs(t, change("wrong", "another-Pw"), identity.ErrUnauthorized)
	require.ErrorContains(t, change("demo-Pw", "short"), "does not match the requirements")
	require.ErrorContains(t, change("demo-Pw", "demo-Pw"), "identical to a previous password")
	require.Equal(t, hash, identities.GetUser(core.Stale(), member.UserID).PasswordHash,
		"a refused password was stored")
	require.NoError(t, change("demo-Pw", "another-Pw"))
	require.ErrorIs(t, change("demo-Pw", "third-Pw"), identity.ErrUnauthorized, "the old password is still valid")
}

func TestDelegationIsLimitedToTheCallersRoles(t *testing.T) {
	t.Parallel()
	s, core, admin, member := newService(t)
	role := func(name string) identity.RoleRef { return identity.RoleRef{Name: name} }
	trust := &identity.NewTrust{TrustorID: member.UserID, TrusteeID: admin.UserID, ProjectID: member.ProjectID,
		Roles: []identity.RoleRef{role("member")}}
	created, err := s.CreateTrust(t.Context(), member, trust)
	require.NoError(t, err)
	require.NotNil(t, identities.GetTrust(core.Stale(), created.ID))

	before := core.Stale().Index()
	trust.Roles = []identity.RoleRef{role("member"), role("admin")}
	_, err = s.CreateTrust(t.Context(), member, trust)
	require.True(t, structs.IsKind(err, structs.KindNotFound), "the trustor does not have the role admin: %v", err)
	_, err = s.CreateTrust(t.Context(), admin, trust)
	require.True(t, structs.IsKind(err, structs.KindForbidden), "only the trustor may create a trust: %v", err)
	_, _, err = s.CreateApplicationCredential(t.Context(), member, member.UserID, &identity.NewApplicationCredential{
		Name: "backup", Roles: []identity.RoleRef{role("admin")}})
	require.ErrorContains(t, err, "unassigned role")
	require.Equal(t, before, core.Stale().Index(), "a refused caller changed the state")
}

func TestGrantsNeedAdministrator(t *testing.T) {
	t.Parallel()
	s, core, admin, member := newService(t)
	g := identities.Grant{UserID: member.UserID, ProjectID: admin.ProjectID,
		RoleID: identities.RoleByName(core.Stale(), "", "reader").ID}
	require.True(t, structs.IsKind(s.CreateGrant(t.Context(), member, g), structs.KindForbidden))
	require.True(t, structs.IsKind(s.CheckGrant(t.Context(), admin, g), structs.KindNotFound))
	require.NoError(t, s.CreateGrant(t.Context(), admin, g))
	require.NoError(t, s.CheckGrant(t.Context(), admin, g))
}
