package backups_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestRecord(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	require.Zero(t, backups.Last(m.Store.Snapshot()))
	for _, at := range []structs.Time{9, 5} { // a clock that was ahead must not hide later backups
		require.NoError(t, fsmtest.Propose(m, backups.Record, &backups.Saved{At: at}))
		require.Equal(t, at, backups.Last(m.Store.Snapshot()))
	}
}
