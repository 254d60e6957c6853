package owners_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/owners"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func newCore(t *testing.T) *coretest.Core {
	core := coretest.New()
	require.NoError(t, fsmtest.Propose(core, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
		Domains: []identities.Domain{{ID: "d", Enabled: true}},
		Users:   []identities.User{{ID: "alice", Name: "alice", DomainID: "d"}},
		Projects: []identities.Project{
			{ID: "enabled", Name: "enabled", DomainID: "d", Enabled: true},
			{ID: "fixed", Name: "fixed", DomainID: "d", Immutable: identities.Yes},
			{ID: "parent", Name: "parent", DomainID: "d"},
			{ID: "child", Name: "child", DomainID: "d", ParentID: "parent"}}}))
	return core
}

func TestPurgeNeedsAProjectThatCanBeDeleted(t *testing.T) {
	t.Parallel()
	core := newCore(t)
	purge := func(id structs.ProjectID) error {
		return fsmtest.Propose(core, owners.Purge, &owners.PurgeRequest{ProjectID: id})
	}
	for id, want := range map[structs.ProjectID]string{"enabled": "is enabled", "fixed": "is immutable",
		"parent": "is the parent of child", "*": "invalid project", "": "invalid project"} {
		require.ErrorContains(t, purge(id), want)
	}
	require.NoError(t, purge("child"))
	require.NoError(t, purge("deleted"))
}

func TestKeyPairsGoWithTheirUser(t *testing.T) {
	t.Parallel()
	core := newCore(t)
	for _, user := range []structs.UserID{"alice", "bob"} {
		require.NoError(t, fsmtest.Propose(core, instances.KeypairCreate,
			&instances.KeypairCreateRequest{Keypair: instances.Keypair{UserID: user, Name: "key"}}))
	}
	require.NoError(t, fsmtest.Propose(core, identities.UserDelete, &identities.UserDeleteRequest{ID: "alice"}))
	require.Nil(t, instances.GetKeypair(core.Stale(), "alice", "key"))
	require.NotNil(t, instances.GetKeypair(core.Stale(), "bob", "key"))
}
