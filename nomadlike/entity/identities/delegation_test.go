package identities_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// people creates two users, a project and two roles.
func people(t require.TestingT, w *fsmtest.Machine) {
	require.NoError(t, fsmtest.Propose(w, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Domains: []identities.Domain{{ID: "d", Name: "d", Enabled: true}},
		Users: []identities.User{{ID: "u0", DomainID: "d", Name: "u0"}, {ID: "u1", DomainID: "d", Name: "u1"},
			{ID: "u2", DomainID: "d", Name: "u2"}},
		Projects: []identities.Project{{ID: "p0", DomainID: "d", Name: "p0"}, {ID: "p1", DomainID: "d", Name: "p1"}},
		Roles:    []identities.Role{{ID: "r0", Name: "r0"}, {ID: "r1", Name: "r1"}}}))
}

// Each case is a command that is refused, or that prepares the next ones.
func TestDelegationRules(t *testing.T) {
	t.Parallel()
	w := fsmtest.New()
	people(t, w)
	credential := func(c identities.Credential, index uint64) error {
		return fsmtest.Propose(w, identities.CredentialWrite, &identities.CredentialWriteRequest{
			Credential: c, Index: index})
	}
	app := func(c identities.ApplicationCredential, rules ...identities.AccessRule) error {
		return fsmtest.Propose(w, identities.ApplicationCredentialCreate,
			&identities.ApplicationCredentialCreateRequest{Credential: c, Rules: rules})
	}
	trust := func(v identities.Trust) error {
		return fsmtest.Propose(w, identities.TrustCreate, &identities.TrustCreateRequest{Trust: v})
	}
	use := func(id string, at structs.Time) error {
		return fsmtest.Propose(w, identities.TrustUse, &identities.TrustUseRequest{ID: id, At: at})
	}
	uses := 2
	roles := []structs.RoleID{"r0", "r1"}
	for i, c := range []struct {
		what string
		err  error
		want structs.Kind
	}{
		{"a credential", credential(identities.Credential{ID: "c", UserID: "u0", Type: "totp"}, 0), done},
		{"again", credential(identities.Credential{ID: "c", UserID: "u0"}, 0), structs.KindConflict},
		{"of nobody", credential(identities.Credential{ID: "e", UserID: "z"}, 0), structs.KindNotFound},
		{"on nothing", credential(identities.Credential{ID: "e", UserID: "u0", ProjectID: "z"}, 0),
			structs.KindNotFound},
		{"from an old version", credential(identities.Credential{ID: "c", UserID: "u0"}, 1), structs.KindConflict},
		{"a passcode", fsmtest.Propose(w, identities.TOTPUse, &identities.TOTPUseRequest{ID: "c", Step: 7}), done},
		{"the same", fsmtest.Propose(w, identities.TOTPUse, &identities.TOTPUseRequest{ID: "c", Step: 7}),
			structs.KindUnauthorized},
		{"an older one", fsmtest.Propose(w, identities.TOTPUse, &identities.TOTPUseRequest{ID: "c", Step: 6}),
			structs.KindUnauthorized},
		{"the next", fsmtest.Propose(w, identities.TOTPUse, &identities.TOTPUseRequest{ID: "c", Step: 8}), done},
		{"of no credential", fsmtest.Propose(w, identities.TOTPUse, &identities.TOTPUseRequest{ID: "z", Step: 8}),
			structs.KindUnauthorized},
		{"an application credential", app(identities.ApplicationCredential{
			ID: "a", UserID: "u0", ProjectID: "p0", Name: "a", RoleIDs: roles, AccessRules: []string{"x"}},
			identities.AccessRule{ID: "x", Service: "compute", Method: "GET", Path: "/"}), done},
		{"its name", app(identities.ApplicationCredential{ID: "b", UserID: "u0", ProjectID: "p0", Name: "a",
			RoleIDs: roles}), structs.KindConflict},
		{"its id", app(identities.ApplicationCredential{ID: "a", UserID: "u1", ProjectID: "p0", Name: "a",
			RoleIDs: roles}), structs.KindConflict},
		{"without roles", app(identities.ApplicationCredential{ID: "b", UserID: "u0", ProjectID: "p0", Name: "b"}),
			structs.KindInvalid},
		{"with a role that is not", app(identities.ApplicationCredential{
			ID: "b", UserID: "u0", ProjectID: "p0", Name: "b", RoleIDs: []structs.RoleID{"z"}}), structs.KindNotFound},
		{"with the same rule", app(identities.ApplicationCredential{ID: "b", UserID: "u0", ProjectID: "p0", Name: "b",
			RoleIDs: roles, AccessRules: []string{"y", "x"}}, identities.AccessRule{
			ID: "y", Service: "compute", Method: "GET", Path: "/"}), done},
		{"with another's rule", app(identities.ApplicationCredential{ID: "e", UserID: "u1", ProjectID: "p0", Name: "e",
			RoleIDs: roles, AccessRules: []string{"x"}}), structs.KindNotFound},
		{"a rule in use", fsmtest.Propose(w, identities.AccessRuleDelete, &identities.AccessRuleDeleteRequest{ID: "x"}),
			structs.KindForbidden},
		{"no rule", fsmtest.Propose(w, identities.AccessRuleDelete, &identities.AccessRuleDeleteRequest{ID: "y"}),
			structs.KindNotFound},
		{"a goes", fsmtest.Propose(w, identities.ApplicationCredentialDelete,
			&identities.ApplicationCredentialDeleteRequest{ID: "a"}), done},
		{"and again", fsmtest.Propose(w, identities.ApplicationCredentialDelete,
			&identities.ApplicationCredentialDeleteRequest{ID: "a"}), structs.KindNotFound},
		{"b has it yet", fsmtest.Propose(w, identities.AccessRuleDelete, &identities.AccessRuleDeleteRequest{ID: "x"}),
			structs.KindForbidden},
		{"b goes", fsmtest.Propose(w, identities.ApplicationCredentialDelete,
			&identities.ApplicationCredentialDeleteRequest{ID: "b"}), done},
		{"the rule goes", fsmtest.Propose(w, identities.AccessRuleDelete, &identities.AccessRuleDeleteRequest{ID: "x"}),
			done},
		{"a trust", trust(identities.Trust{ID: "t", TrustorID: "u0", TrusteeID: "u1", ProjectID: "p0", RoleIDs: roles,
			RemainingUses: &uses, ExpiresAt: 100}), done},
		{"its id", trust(identities.Trust{ID: "t", TrustorID: "u0", TrusteeID: "u1"}), structs.KindConflict},
		{"to nobody", trust(identities.Trust{ID: "v", TrustorID: "u0", TrusteeID: "z"}), structs.KindNotFound},
		{"one", use("t", 1), done},
		{"too late", use("t", 100), structs.KindNotFound},
		{"two", use("t", 1), done},
		{"none is left", use("t", 1), structs.KindForbidden},
		{"of none", use("z", 1), structs.KindNotFound},
		{"handed on that is not to be", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2",
			ProjectID: "p0", RoleIDs: roles, RedelegatedID: "t"}), structs.KindForbidden},
		{"one to be handed on", trust(identities.Trust{ID: "h", TrustorID: "u0", TrusteeID: "u1", ProjectID: "p0",
			RoleIDs: roles[:1], Redelegations: 2, ExpiresAt: 100}), done},
		{"with more roles", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles, RedelegatedID: "h", ExpiresAt: 100}), structs.KindForbidden},
		{"for ever", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "h"}), structs.KindForbidden},
		{"for longer", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "h", ExpiresAt: 101}), structs.KindForbidden},
		{"as often", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "h", ExpiresAt: 100, Redelegations: 2}), structs.KindForbidden},
		{"by another", trust(identities.Trust{ID: "v", TrustorID: "u2", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "h", ExpiresAt: 100}), structs.KindForbidden},
		{"elsewhere", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p1",
			RoleIDs: roles[:1], RedelegatedID: "h", ExpiresAt: 100}), structs.KindForbidden},
		{"impersonating", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "h", ExpiresAt: 100, Impersonation: true}), structs.KindForbidden},
		{"for some uses", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "h", ExpiresAt: 100, RemainingUses: &uses}), structs.KindForbidden},
		{"rightly", trust(identities.Trust{ID: "v", TrustorID: "u1", TrusteeID: "u2", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "h", ExpiresAt: 100, Redelegations: 1}), done},
		{"and on", trust(identities.Trust{ID: "x", TrustorID: "u2", TrusteeID: "u0", ProjectID: "p0",
			RoleIDs: roles[:1], RedelegatedID: "v", ExpiresAt: 99}), done},
		{"h goes", fsmtest.Propose(w, identities.TrustDelete, &identities.TrustDeleteRequest{ID: "h"}), done},
		{"and x with it", fsmtest.Propose(w, identities.TrustDelete, &identities.TrustDeleteRequest{ID: "x"}),
			structs.KindNotFound},
		{"c goes", fsmtest.Propose(w, identities.CredentialDelete, &identities.CredentialDeleteRequest{ID: "c"}), done},
		{"and again", fsmtest.Propose(w, identities.CredentialDelete, &identities.CredentialDeleteRequest{ID: "c"}),
			structs.KindNotFound},
	} {
		require.Equal(t, c.want, kindOf(c.err), "%d %s: %v", i, c.what, c.err)
	}
}

