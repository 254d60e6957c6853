package commands_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// reach starts an operation and lets the given number of its steps succeed.
func reach(t *testing.T, k instances.OperationKind, done int) (*world, *instances.Operation) {
	w := newWorld(t, 3)
	instance := prepare(w, k)
	id := instances.GetInstance(w.Store.Snapshot(), instance).OperationID
	for range done {
		if op := instances.GetOperation(w.Store.Snapshot(), id); !w.schedule() && !op.Status.Final() {
			w.report(op.HostID, w.do(w.hosts[op.HostID], op, op.Step, op.Attempt))
		}
	}
	return w, instances.GetOperation(w.Store.Snapshot(), id)
}

func (w *world) cancel(id structs.OperationID) error {
	_, err := commands.OperationCancel.Propose(context.Background(), w, &instances.OperationCancelRequest{
		ID: id, Now: w.now})
	return err
}

// A host that is ahead has done its whole run, and its reports arrive after the cancellation.
func TestCancelAtEveryStep(t *testing.T) {
	t.Parallel()
	for _, k := range operation.Kinds() {
		for i, s := range operation.Steps(k) {
			for _, ahead := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/ahead=%v", k, s.Name, ahead), func(t *testing.T) {
					t.Parallel()
					cancelAt(t, k, i, ahead)
				})
			}
		}
	}
}

func cancelAt(t *testing.T, k instances.OperationKind, step int, ahead bool) {
	w, op := reach(t, k, step)
	var late []instances.Outcome
	if ahead {
		for _, s := range operation.Run(op) {
			late = append(late, w.do(w.hosts[op.HostID], op, s.Name, 1))
		}
	}
	want := instances.OpFailed
	if err := w.cancel(op.ID); err != nil {
		require.True(t, structs.IsKind(err, structs.KindConflict), err)
		want = instances.OpSucceeded
	} else {
		require.NoError(t, w.cancel(op.ID), "a repetition")
	}
	if late != nil {
		w.report(op.HostID, late...)
	}
	w.settle()
	w.check()
	ended := instances.GetOperation(w.Store.Snapshot(), op.ID)
	require.Equal(t, want, ended.Status)
	require.Empty(t, ended.AvoidHosts, "no other host is tried")
	require.Equal(t, w.Bytes(t), w.Replay(t))
}

func TestCancelRefusals(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind instances.OperationKind
		done int
		want string
	}{
		{instances.OpBuild, 3, "it has ended as succeeded"},
		{instances.OpMigrate, 1, "step poweroff of migrate cannot be undone"},
		{instances.OpMigrate, 4, "step boot of migrate cannot be undone"},
		{instances.OpConfirmResize, 0, "cannot be undone"},
		{instances.OpRevertResize, 0, "cannot be undone"},
		{instances.OpShelveOffload, 0, "cannot be undone"},
		{instances.OpLiveMigrate, 4, "kilonova migration abort"},
		{instances.OpLiveMigrate, 5, "already moved"},
	} {
		w, op := reach(t, c.kind, c.done)
		require.ErrorContains(t, w.cancel(op.ID), c.want)
	}
	w, op := reach(t, instances.OpBuild, 2)
	w.report(op.HostID, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: 1, Generation: op.Generation,
		Error: "it broke"})
	require.ErrorContains(t, w.cancel(op.ID), "is being undone")
	require.True(t, structs.IsKind(w.cancel("unknown"), structs.KindNotFound))
}

func TestCancelledBuildKeepsItsClaimUntilItIsUndone(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpBuild, 1)
	require.NoError(t, w.cancel(op.ID))
	require.Len(t, collect(instances.AllClaims(w.Store.Snapshot())), 1, "the host may have begun to spawn")
	w.settle()
	require.Contains(t, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).Fault.Public,
		"create failed at step image: an administrator cancelled it.")
}

func TestCancelWithoutUndoEndsTheHostsTask(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpSoftReboot, 0)
	before := instances.GetHost(w.Store.Snapshot(), op.HostID).Leftovers
	require.NoError(t, w.cancel(op.ID))
	require.Greater(t, instances.GetHost(w.Store.Snapshot(), op.HostID).Leftovers, before)
	require.Equal(t, instances.VMActive, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).VM)
}

// The client of an older version goes on from import to boot without waiting for the cluster.
func TestSourceStaysOffIfCancelledMoveLeavesGuest(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpMigrate, 3)
	require.NoError(t, w.cancel(op.ID))
	w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
		require.Equal(t, instances.StepDiscard, step)
		return &instances.Outcome{Error: "no answer", ErrorKind: structs.KindTimeout}
	}
	w.settle()
	require.Contains(t, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).Fault.Message, "may still run")
	w.check()
}

func (w *world) resetToError(id structs.InstanceID) error {
	_, err := commands.InstanceReset.Propose(context.Background(), w, &instances.InstanceResetRequest{
		ID: id, VM: instances.VMError, Now: w.now})
	return err
}

func TestSourceStaysOffUntilCutOffMoveIsDiscarded(t *testing.T) {
	t.Parallel()
	for name, cutOff := range map[string]func(*world, structs.InstanceID) error{
		"reset": (*world).resetToError,
		"cancelled deletion": func(w *world, id structs.InstanceID) error {
			deletion, err := w.start(id, instances.OpDelete)
			require.NoError(t, err)
			return w.cancel(deletion)
		},
	} {
		w, op := reach(t, instances.OpMigrate, 4)
		require.NoError(t, cutOff(w, op.InstanceID))
		_, err := w.start(op.InstanceID, instances.OpHardReboot)
		require.ErrorContains(t, err, "kilonova host orphans", name)
		require.NotZero(t, instances.GetHost(w.Store.Snapshot(), op.DestID).Leftovers, name)
		w.reportGuests(op.DestID)
		w.run(op.InstanceID, instances.OpHardReboot)
		w.check()
	}
}

