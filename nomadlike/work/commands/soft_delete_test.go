package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestSoftDeleteDoesNotCancelDelete(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	deletion, err := w.start(id, instances.OpDelete)
	require.NoError(t, err)
	second, err := w.start(id, instances.OpSoftDelete)
	require.NoError(t, err)
	require.Equal(t, deletion, second)
	w.settle()
	require.True(t, instances.GetInstance(w.Store.Snapshot(), id).Deleted())
}

func TestSoftDeleteIsRefusedDuringMove(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	_, err := w.start(id, instances.OpLiveMigrate)
	require.NoError(t, err)
	w.schedule()
	_, err = w.start(id, instances.OpSoftDelete)
	require.ErrorContains(t, err, "while its live-migration is being done")
	w.settle()
	_, err = w.start(id, instances.OpSoftDelete)
	require.NoError(t, err)
}

func TestFailedDeleteOfSoftDeletedInstanceTakesQuota(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	_, err := w.start(id, instances.OpSoftDelete)
	require.NoError(t, err)
	w.settle()
	op, err := w.start(id, instances.OpDelete)
	require.NoError(t, err)
	w.report(firstHost, instances.Outcome{OperationID: op, Step: instances.StepDestroy, Attempt: 1, Generation: 1,
		Error: "refused"})
	require.Equal(t, instances.VMError, instances.GetInstance(w.Store.Snapshot(), id).VM)
	require.EqualValues(t, 1, instances.GetQuotaUsage(w.Store.Snapshot(), "p").Instances)
}

func TestSoftDeleteIsRefusedWhileGuestMayBeAbsent(t *testing.T) {
	t.Parallel()
	for kind, done := range map[instances.OperationKind]int{instances.OpUnshelve: 2, instances.OpShelveOffload: 0} {
		w, op := atStep(t, kind, done)
		_, err := w.start(op.InstanceID, instances.OpSoftDelete)
		require.ErrorContains(t, err, "is being done", kind)
	}
}

// If a second one replaced the first and failed, a revert would destroy the only guest.
func TestRepeatedSoftDeleteJoinsTheRunningOne(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.run(id, instances.OpMigrate)
	first, err := w.start(id, instances.OpSoftDelete)
	require.NoError(t, err)
	w.finishStep(first)
	second, err := w.start(id, instances.OpSoftDelete)
	require.NoError(t, err)
	require.Equal(t, first, second)
	w.finishStep(first)
	require.Equal(t, instances.VMSoftDeleted, instances.GetInstance(w.Store.Snapshot(), id).VM)
}

// If the soft delete failed, the instance would be resized without a migration to confirm.
func TestSoftDeleteWaitsForConfirmation(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpConfirmResize, 0)
	_, err := w.start(op.InstanceID, instances.OpSoftDelete)
	require.ErrorContains(t, err, "is being done")
}

func TestReclaimSparesInstanceThatWasRestoredMeanwhile(t *testing.T) {
	t.Parallel()
	for restored, want := range map[bool]instances.VMState{true: instances.VMActive, false: instances.VMDeleted} {
		w, id := activeInstance(t)
		w.run(id, instances.OpSoftDelete)
		due := instances.GetInstance(w.Store.Snapshot(), id)
		if restored {
			w.run(id, instances.OpRestore)
		}
		commit(w, commands.OperationCreate, &instances.OperationCreateRequest{IfIndex: due.ModifyIndex, Now: w.now,
			Operation: instances.Operation{ID: "reclaim", InstanceID: id, Kind: instances.OpDelete}})
		w.settle()
		require.Equal(t, want, instances.GetInstance(w.Store.Snapshot(), id).VM)
	}
}
