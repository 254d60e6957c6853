package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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
	w.reportGuests(secondHost)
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

// The lost history has completed the move, and the destination is late to say so.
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
