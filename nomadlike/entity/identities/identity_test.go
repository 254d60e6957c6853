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

func kindOf(err error) structs.Kind {
	if err == nil {
		return 255
	}
	return structs.KindOf(err)
}

const done structs.Kind = 255

// Each case is a command that is refused, or that prepares the next ones.
func TestIdentityRules(t *testing.T) {
	t.Parallel()
	w := fsmtest.New()
	for i, c := range []struct {
		what string
		err  error
		want structs.Kind
	}{
		{"a domain", fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
			Domain: identities.Domain{ID: "d", Name: "One", Enabled: true}}), done},
		{"again", fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
			Domain: identities.Domain{ID: "d", Name: "One"}}), structs.KindConflict},
		{"its name in other letters", fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
			Domain: identities.Domain{ID: "e", Name: "oNE"}}), structs.KindConflict},
		{"another", fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
			Domain: identities.Domain{ID: "e", Name: "Two", Enabled: true}}), done},
		{"a project", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "p", DomainID: "d", Name: "P", Enabled: true}}), done},
		{"a project with a domain's id", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "d", DomainID: "d", Name: "Q"}}), structs.KindConflict},
		{"a domain with a project's id", fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
			Domain: identities.Domain{ID: "p", Name: "Three"}}), structs.KindConflict},
		{"its name in the domain", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "q", DomainID: "d", Name: "p"}}), structs.KindConflict},
		{"its name in another", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "q", DomainID: "e", Name: "p", Enabled: true}}), done},
		{"below what is in another domain", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "r", DomainID: "d", ParentID: "q", Name: "r"}}), structs.KindInvalid},
		{"below what is not", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "r", DomainID: "d", ParentID: "z", Name: "r"}}), structs.KindNotFound},
		{"below p", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "r", DomainID: "d", ParentID: "p", Name: "r", Enabled: true}, MaxDepth: 2}),
			done},
		{"too deep", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "s", DomainID: "d", ParentID: "r", Name: "s"}, MaxDepth: 2}),
			structs.KindForbidden},
		{"p is above what is enabled", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "p", DomainID: "d", Name: "P"},
			Index:   identities.GetProject(w.Store.Snapshot(), "p").ModifyIndex}), structs.KindForbidden},
		{"from an old version", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "r", DomainID: "d", ParentID: "p", Name: "r"}, Index: 1}),
			structs.KindConflict},
		{"to another parent", fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
			Project: identities.Project{ID: "r", DomainID: "d", Name: "r"},
			Index:   identities.GetProject(w.Store.Snapshot(), "r").ModifyIndex}), structs.KindForbidden},
		{"p has r below it", fsmtest.Propose(w, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "p"}),
			structs.KindForbidden},
		{"a user of no domain", fsmtest.Propose(w, identities.UserWrite, &identities.UserWriteRequest{
			User: identities.User{ID: "u", DomainID: "z", Name: "u"}}), structs.KindNotFound},
		{"a user", fsmtest.Propose(w, identities.UserWrite, &identities.UserWriteRequest{
			User: identities.User{ID: "u", DomainID: "d", Name: "u", DefaultProjectID: "r"}}), done},
		{"a group", fsmtest.Propose(w, identities.GroupWrite, &identities.GroupWriteRequest{
			Group: identities.Group{ID: "g", DomainID: "d", Name: "g"}}), done},
		{"u into g", fsmtest.Propose(w, identities.MembershipWrite, &identities.MembershipWriteRequest{
			Membership: identities.Membership{UserID: "u", GroupID: "g"}}), done},
		{"and again", fsmtest.Propose(w, identities.MembershipWrite, &identities.MembershipWriteRequest{
			Membership: identities.Membership{UserID: "u", GroupID: "g"}}), done},
		{"a role", fsmtest.Propose(w, identities.RoleWrite, &identities.RoleWriteRequest{
			Role: identities.Role{ID: "member", Name: "member"}}), done},
		{"admin", fsmtest.Propose(w, identities.RoleWrite, &identities.RoleWriteRequest{
			Role: identities.Role{ID: "admin", Name: "admin"}}), done},
		{"e's role", fsmtest.Propose(w, identities.RoleWrite, &identities.RoleWriteRequest{
			Role: identities.Role{ID: "own", Name: "member", DomainID: "e"}}), done},
		{"admin is implied by nothing", fsmtest.Propose(w, identities.ImpliedRoleWrite,
			&identities.ImpliedRoleWriteRequest{
				ImpliedRole: identities.ImpliedRole{PriorID: "member", ImpliedID: "admin"}}), structs.KindForbidden},
		{"nor is a domain's", fsmtest.Propose(w, identities.ImpliedRoleWrite, &identities.ImpliedRoleWriteRequest{
			ImpliedRole: identities.ImpliedRole{PriorID: "member", ImpliedID: "own"}}), structs.KindForbidden},
		{"own implies member", fsmtest.Propose(w, identities.ImpliedRoleWrite, &identities.ImpliedRoleWriteRequest{
			ImpliedRole: identities.ImpliedRole{PriorID: "own", ImpliedID: "member"}}), done},
		{"nothing implies itself", fsmtest.Propose(w, identities.ImpliedRoleWrite, &identities.ImpliedRoleWriteRequest{
			ImpliedRole: identities.ImpliedRole{PriorID: "member", ImpliedID: "member"}}), structs.KindInvalid},
		{"a grant", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{UserID: "u", ProjectID: "r", RoleID: "member"}}), done},
		{"of both", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{UserID: "u", GroupID: "g", ProjectID: "r", RoleID: "member"}}),
			structs.KindInvalid},
		{"on nothing", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{UserID: "u", RoleID: "member"}}), structs.KindInvalid},
		{"e's role in d", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{UserID: "u", ProjectID: "r", RoleID: "own"}}), structs.KindForbidden},
		{"e's role on the system", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{UserID: "u", System: true, RoleID: "own"}}), structs.KindForbidden},
		{"on the system, to be inherited", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{UserID: "u", System: true, Inherited: true, RoleID: "member"}}),
			structs.KindInvalid},
		{"on the system", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{GroupID: "g", System: true, RoleID: "member"}}), done},
		{"take away what is not", fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
			Grant: identities.Grant{UserID: "u", ProjectID: "r", RoleID: "admin"}, Remove: true}),
			structs.KindNotFound},
		{"r goes", fsmtest.Propose(w, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "r"}), done},
		{"d is enabled", fsmtest.Propose(w, identities.DomainDelete, &identities.DomainDeleteRequest{ID: "d"}),
			structs.KindForbidden},
	} {
		require.Equal(t, c.want, kindOf(c.err), "%d %s: %v", i, c.what, c.err)
	}
	r := w.Store.Snapshot()
	require.Empty(t, identities.GetUser(r, "u").DefaultProjectID, "a removed project must not be a default project")
	require.NoError(t, fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
		Domain: identities.Domain{ID: "d", Name: "One"}, Index: identities.GetDomain(r, "d").ModifyIndex}))
	require.NoError(t, fsmtest.Propose(w, identities.DomainDelete, &identities.DomainDeleteRequest{ID: "d"}))
	r = w.Store.Snapshot()
	require.Nil(t, identities.GetProject(r, "p"))
	require.Nil(t, identities.GetUser(r, "u"))
	require.Nil(t, identities.GetGroup(r, "g"))
	require.Nil(t, identities.GetMembership(r, "u", "g"))
	for range identities.Grants(r) {
		t.Fatal("a grant is left")
	}
}