func TestCutOffMoveCountsWhileItsForcedDownHostLives(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpLiveMigrate, 4)
	_, err := w.start(op.InstanceID, instances.OpDelete)
	require.NoError(t, err)
	require.NoError(t, w.resetToError(op.InstanceID))
	w.forceDown(t, op.DestID, true)
	_, err = w.start(op.InstanceID, instances.OpHardReboot)
	require.ErrorContains(t, err, "kilonova host orphans")
	w.lose(op.DestID)
	w.run(op.InstanceID, instances.OpHardReboot)
}

func TestResetDoesNotDestroyTheOnlyGuest(t *testing.T) {
	t.Parallel()
	for kind, step := range map[instances.OperationKind]int{instances.OpLiveMigrate: 4, instances.OpRevertResize: 0} {
		w, op := reach(t, kind, step)
		require.ErrorContains(t, w.resetToError(op.InstanceID), "only guest", kind)
		w.finishStep(op.ID)
		if kind == instances.OpLiveMigrate {
			require.ErrorContains(t, w.resetToError(op.InstanceID), "step arrive")
			w.finishStep(op.ID)
		}
		require.NoError(t, w.resetToError(op.InstanceID), kind)
	}
}

func TestResetWaitsUntilDestinationHasLookedForGuest(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpLiveMigrate, 4)
	w.lose(op.SourceID)
	require.Equal(t, instances.StepRollback, instances.GetOperation(w.Store.Snapshot(), op.ID).Step)
	require.ErrorContains(t, w.resetToError(op.InstanceID), "only guest")
	w.lose(op.DestID)
	require.NoError(t, w.resetToError(op.InstanceID))
}

func TestFailedEndOfResizeKeepsTheOtherGuest(t *testing.T) {
	t.Parallel()
	for kind, refused := range map[instances.OperationKind][]instances.OperationKind{
		instances.OpRevertResize:  {instances.OpConfirmResize, instances.OpSoftDelete},
		instances.OpConfirmResize: {instances.OpRevertResize},
	} {
		w, op := atStep(t, kind, 0)
		w.report(op.HostID, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: 1,
			Generation: op.Generation, Error: "half of it is removed"})
		for _, other := range refused {
			_, err := w.start(op.InstanceID, other)
			require.ErrorContains(t, err, "only guest", other)
		}
		w.run(op.InstanceID, kind)
		require.Equal(t, instances.VMActive, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).VM)
	}
}

func TestResetAfterFailedRevertKeepsOldGuest(t *testing.T) {
	t.Parallel()
	w, op := atStep(t, instances.OpRevertResize, 0)
	w.lose(op.DestID)
	w.back("host-1")
	require.NoError(t, w.resetToError(op.InstanceID))
	require.False(t, instances.GetOrphan(w.Store.Snapshot(), op.InstanceID, op.SourceID).Remove)
}

func TestResetUnbindsPortsFromDestination(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	owner := networks.Resource{ProjectID: "p"}
	commit(w, networks.NetworkCreate, &networks.NetworkCreateRequest{
		Networks: []networks.Network{{Resource: owner, ID: "net", Type: networks.TypeVXLAN, MTU: 1450}}})
	port := networks.Port{Resource: owner, ID: "port-of-the-guest", NetworkID: "net"}
	commit(w, commands.OperationCreate, &instances.OperationCreateRequest{
		Operation: instances.Operation{ID: "attach", InstanceID: id, Kind: instances.OpAttachInterface},
		Port:      &networks.DevicePort{New: &networks.PortSpec{Port: port}}})
	w.finishStep("attach")
	move, err := w.start(id, instances.OpMigrate)
	require.NoError(t, err)
	w.finishStep(move)
	require.Len(t, networks.GetPort(w.Store.Snapshot(), port.ID).Others, 1)
	require.NoError(t, w.resetToError(id))
	require.Empty(t, networks.GetPort(w.Store.Snapshot(), port.ID).Others)
}

func TestEvacuationWaitsForArrivingGuest(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpLiveMigrate, 5)
	require.Equal(t, instances.StepArrive, op.Step)
	w.forceDown(t, op.DestID, true)
	_, err := w.start(op.InstanceID, instances.OpEvacuate)
	require.ErrorContains(t, err, "is being done")
}

func TestRevertNeedsTheFormerHost(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.run(id, instances.OpMigrate)
	w.lose(firstHost)
	_, err := w.start(id, instances.OpRevertResize)
	require.ErrorContains(t, err, "former host is down")
	w.back("host-0")
	w.run(id, instances.OpRevertResize)
}

// A deletion cuts a move off while the destination boots, and is cancelled itself.
func TestNoStartWhileAnOrphanIsStillBooting(t *testing.T) {
	t.Parallel()
	boot := slices.IndexFunc(operation.Steps(instances.OpMigrate), func(s operation.Step) bool {
		return s.Name == instances.StepBoot
	})
	w, move := reach(t, instances.OpMigrate, boot)
	deletion, err := w.start(move.InstanceID, instances.OpDelete)
	require.NoError(t, err)
	require.NoError(t, w.cancel(deletion))
	for _, busy := range []bool{true, false} {
		w.reportGuests(move.DestID, instances.Guest{InstanceID: move.InstanceID, Generation: move.Generation,
			Power: instances.PowerShutdown, Busy: busy})
		_, err = w.start(move.InstanceID, instances.OpHardReboot)
		require.Equal(t, busy, err != nil, err)
	}
}
