package restore_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func addFlavor(t *testing.T, m *fsmtest.Machine, id string) *fsmtest.Machine {
	require.NoError(t, fsmtest.Propose(m, instances.FlavorCreate, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: structs.FlavorID(id), Name: strings.Repeat(id, restore.PartBytes/2)}}))
	return m
}

// Wherever a server stops in a restore, it has either state, and gets the new one from its snapshot
// and the rest of the log.
func TestRestoreIsAtomic(t *testing.T) {
	t.Parallel()
	m := addFlavor(t, fsmtest.New(), "old")
	require.NoError(t, restore.Stage(t.Context(), m, "r", addFlavor(t, fsmtest.New(), "saved").Bytes(t)))
	require.NoError(t, fsmtest.Propose(m, restore.Commit, &restore.Request{ID: "r"}))
	restored := m.Store.Index()
	addFlavor(t, m, "new")
	require.Equal(t, restored+1, m.Store.Index())
	require.Empty(t, restore.Staged(m.Store.Snapshot()))

	for stop := 1; stop <= len(m.Log); stop++ {
		store, snapshot := state.NewStore(), new(bytes.Buffer)
		for _, batch := range [][2]int{{0, stop}, {stop, len(m.Log)}} {
			tx := store.Begin(store.Index())
			for i := batch[0]; i < batch[1]; i++ {
				fsm.Apply(tx, uint64(i+1), m.Log[i])
			}
			tx.Commit()
			r := store.Snapshot()
			require.NotEqual(t, instances.GetFlavor(r, "old") == nil, instances.GetFlavor(r, "saved") == nil)
			snapshot.Reset()
			require.NoError(t, r.Persist(snapshot))
			require.NoError(t, store.Restore(bytes.NewReader(snapshot.Bytes())))
		}
		require.True(t, bytes.Equal(m.Bytes(t), snapshot.Bytes()), "stopped after entry %d", stop)
	}
}

func TestRefusedSnapshots(t *testing.T) {
	t.Parallel()
	newer := fsmtest.New()
	require.NoError(t, fsmtest.Propose(newer, settings.FormatRaise, &settings.FormatRaiseRequest{Format: 99}))
	for want, snapshot := range map[string][]byte{"format 99": newer.Bytes(t), "cannot decode": newer.Bytes(t)[:50]} {
		m := addFlavor(t, fsmtest.New(), "old")
		require.NoError(t, restore.Stage(t.Context(), m, "r", snapshot))
		require.ErrorContains(t, fsmtest.Propose(m, restore.Commit, &restore.Request{ID: "r"}), want)
		require.NoError(t, fsmtest.Propose(m, restore.Abort, &restore.Request{ID: "r"}))
		require.Empty(t, restore.Staged(m.Store.Snapshot()))
		require.NotNil(t, instances.GetFlavor(m.Store.Snapshot(), "old"))
	}
}
