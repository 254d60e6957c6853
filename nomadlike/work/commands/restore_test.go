package commands_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// restore replaces the state with a backup of itself.
func (w *world) restore(t *testing.T) {
	require.NoError(t, restore.Stage(t.Context(), w, "r", w.Bytes(t)))
	_, err := restore.Commit.Propose(t.Context(), w, &restore.Request{ID: "r"})
	require.NoError(t, err)
}

func (w *world) reportGuests(host structs.HostID, guests ...instances.Guest) {
	commit(w, commands.OrphanReport, &instances.OrphanReportRequest{HostID: host, Guests: guests, Now: w.now,
		Epoch: instances.GetHost(w.Store.Snapshot(), host).Epoch})
}

func (w *world) run(id structs.InstanceID, k instances.OperationKind) {
	_, err := w.start(id, k)
	require.NoError(w.t, err)
	w.settle()
}

func (w *world) forceDown(t *testing.T, id structs.HostID, down bool) {
	_, err := commands.HostAdmin.Propose(t.Context(), w, &instances.HostAdminRequest{HostID: id, ForcedDown: &down})
	require.NoError(t, err)
}

func TestBackupDoesNotProveThatHostIsOff(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.lose(firstHost)
	w.forceDown(t, firstHost, true)
	w.restore(t)
	require.Equal(t, instances.HostSuspect, instances.GetHost(w.Store.Snapshot(), firstHost).Status)
	w.lose(firstHost)
	w.reportGuests(secondHost)
	_, err := w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "kilonova host fence")
}

func TestResizeFromBackupIsNotReverted(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.run(id, instances.OpMigrate)
	w.restore(t)
	w.reportGuests(firstHost)
	w.reportGuests(secondHost, instances.Guest{InstanceID: id, Generation: 2})
	_, err := w.start(id, instances.OpRevertResize)
	require.ErrorContains(t, err, "old guest may be gone")
	w.run(id, instances.OpConfirmResize)
	w.run(id, instances.OpMigrate)
	w.run(id, instances.OpRevertResize)
}

func TestOldGuestIsNotRestartedBesideNewerOne(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	_, err := commands.OrphanReport.Propose(t.Context(), w, &instances.OrphanReportRequest{HostID: "id-host-1",
		Epoch: 1, Guests: []instances.Guest{{InstanceID: id, Generation: 2}}})
	require.NoError(t, err)
	_, err = commands.InstanceSync.Propose(t.Context(), w, &instances.InstanceSyncRequest{HostID: firstHost, Epoch: 1,
		Syncs: []instances.InstanceSync{{InstanceID: id, Power: instances.PowerShutdown, LeaseEnded: true}}})
	require.NoError(t, err)
	w.settle()
	require.Equal(t, instances.VMStopped, instances.GetInstance(w.Store.Snapshot(), id).VM)
}

func TestRestoredInstanceWaitsForAllHosts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end  func(*world, structs.InstanceID)
		want instances.VMState
	}{
		"reported":    {func(w *world, _ structs.InstanceID) { w.reportGuests(secondHost) }, instances.VMActive},
		"forced down": {func(w *world, _ structs.InstanceID) { w.forceDown(t, secondHost, true) }, instances.VMActive},
		"deleted": {func(w *world, _ structs.InstanceID) {
			w.lose(secondHost)
			commit(w, commands.HostDelete, &instances.HostDeleteRequest{HostID: secondHost, Now: w.now})
		}, instances.VMActive},
		"has a newer guest": {func(w *world, id structs.InstanceID) {
			w.reportGuests(secondHost, instances.Guest{InstanceID: id, Generation: 2})
		}, instances.VMStopped},
	} {
		w, id := activeInstance(t)
		vm := func() instances.VMState { w.settle(); return instances.GetInstance(w.Store.Snapshot(), id).VM }
		w.restore(t)
		w.reportGuests(firstHost)
		_, err := w.start(id, instances.OpMigrate)
		require.ErrorContains(t, err, "may have a newer guest")
		commit(w, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: firstHost,
			Epoch: instances.GetHost(w.Store.Snapshot(), firstHost).Epoch,
			Syncs: []instances.InstanceSync{{InstanceID: id, Power: instances.PowerShutdown, LeaseEnded: true}}})
		require.Equal(t, instances.VMStopped, vm())
		_, err = w.start(id, instances.OpStart)
		require.ErrorContains(t, err, "may have a newer guest")
		c.end(w, id)
		require.Equal(t, c.want, vm(), name)
	}
}