// Random commands create and remove delegations while users, projects and roles disappear. Refused
// commands change nothing, no reference points to a missing entity, no redelegated trust gives more
// rights than its origin, and a replay of the log results in the same state.
func TestDelegationLives(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		w := fsmtest.New()
		people(rt, w)
		n := func(what string, most int) int { return rapid.IntRange(0, most).Draw(rt, what) }
		user := func() structs.UserID { return structs.UserID(fmt.Sprint("u", n("u", 2))) }
		project := func() structs.ProjectID { return structs.ProjectID(fmt.Sprint("p", n("p", 1))) }
		some := func() []structs.RoleID { return [][]structs.RoleID{{"r0"}, {"r1"}, {"r0", "r1"}}[n("roles", 2)] }
		id := func() string { return fmt.Sprint("i", n("id", 5)) }
		steps := []func() error{
			func() error {
				c := identities.Credential{ID: id(), UserID: user(), Type: "ec2"}
				if n("on", 1) > 0 {
					c.ProjectID = project()
				}
				var at uint64
				if old := identities.GetCredential(w.Store.Snapshot(), c.ID); old != nil && n("change", 2) > 0 {
					at = old.ModifyIndex
				}
				return fsmtest.Propose(w, identities.CredentialWrite, &identities.CredentialWriteRequest{
					Credential: c, Index: at})
			},
			func() error {
				return fsmtest.Propose(w, identities.CredentialDelete, &identities.CredentialDeleteRequest{ID: id()})
			},
			func() error {
				return fsmtest.Propose(w, identities.TOTPUse, &identities.TOTPUseRequest{
					ID: id(), Step: int64(n("step", 3))})
			},
			func() error {
				c := identities.ApplicationCredential{ID: id(), UserID: user(), ProjectID: project(),
					Name: fmt.Sprint(n("name", 2)), RoleIDs: some(), AccessRules: []string{
						id(), "new" + id()}[:n("rules", 2)]}
				rules := []identities.AccessRule{
					{ID: "new" + id(), Service: "s", Method: "GET", Path: fmt.Sprint("/", n("path", 1))}}
				if identities.GetAccessRule(w.Store.Snapshot(), rules[0].ID) != nil {
					rules = nil // the service gives every new rule a random id
				}
				for _, x := range c.AccessRules {
					if identities.GetAccessRule(w.Store.Snapshot(), x) == nil {
						rules = append(rules, identities.AccessRule{ID: x, Service: "s", Method: "GET", Path: "/" + x})
					}
				}
				return fsmtest.Propose(w, identities.ApplicationCredentialCreate,
					&identities.ApplicationCredentialCreateRequest{Credential: c, Rules: rules})
			},
			func() error {
				return fsmtest.Propose(w, identities.ApplicationCredentialDelete,
					&identities.ApplicationCredentialDeleteRequest{ID: id()})
			},
			func() error {
				return fsmtest.Propose(w, identities.AccessRuleDelete, &identities.AccessRuleDeleteRequest{
					ID: "new" + id()})
			},
			func() error {
				v := identities.Trust{ID: id(), TrustorID: user(), TrusteeID: user(), ProjectID: project(),
					RoleIDs: some(), Impersonation: n("imp", 1) > 0, Redelegations: n("redelegations", 3),
					ExpiresAt: structs.Time(n("exp", 3))}
				if from := identities.GetTrust(w.Store.Snapshot(), id()); from != nil && n("of", 2) > 0 {
					v.RedelegatedID, v.ProjectID, v.RoleIDs, v.TrustorID, v.ExpiresAt = from.ID, from.ProjectID,
						from.RoleIDs, from.TrusteeID, from.ExpiresAt
				} else if n("limit", 2) == 0 {
					uses := n("uses", 2)
					v.RemainingUses = &uses
				}
				return fsmtest.Propose(w, identities.TrustCreate, &identities.TrustCreateRequest{Trust: v})
			},
			func() error {
				return fsmtest.Propose(w, identities.TrustDelete, &identities.TrustDeleteRequest{ID: id()})
			},
			func() error {
				return fsmtest.Propose(w, identities.TrustUse, &identities.TrustUseRequest{
					ID: id(), At: structs.Time(n("at", 3))})
			},
			func() error {
				if n("rarely", 3) > 0 {
					return nil
				}
				switch n("what", 2) {
				case 0:
					return fsmtest.Propose(w, identities.UserDelete, &identities.UserDeleteRequest{ID: user()})
				case 1:
					return fsmtest.Propose(w, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: project()})
				}
				return fsmtest.Propose(w, identities.RoleDelete, &identities.RoleDeleteRequest{ID: some()[0]})
			},
		}
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			before := delegationBytes(rt, w.Store.Snapshot())
			if err := rapid.SampledFrom(steps).Draw(rt, "step")(); err != nil {
				require.Equal(rt, before, delegationBytes(rt, w.Store.Snapshot()), "%v", err)
			}
			checkDelegations(rt, w.Store.Snapshot())
		}
		again := state.NewStore()
		for i, entry := range w.Log {
			tx := again.Begin(uint64(i + 1))
			fsm.Apply(tx, uint64(i+1), entry)
			tx.Commit()
		}
		var whole, replayed bytes.Buffer
		require.NoError(rt, w.Store.Snapshot().Persist(&whole))
		require.NoError(rt, again.Snapshot().Persist(&replayed))
		require.Equal(rt, whole.Bytes(), replayed.Bytes())
	})
}

