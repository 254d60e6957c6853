package backups_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestKeptStateComesAndGoes(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	require.NoError(t, fsmtest.Propose(m, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatKeeping}))
	require.NoError(t, fsmtest.Propose(m, backups.KeepState, &backups.KeptState{ID: "a", SHA512: "sum"}))
	require.Len(t, slices.Collect(backups.KeptStates(m.Store.Snapshot())), 1)
	require.NoError(t, fsmtest.Propose(m, backups.DeleteKeptState, &backups.IDRequest{ID: "a"}))
	err := fsmtest.Propose(m, backups.DeleteKeptState, &backups.IDRequest{ID: "a"})
	require.Equal(t, structs.KindNotFound, structs.KindOf(err))
}