func TestNewerGuestIsKeptAfterItsGenerationWasUsedAgain(t *testing.T) {
	t.Parallel()
	const late structs.HostID = "id-host-2"
	w := worldOfOldHosts(t, 3, fsm.FormatCurrent)
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	w.restore(t)
	w.reportGuests(firstHost)
	w.reportGuests(secondHost)
	w.forceDown(t, late, true)
	w.run(ids[0], instances.OpMigrate)
	require.EqualValues(t, 2, instances.GetInstance(w.Store.Snapshot(), ids[0]).Generation)

	require.Nil(t, instances.AsOrphan(w.Store.Snapshot(), late, instances.Guest{InstanceID: ids[0], Generation: 1}))
	for range 2 {
		w.reportGuests(late, instances.Guest{InstanceID: ids[0], Generation: 2})
		require.NotNil(t, instances.GetOrphan(w.Store.Snapshot(), ids[0], late))
	}
}

func TestPostponedStartWaitsForItsOwnHost(t *testing.T) {
	t.Parallel()
	for evacuate, want := range map[bool]instances.VMState{false: instances.VMActive, true: instances.VMStopped} {
		w, id := activeInstance(t)
		w.restore(t)
		w.reportGuests(firstHost)
		commit(w, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: firstHost,
			Epoch: instances.GetHost(w.Store.Snapshot(), firstHost).Epoch,
			Syncs: []instances.InstanceSync{{InstanceID: id, Power: instances.PowerShutdown, LeaseEnded: true}}})
		w.lose(firstHost)
		w.reportGuests(secondHost)
		if evacuate {
			w.confirmOff(firstHost)
			w.run(id, instances.OpEvacuate)
		}
		w.back("host-0")
		w.settle()
		require.Equal(t, want, instances.GetInstance(w.Store.Snapshot(), id).VM)
	}
}

// The move ended after the backup was taken. After the restore, its destination reports late.
func TestRestoredMoveKeepsGuestOnDestination(t *testing.T) {
	t.Parallel()
	for _, kind := range []instances.OperationKind{instances.OpMigrate, instances.OpLiveMigrate} {
		for _, placed := range []bool{false, true} {
			w, id := activeInstance(t)
			_, err := w.start(id, kind)
			require.NoError(t, err)
			if placed {
				w.schedule()
			}
			commit(w, restore.Recovered, &fsm.None{})
			w.reportGuests(firstHost)
			w.schedule()
			w.lose(secondHost)
			w.settle()
			w.back("host-1")
			w.reportGuests(secondHost, instances.Guest{InstanceID: id, Generation: 2, Power: instances.PowerRunning})
			_, err = w.start(id, instances.OpHardReboot)
			require.ErrorContains(t, err, "orphaned guest")
			w.requireAdoption(id, secondHost)
		}
	}
}

func TestRestoredBuildIsNotPlacedAgain(t *testing.T) {
	t.Parallel()
	for _, placed := range []bool{false, true} {
		w := worldOfOldHosts(t, 2, fsm.FormatCurrent)
		ids, err := w.create(1)
		require.NoError(t, err)
		if placed {
			w.schedule()
		}
		w.restore(t)
		w.lose(firstHost)
		w.settle()
		require.Empty(t, w.hosts[secondHost].guests)
		w.back("host-0")
		w.reportGuests(firstHost, instances.Guest{InstanceID: ids[0], Generation: 1, Power: instances.PowerRunning})
		w.requireAdoption(ids[0], firstHost)
	}
}

// requireAdoption adopts a running orphan of an instance that has no other running guest.
func (w *world) requireAdoption(id structs.InstanceID, host structs.HostID) {
	if host != firstHost {
		w.lose(firstHost)
	}
	commit(w, commands.OrphanAdopt, &instances.OrphanAdoptRequest{Now: w.now,
		OrphanRequest: instances.OrphanRequest{InstanceID: id, HostID: host}})
	r := w.Store.Snapshot()
	ins := instances.GetInstance(r, id)
	require.Equal(w.t, instances.VMActive, ins.VM)
	require.Equal(w.t, ins.Flavor.Resources(), instances.GetHostUsage(r, host).Used)
	require.Zero(w.t, instances.GetHostUsage(r, host).Building)
}

// finishStep executes only the present step of an operation.
func (w *world) finishStep(id structs.OperationID) {
	if op := instances.GetOperation(w.Store.Snapshot(), id); !w.schedule() {
		w.report(op.HostID, w.do(w.hosts[op.HostID], op, op.Step, op.Attempt))
	}
}

