package backups_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestRecord(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	require.Zero(t, backups.Last(m.Store.Snapshot(), 10))
	for _, at := range []structs.Time{9, 5} { // a clock that was ahead must not hide later backups
		require.NoError(t, fsmtest.Propose(m, backups.Record, &backups.Saved{At: at}))
		require.Equal(t, at, backups.Last(m.Store.Snapshot(), 10))
	}
}

func TestBackupOfTheCloudSavesTheState(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Write(func(tx *state.Txn) {
		settings.PutClusterSettings(tx, &settings.ClusterSettings{ClusterID: "own"})
		for _, b := range []*backups.Backup{
			{ID: "a", Key: backups.Key{SourceID: "own"}, Status: backups.Available, CreatedAt: 1},
			{ID: "b", Key: backups.Key{SourceID: "own"}, Status: backups.Failed, CreatedAt: 2},
			{ID: "future", Key: backups.Key{SourceID: "own"}, Status: backups.Available, CreatedAt: 11},
			{ID: "c", Key: backups.Key{SourceID: "other"}, Status: backups.Available, CreatedAt: 3},
		} {
			tx.Undo([]state.Change{{Table: "backups", Before: b}})
		}
	})
	require.EqualValues(t, 1, backups.Last(m.Store.Snapshot(), 10))
}
