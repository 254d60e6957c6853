package scheduler

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// An older client would take over the first ephemeral disk only.
func TestScratchDisksMoveToNoOlderClient(t *testing.T) {
	t.Parallel()
	tx := state.NewStore().Begin(1)
	instances.PutInstance(tx, &instances.Instance{ID: "i", Scratch: &instances.ScratchDisks{SwapMiB: 1}})
	m := MoveOf(tx, &instances.Operation{Kind: instances.OpMigrate, InstanceID: "i"})
	require.Contains(t, MoveRefuses(m, &instances.Host{ID: "b", Format: fsm.FormatGuests}), "too old")
	require.Empty(t, MoveRefuses(m, &instances.Host{ID: "b", Format: fsm.FormatPlacement}))
}
