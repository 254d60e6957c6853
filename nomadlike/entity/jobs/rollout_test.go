package jobs

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func putRollout(m *fsmtest.Machine, k Key, id string) error {
	return fsmtest.Propose(m, RolloutPut, &RolloutPutRequest{Rollout: Rollout{Key: k, ID: id, MaxParallel: 1,
		Targets: []Target{{Region: "east", Spec: []byte("user data")}}}})
}

func advanceRollout(m *fsmtest.Machine, k Key, id string, to Stage) error {
	return fsmtest.Propose(m, RolloutAdvance, &RolloutAdvanceRequest{Key: k, ID: id, Now: structs.Time(m.Index()),
		Progress: RolloutProgress{Stage: to, Regions: []RegionProgress{{Stage: to}}}})
}

func TestRolloutFromPutToPurge(t *testing.T) {
	t.Parallel()
	m, k := fsmtest.New(), Key{"p", "shop"}
	cancel := func(purge bool) error { return fsmtest.Propose(m, RolloutCancel, &RolloutCancelRequest{k, purge}) }
	require.Equal(t, structs.KindNotFound, structs.KindOf(cancel(false)))
	require.NoError(t, putRollout(m, k, "first"))
	require.NoError(t, putRollout(m, k, "second"))
	require.Equal(t, structs.KindConflict, structs.KindOf(advanceRollout(m, k, "first", StageDeploying)))
	require.Equal(t, structs.KindConflict, structs.KindOf(cancel(true)))
	require.NoError(t, cancel(false))
	require.NoError(t, advanceRollout(m, k, "second", StageDeploying))
	require.True(t, GetRollout(m.Store.Snapshot(), k).Cancel, "a round that began earlier keeps the wish")
	require.Len(t, slices.Collect(ActiveRollouts(m.Store.Snapshot())), 1)

	require.NoError(t, advanceRollout(m, k, "second", StageCancelled))
	require.Equal(t, []Target{{Region: "east"}}, GetRollout(m.Store.Snapshot(), k).Targets)
	require.Empty(t, slices.Collect(ActiveRollouts(m.Store.Snapshot())))
	require.Equal(t, structs.KindConflict, structs.KindOf(advanceRollout(m, k, "second", StageDeploying)))
	require.NoError(t, cancel(true))
	require.Nil(t, GetRollout(m.Store.Snapshot(), k))
	require.Equal(t, m.Bytes(t), m.Replay(t))
}

func TestRolloutsOfAProjectAreLimited(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	key := func(i int) Key { return Key{"p", fmt.Sprint("job-", i)} }
	for i := range MaxJobs {
		require.NoError(t, putRollout(m, key(i), "id"))
	}
	require.Equal(t, structs.KindQuota, structs.KindOf(putRollout(m, key(MaxJobs), "id")))
	require.NoError(t, putRollout(m, key(0), "id"))
	require.NoError(t, advanceRollout(m, key(7), "id", StageFailed))
	require.NoError(t, advanceRollout(m, key(3), "id", StageFailed))
	require.NoError(t, putRollout(m, key(MaxJobs), "id"))
	require.Nil(t, GetRollout(m.Store.Snapshot(), key(7)))
	require.NotNil(t, GetRollout(m.Store.Snapshot(), key(3)))

	m.Write(func(tx *state.Txn) { dropProject(tx, "p") })
	require.Empty(t, slices.Collect(rolloutTable.All(m.Store.Snapshot())))
}
