package settings_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestStateCheckChangesNothing(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Store.OnCommit(func(_ uint64, changes []state.Change) { require.Empty(t, changes) })
	require.NoError(t, fsmtest.Propose(m, settings.StateCheck, &fsm.None{}))
}
