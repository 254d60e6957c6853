package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestInstanceRestartsOnlyIfNothingIsLost(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	why := func(change func(*instances.Instance)) string {
		r := w.Store.Snapshot()
		ins := instances.GetInstance(r, id).Copy()
		change(ins)
		return commands.NoRestart(r, instances.GetHost(r, firstHost), ins)
	}
	onVolume := func(ins *instances.Instance) { ins.Flavor.RootOnVolume = true }
	require.Contains(t, why(onVolume), "restart_after_fence")
	require.Empty(t, why(func(ins *instances.Instance) { ins.StopOnPartition = true }))

	w.Write(func(tx *state.Txn) {
		s := *settings.GetClusterSettings(tx)
		s.RestartAfterFence = true
		settings.PutClusterSettings(tx, &s)
	})
	require.Empty(t, why(onVolume))
	require.Contains(t, why(func(*instances.Instance) {}), "local disks would be lost")
	require.Contains(t, why(func(ins *instances.Instance) {
		onVolume(ins)
		ins.Flavor.ExtraSpecs = map[string]string{"hw:tpm_version": "2.0"}
	}), "TPM")
	require.Contains(t, why(func(ins *instances.Instance) {
		onVolume(ins)
		ins.VM = instances.VMSuspended
	}), "not active")
}

func TestPolicyStopNeedsTheClaimThatItsHostHasConfirmed(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	set := func(r commands.PartitionRequest) error {
		r.ID = id
		_, err := commands.PartitionSet.Propose(t.Context(), w, &r)
		return err
	}
	claim := func() *instances.Claim { return instances.GetClaim(w.Store.Snapshot(), id, firstHost) }
	stops := func() bool { return instances.GetInstance(w.Store.Snapshot(), id).StopOnPartition }
	require.Error(t, set(commands.PartitionRequest{Stop: true, IfClaim: claim().ModifyIndex}), "not announced")

	require.NoError(t, set(commands.PartitionRequest{Announce: true}))
	require.False(t, stops())
	overtaken := claim().ModifyIndex
	require.NoError(t, set(commands.PartitionRequest{}))
	require.NoError(t, set(commands.PartitionRequest{Announce: true}))
	require.Error(t, set(commands.PartitionRequest{Stop: true, IfClaim: overtaken}))

	require.NoError(t, set(commands.PartitionRequest{Stop: true, IfClaim: claim().ModifyIndex}))
	require.NoError(t, set(commands.PartitionRequest{Withdraw: true})) // of the caller that was overtaken
	require.True(t, stops())
	require.True(t, claim().Stop)
	w.check()
}
