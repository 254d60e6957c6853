package token

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func (w *world) grant(g identities.Grant) {
	w.t.Helper()
	_, err := identities.GrantWrite.Propose(context.Background(), w.core, &identities.GrantWriteRequest{Grant: g})
	require.NoError(w.t, err)
}

func (w *world) role(name string) structs.RoleID {
	w.t.Helper()
	x := identities.RoleByName(w.core.Stale(), "", name)
	require.NotNil(w.t, x)
	return x.ID
}

// The longest tokens that there are: an id of another form than Keystone's is longer, and comes
// from nowhere but another Keystone.
func TestTokenLength(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	hex := strings.Repeat("0f", 16)
	far := structs.TimeOf(time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC))
	for name, c := range map[string]claims{
		"project": {user: structs.UserID(hex), project: structs.ProjectID(hex), methods: methodNames,
			issued: far, expires: far, audit: newAuditID(), parent: newAuditID()},
		"application credential": {user: structs.UserID(hex), project: structs.ProjectID(hex), appCred: hex,
			methods: methodNames, issued: far, expires: far, audit: newAuditID(), parent: newAuditID()},
		"trust": {user: structs.UserID(hex), project: structs.ProjectID(hex), trust: hex,
			methods: methodNames, issued: far, expires: far, audit: newAuditID(), parent: newAuditID()},
		"domain": {user: structs.UserID(hex), domain: structs.DomainID(hex), methods: methodNames,
			issued: far, expires: far, audit: newAuditID(), parent: newAuditID()},
	} {
		c.stamp, c.userIndex = 1<<31, 1<<31
		text, err := w.auth.sign(w.core.Stale(), c)
		require.NoError(t, err)
		assert.LessOrEqual(t, len(text), 255, name)
	}
}

// What a group has its members have, from the next request on, and no longer than they are in it.
func TestGroupsInTokens(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	ctx := context.Background()
	_, err := identities.GroupWrite.Propose(ctx, w.core, &identities.GroupWriteRequest{
		Group: identities.Group{ID: "g", DomainID: "default", Name: "g"}})
	require.NoError(t, err)
	w.grant(identities.Grant{GroupID: "g", ProjectID: w.demo.DefaultProjectID, RoleID: w.role("admin")})
	tok := w.issue(w.demo)
	roles := func() []string {
		v, err := w.auth.Verify(tok)
		require.NoError(t, err)
		return v.Roles
	}
	assert.Equal(t, []string{"member", "reader"}, roles())
	in := identities.Membership{UserID: w.demo.ID, GroupID: "g"}
	_, err = identities.MembershipWrite.Propose(ctx, w.core, &identities.MembershipWriteRequest{Membership: in})
	require.NoError(t, err)
	assert.Equal(t, []string{"admin", "manager", "member", "reader"}, roles())
	_, err = identities.MembershipWrite.Propose(ctx, w.core, &identities.MembershipWriteRequest{
		Membership: in, Remove: true})
	require.NoError(t, err)
	assert.Equal(t, []string{"member", "reader"}, roles())
}

// A user, project or domain that was disabled and is enabled again has no tokens from before.
func TestTokensFrom(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(w *world){
		"user": func(w *world) {
			u := w.demo
			u.TokensFrom = w.now() + 1
			w.upsert(&identities.IdentityUpsertRequest{Users: []identities.User{u}})
		},
		"project": func(w *world) {
			p := *identities.GetProject(w.core.Stale(), w.demo.DefaultProjectID)
			p.TokensFrom = w.now() + 1
			w.upsert(&identities.IdentityUpsertRequest{Projects: []identities.Project{p}})
		},
		"domain": func(w *world) {
			d := *identities.GetDomain(w.core.Stale(), "default")
			d.TokensFrom = w.now() + 1
			w.upsert(&identities.IdentityUpsertRequest{Domains: []identities.Domain{d}})
		},
	} {
		w := newWorld(t)
		before := w.issue(w.demo)
		change(w)
		_, err := w.auth.Verify(before)
		require.ErrorIs(t, err, errInvalid, name)
		w.clock = w.clock.Add(time.Second)
		_, err = w.auth.Verify(w.issue(w.demo))
		require.NoError(t, err, name)
	}
}