// atStep returns a world in which an operation has finished n steps.
func atStep(t *testing.T, kind instances.OperationKind, n int) (*world, *instances.Operation) {
	w, id := activeInstance(t)
	before := map[instances.OperationKind]instances.OperationKind{
		instances.OpStart: instances.OpStop, instances.OpRestore: instances.OpSoftDelete,
		instances.OpUnpause: instances.OpPause, instances.OpResume: instances.OpSuspend,
		instances.OpUnrescue: instances.OpRescue, instances.OpUnshelve: instances.OpShelve,
		instances.OpConfirmResize: instances.OpMigrate, instances.OpRevertResize: instances.OpMigrate,
		instances.OpRestoreBackup: instances.OpStop, instances.OpImportDisks: instances.OpStop}
	switch {
	case before[kind] != "":
		w.run(id, before[kind])
	case kind == instances.OpEvacuate:
		w.lose(firstHost)
		w.confirmOff(firstHost)
	case kind == instances.OpShelveOffload || kind == instances.OpUnshelveHere:
		commit(w, commands.OperationCreate, &instances.OperationCreateRequest{Operation: instances.Operation{
			ID: "shelve", InstanceID: id, Kind: instances.OpShelve,
			Args: instances.OperationArgs{OffloadAfter: 1, NewImageID: "shelved"}},
			Image: &images.Image{ID: "shelved", Status: images.ImageActive}})
		w.settle()
	}
	op, err := w.start(id, kind)
	require.NoError(t, err)
	for range n {
		w.finishStep(op)
	}
	return w, instances.GetOperation(w.Store.Snapshot(), op)
}

func TestRestoreRepeatsOnlyHarmlessSteps(t *testing.T) {
	t.Parallel()
	var repeated []string
	for _, kind := range operation.Kinds()[1:] {
		for n := range operation.Steps(kind) {
			w, op := atStep(t, kind, n)
			w.restore(t)
			looked := instances.GetHost(w.Store.Snapshot(), op.HostID)
			w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
				repeated = append(repeated, string(kind)+" "+string(step))
				return nil
			}
			for w.schedule() || w.work() {
			}
			r := w.Store.Snapshot()
			ins := instances.GetInstance(r, op.InstanceID)
			require.Empty(t, ins.OperationID, "%s %s", kind, op.Step)
			require.Equal(t, ins.VM == instances.VMResized, instances.OpenMigration(r, ins).Open(), kind)
			if kind == instances.OpAttachInterface {
				assert.Greater(t, instances.GetHost(r, op.HostID).Leftovers, looked.Leftovers)
			}
		}
	}
	require.Equal(t, []string{"delete destroy", string(instances.OpLiveMigrate) + " arrive",
		string(instances.OpAttachInterface) + " plug", string(instances.OpDetachInterface) + " unplug"}, repeated)
}

func TestRestoredRevertKeepsBothGuests(t *testing.T) {
	t.Parallel()
	w, op := atStep(t, instances.OpRevertResize, 0)
	w.restore(t)
	w.reportGuests(firstHost, instances.Guest{InstanceID: op.InstanceID, Generation: op.Generation,
		Power: instances.PowerRunning})
	w.reportGuests(secondHost)
	_, err := w.start(op.InstanceID, instances.OpHardReboot)
	require.ErrorContains(t, err, "orphaned guest")
	require.Equal(t, secondHost, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).HostID)
	w.lose(secondHost)
	w.requireAdoption(op.InstanceID, firstHost)
}

func TestRestoredStartWaitsForAllHosts(t *testing.T) {
	t.Parallel()
	for generation, want := range map[uint64]instances.VMState{0: instances.VMActive, 2: instances.VMStopped} {
		w, op := atStep(t, instances.OpStart, 0)
		w.restore(t)
		w.reportGuests(firstHost)
		w.settle()
		w.reportGuests(secondHost, instances.Guest{InstanceID: op.InstanceID, Generation: generation})
		w.settle()
		require.Equal(t, want, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).VM)
	}
}

func TestRestoredShelveKeepsItsImage(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	commit(w, commands.OperationCreate, &instances.OperationCreateRequest{
		Image: &images.Image{ID: "disk", Status: images.ImageActive, External: true},
		Operation: instances.Operation{ID: "shelve", InstanceID: id, Kind: instances.OpShelve,
			Args: instances.OperationArgs{NewImageID: "disk"}}})
	w.restore(t)
	require.Equal(t, instances.OpFailed, instances.GetOperation(w.Store.Snapshot(), "shelve").Status)
	require.Equal(t, images.ImageActive, images.GetImage(w.Store.Snapshot(), "disk").Status)
}

// The lost history has begun a revert, which has removed the new guest and not yet started the old one.
func TestRestoredResizeWithoutNewGuestKeepsOldOne(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.run(id, instances.OpMigrate)
	w.restore(t)
	old := instances.Guest{InstanceID: id, Generation: 2, Power: instances.PowerShutdown}
	w.reportGuests(firstHost, old)
	w.reportGuests(secondHost)
	for _, kind := range []instances.OperationKind{instances.OpConfirmResize, instances.OpSoftDelete} {
		_, err := w.start(id, kind)
		require.Error(t, err, kind)
	}
	w.reportGuests(firstHost, old)
	commit(w, commands.OrphanAdopt, &instances.OrphanAdoptRequest{Now: w.now,
		OrphanRequest: instances.OrphanRequest{InstanceID: id, HostID: firstHost}})
	w.run(id, instances.OpStart)
	w.check()
}