// A cluster without implied roles gets the default ones once. Those that an administrator removes
// are not created again.
func TestImplicationsAreMadeOnce(t *testing.T) {
	t.Parallel()
	w := fsmtest.New()
	roles := []identities.Role{{ID: "a", Name: "admin"}, {ID: "g", Name: "manager"}, {ID: "m", Name: "member"},
		{ID: "r", Name: "reader"}}
	require.NoError(t, fsmtest.Propose(w, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Bootstrap: true, Roles: roles}))
	implied := func() (out []string) {
		for i := range identities.ImpliedRoles(w.Store.Snapshot()) {
			out = append(out, string(i.PriorID+i.ImpliedID))
		}
		return out
	}
	require.Empty(t, implied())
	require.NoError(t, fsmtest.Propose(w, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Implications: true}))
	require.Equal(t, []string{"ag", "gm", "mr"}, implied())
	require.NoError(t, fsmtest.Propose(w, identities.ImpliedRoleWrite, &identities.ImpliedRoleWriteRequest{
		ImpliedRole: identities.ImpliedRole{PriorID: "g", ImpliedID: "m"}, Remove: true}))
	require.NoError(t, fsmtest.Propose(w, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Implications: true}))
	require.Equal(t, []string{"ag", "mr"}, implied())
}