func delegationBytes(t require.TestingT, r state.Reader) []byte {
	var b bytes.Buffer
	keep := func(v any) {
		text, err := structs.Encode(v)
		require.NoError(t, err)
		b.Write(text)
	}
	for v := range identities.Credentials(r) {
		keep(v)
	}
	for v := range identities.ApplicationCredentials(r) {
		keep(v)
	}
	for v := range identities.AccessRules(r) {
		keep(v)
	}
	for v := range identities.Trusts(r) {
		keep(v)
	}
	return b.Bytes()
}

func checkDelegations(t require.TestingT, r state.Reader) {
	for c := range identities.Credentials(r) {
		require.NotNil(t, identities.GetUser(r, c.UserID))
		require.True(t, c.ProjectID == "" || identities.GetProject(r, c.ProjectID) != nil)
	}
	names := map[string]bool{}
	for c := range identities.ApplicationCredentials(r) {
		key := string(c.UserID) + "/" + c.Name
		require.False(t, names[key], "duplicate name %s", key)
		names[key] = true
		require.NotNil(t, identities.GetUser(r, c.UserID))
		require.NotNil(t, identities.GetProject(r, c.ProjectID))
		require.NotEmpty(t, c.RoleIDs)
		for _, id := range c.RoleIDs {
			require.NotNil(t, identities.GetRole(r, id))
		}
		for _, id := range c.AccessRules {
			require.NotNil(t, identities.GetAccessRule(r, id), "%s of %s", id, c.ID)
			require.Equal(t, c.UserID, identities.GetAccessRule(r, id).UserID)
		}
	}
	for x := range identities.AccessRules(r) {
		require.NotNil(t, identities.GetUser(r, x.UserID))
	}
	for v := range identities.Trusts(r) {
		require.NotNil(t, identities.GetUser(r, v.TrustorID))
		require.NotNil(t, identities.GetUser(r, v.TrusteeID))
		require.NotNil(t, identities.GetProject(r, v.ProjectID))
		require.NotEmpty(t, v.RoleIDs)
		for _, id := range v.RoleIDs {
			require.NotNil(t, identities.GetRole(r, id))
		}
		require.True(t, v.RemainingUses == nil || *v.RemainingUses >= 0)
		if v.RedelegatedID != "" {
			require.NotNil(t, identities.GetTrust(r, v.RedelegatedID))
			require.True(t, identities.HandsOn(identities.GetTrust(r, v.RedelegatedID), v))
		}
	}
}
