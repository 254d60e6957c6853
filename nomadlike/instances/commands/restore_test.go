package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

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
	_, err := w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "may still run")
}

func TestResizeFromBackupIsNotReverted(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.run(id, instances.OpMigrate)
	w.restore(t)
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