// Random commands create and remove identities. Refused commands change nothing, no reference
// points to a missing entity, names are unique in their domain, and a replay of the log results in
// the same state.
func TestIdentityLives(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		w := fsmtest.New()
		some := func(what string) string { return fmt.Sprint(what, rapid.IntRange(0, 3).Draw(rt, what)) }
		maybe := func(s string) string { return rapid.SampledFrom([]string{"", s}).Draw(rt, "maybe") }
		version := func(v uint64) uint64 { return rapid.SampledFrom([]uint64{0, v, v, v}).Draw(rt, "version") }
		steps := []func(r state.Reader) error{
			func(r state.Reader) error {
				d := identities.Domain{ID: structs.DomainID(some("d")), Name: some("n"),
					Enabled: rapid.Bool().Draw(rt, "on")}
				var at uint64
				if old := identities.GetDomain(r, d.ID); old != nil {
					at = old.ModifyIndex
				}
				return fsmtest.Propose(w, identities.DomainWrite, &identities.DomainWriteRequest{
					Domain: d, Index: version(at)})
			},
			func(state.Reader) error {
				return fsmtest.Propose(w, identities.DomainDelete, &identities.DomainDeleteRequest{
					ID: structs.DomainID(some("d"))})
			},
			func(r state.Reader) error {
				p := identities.Project{ID: structs.ProjectID(some("p")), DomainID: structs.DomainID(some("d")),
					ParentID: structs.ProjectID(maybe(some("p"))), Name: some("n"),
					Enabled: rapid.Bool().Draw(rt, "on")}
				var at uint64
				if old := identities.GetProject(r, p.ID); old != nil {
					at = old.ModifyIndex
				}
				return fsmtest.Propose(w, identities.ProjectWrite, &identities.ProjectWriteRequest{
					Project: p, Index: version(at), MaxDepth: 4})
			},
			func(state.Reader) error {
				return fsmtest.Propose(w, identities.ProjectDelete, &identities.ProjectDeleteRequest{
					ID: structs.ProjectID(some("p"))})
			},
			func(r state.Reader) error {
				u := identities.User{ID: structs.UserID(some("u")), DomainID: structs.DomainID(some("d")),
					Name: some("n")}
				if p := identities.GetProject(r, structs.ProjectID(some("p"))); p != nil {
					u.DefaultProjectID = p.ID
				}
				var at uint64
				if old := identities.GetUser(r, u.ID); old != nil {
					at = old.ModifyIndex
				}
				return fsmtest.Propose(w, identities.UserWrite, &identities.UserWriteRequest{
					User: u, Index: version(at)})
			},
			func(state.Reader) error {
				return fsmtest.Propose(w, identities.UserDelete, &identities.UserDeleteRequest{
					ID: structs.UserID(some("u"))})
			},
			func(r state.Reader) error {
				return fsmtest.Propose(w, identities.GroupWrite, &identities.GroupWriteRequest{
					Group: identities.Group{ID: structs.GroupID(some("g")), DomainID: structs.DomainID(some("d")),
						Name: some("n")}})
			},
			func(state.Reader) error {
				return fsmtest.Propose(w, identities.GroupDelete, &identities.GroupDeleteRequest{
					ID: structs.GroupID(some("g"))})
			},
			func(state.Reader) error {
				m := identities.Membership{UserID: structs.UserID(some("u")), GroupID: structs.GroupID(some("g"))}
				return fsmtest.Propose(w, identities.MembershipWrite, &identities.MembershipWriteRequest{
					Membership: m, Remove: rapid.Bool().Draw(rt, "rm")})
			},
			func(r state.Reader) error {
				return fsmtest.Propose(w, identities.RoleWrite, &identities.RoleWriteRequest{
					Role: identities.Role{ID: structs.RoleID(some("r")), DomainID: structs.DomainID(maybe(some("d"))),
						Name: some("n")}})
			},
			func(state.Reader) error {
				return fsmtest.Propose(w, identities.RoleDelete, &identities.RoleDeleteRequest{
					ID: structs.RoleID(some("r"))})
			},
			func(state.Reader) error {
				i := identities.ImpliedRole{PriorID: structs.RoleID(some("r")), ImpliedID: structs.RoleID(some("r"))}
				return fsmtest.Propose(w, identities.ImpliedRoleWrite, &identities.ImpliedRoleWriteRequest{
					ImpliedRole: i, Remove: rapid.Bool().Draw(rt, "rm")})
			},
			func(state.Reader) error {
				g := identities.Grant{UserID: structs.UserID(maybe(some("u"))),
					GroupID: structs.GroupID(maybe(some("g"))), ProjectID: structs.ProjectID(maybe(some("p"))),
					DomainID: structs.DomainID(maybe(some("d"))), System: rapid.Bool().Draw(rt, "sys"),
					RoleID: structs.RoleID(some("r")), Inherited: rapid.Bool().Draw(rt, "inh")}
				return fsmtest.Propose(w, identities.GrantWrite, &identities.GrantWriteRequest{
					Grant: g, Remove: rapid.Bool().Draw(rt, "rm")})
			},
		}
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			before := snapshotBytes(rt, w)
			if err := rapid.SampledFrom(steps).Draw(rt, "step")(w.Store.Snapshot()); err != nil {
				require.Equal(rt, before, snapshotBytes(rt, w), "%v", err)
			}
			checkIdentities(rt, w.Store.Snapshot())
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

// snapshotBytes returns the content of all tables of identities.
func snapshotBytes(t require.TestingT, w *fsmtest.Machine) []byte {
	r := w.Store.Snapshot()
	var b bytes.Buffer
	keep := func(v any) {
		text, err := structs.Encode(v)
		require.NoError(t, err)
		b.Write(text)
	}
	for v := range identities.Domains(r) {
		keep(v)
	}
	for v := range identities.Projects(r) {
		keep(v)
	}
	for v := range identities.Users(r) {
		keep(v)
	}
	for v := range identities.Groups(r) {
		keep(v)
		for m := range identities.MembershipsOfGroup(r, v.ID) {
			keep(m)
		}
	}
	for v := range identities.Roles(r) {
		keep(v)
	}
	for v := range identities.ImpliedRoles(r) {
		keep(v)
	}
	for v := range identities.Grants(r) {
		keep(v)
	}
	return b.Bytes()
}

// checkIdentities fails the test if a reference points to a missing entity or a name is not unique.
func checkIdentities(t require.TestingT, r state.Reader) {
	names := map[string]bool{}
	once := func(kind string, domain structs.DomainID, name string) {
		key := kind + "/" + string(domain) + "/" + name
		require.False(t, names[key], "duplicate name %s", key)
		names[key] = true
	}
	for v := range identities.Domains(r) {
		once("domain", "", v.Name)
		require.Nil(t, identities.GetProject(r, structs.ProjectID(v.ID)))
	}
	for v := range identities.Projects(r) {
		once("project", v.DomainID, v.Name)
		require.NotNil(t, identities.GetDomain(r, v.DomainID))
		if v.ParentID != "" {
			require.Equal(t, v.DomainID, identities.GetProject(r, v.ParentID).DomainID)
			require.True(t, identities.GetProject(r, v.ParentID).Enabled || !v.Enabled,
				"%s is enabled below a disabled one", v.ID)
		}
	}
	for v := range identities.Users(r) {
		once("user", v.DomainID, v.Name)
		require.NotNil(t, identities.GetDomain(r, v.DomainID))
		require.True(t, v.DefaultProjectID == "" || identities.GetProject(r, v.DefaultProjectID) != nil)
		for m := range identities.MembershipsOfUser(r, v.ID) {
			require.NotNil(t, identities.GetGroup(r, m.GroupID))
		}
	}
	for v := range identities.Groups(r) {
		once("group", v.DomainID, v.Name)
		require.NotNil(t, identities.GetDomain(r, v.DomainID))
		for m := range identities.MembershipsOfGroup(r, v.ID) {
			require.NotNil(t, identities.GetUser(r, m.UserID))
		}
	}
	for v := range identities.Roles(r) {
		once("role", v.DomainID, v.Name)
		require.True(t, v.DomainID == "" || identities.GetDomain(r, v.DomainID) != nil)
	}
	for v := range identities.ImpliedRoles(r) {
		implied := identities.GetRole(r, v.ImpliedID)
		require.True(t, implied.DomainID == "" || implied.DomainID == identities.GetRole(r, v.PriorID).DomainID)
	}
	for g := range identities.Grants(r) {
		require.True(t, g.UserID != "" && identities.GetUser(r, g.UserID) != nil ||
			identities.GetGroup(r, g.GroupID) != nil)
		require.True(t, g.System || g.DomainID != "" && identities.GetDomain(r, g.DomainID) != nil ||
			identities.GetProject(r, g.ProjectID) != nil)
		require.NotNil(t, identities.GetRole(r, g.RoleID))
	}
}
