package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// externalWorld has an instance whose host is connected to the external disk "disk".
type externalWorld struct {
	*storageWorld
	instance structs.InstanceID
	host     structs.HostID
}

func newExternalWorld(t *testing.T) *externalWorld {
	w := &externalWorld{storageWorld: newStorageWorld(t, 2, 1)}
	ids, err := w.create(1)
	require.NoError(t, err)
	w.rest()
	w.instance, w.host = ids[0], instances.GetInstance(w.state(), ids[0]).HostID
	require.NoError(t, w.reserve("disk", "data"))
	require.NoError(t, w.use("disk", "data"))
	w.connect(false, "first")
	w.rest()
	return w
}

func (w *externalWorld) disk() *volumes.ExternalDisk {
	return volumes.GetExternalDisk(w.state(), "disk")
}

func (w *externalWorld) reserve(id structs.AttachmentID, v structs.VolumeID) error {
	return fsmtest.Propose(w, volumes.ExternalReserve, &volumes.ExternalReserveRequest{Disks: []volumes.ExternalDisk{
		{ID: id, InstanceID: w.instance, ExternalVolume: volumes.ExternalVolume{VolumeID: v, ProjectID: "p"}}}})
}

func (w *externalWorld) use(id structs.AttachmentID, v structs.VolumeID) error {
	return fsmtest.Propose(w, commands.InstanceVolumeAttach, &instances.VolumeAttachRequest{
		VolumeRequest: w.request(w.instance), Spec: volumes.DiskSpec{AttachmentID: id,
			Disk:     volumes.Disk{BootIndex: -1},
			External: &volumes.ExternalVolume{VolumeID: v, ProjectID: "p", SizeGiB: 1}}})
}

// settled reports as the leader does.
func (w *externalWorld) settled(change func(*volumes.ExternalDisk)) {
	d := w.disk().Copy()
	change(d)
	d.Settled = true
	commit(w.world, commands.ExternalDiskReport, &volumes.ExternalReportRequest{Disk: *d, IfIndex: d.ModifyIndex,
		Now: w.now})
}

func (w *externalWorld) connect(target bool, attachment string) {
	commit(w.world, volumes.ExternalConnect, &volumes.ExternalConnectRequest{ID: "disk", Target: target,
		HostSession: volumes.HostSession{HostID: w.host}, Connector: volumes.Connector{Host: "h"}})
	w.settled(func(d *volumes.ExternalDisk) { d.Connection(w.host, target).AttachmentID = attachment })
}

func (w *externalWorld) swap() {
	commit(w.world, commands.InstanceVolumeSwap, &instances.VolumeSwapRequest{VolumeRequest: w.request(w.instance),
		VolumeID: "data", Target: "target"})
	w.connect(true, "second")
}

func TestExternalDisk(t *testing.T) {
	t.Parallel()
	w := newExternalWorld(t)
	require.Equal(t, structs.KindInvalid, structs.KindOf(w.reserve("again", "data")))
	require.Equal(t, structs.KindForbidden, structs.KindOf(fsmtest.Propose(w, volumes.ExternalConnect,
		&volumes.ExternalConnectRequest{ID: "disk", HostSession: volumes.HostSession{HostID: "other"}})))

	stale := w.disk()
	commit(w.world, volumes.ExternalCheck, &volumes.ExternalDisksRequest{IDs: []structs.AttachmentID{"disk", "none"}})
	require.Equal(t, structs.KindConflict, structs.KindOf(fsmtest.Propose(w, commands.ExternalDiskReport,
		&volumes.ExternalReportRequest{Disk: *stale, IfIndex: stale.ModifyIndex})))
	w.settled(func(d *volumes.ExternalDisk) { d.SizeGiB = 2 })
	require.NotEmpty(t, instances.GetInstance(w.state(), w.instance).OperationID, "the guest learns the size")
	w.rest()

	require.NoError(t, w.reserve("late", ""))
	commit(w.world, volumes.ExternalRelease, &volumes.ExternalDisksRequest{IDs: []structs.AttachmentID{"disk", "late"}})
	require.Equal(t, structs.KindConflict, structs.KindOf(w.use("late", "new")))
	require.True(t, volumes.GetExternalDisk(w.state(), "late").Delete)
	require.Equal(t, volumes.ExternalUsed, w.disk().State)

	require.NoError(t, w.detach(w.instance, "data"))
	w.rest()
	w.settled(func(*volumes.ExternalDisk) {})
	require.Equal(t, volumes.ExternalReleased, w.disk().State)
	w.now = w.now.Add(volumes.ExternalGrace)
	w.settled(func(*volumes.ExternalDisk) {})
	require.Nil(t, w.disk())
}

func TestSwapKeepsTheVolumeThatHasTheGuest(t *testing.T) {
	t.Parallel()
	loseHost := func(w *externalWorld) {
		w.down(w.host)
		w.settled(func(*volumes.ExternalDisk) {})
		require.Equal(w.t, volumes.SwapCopying, w.disk().Swap.Phase, "the guest may be on either volume")
		for _, kind := range []instances.OperationKind{instances.OpEvacuate, instances.OpDelete} {
			_, err := w.start(w.instance, kind)
			require.ErrorContains(w.t, err, "is being migrated")
		}
	}
	for name, c := range map[string]struct {
		during func(*externalWorld)
		want   volumes.SwapPhase
	}{
		"success": {func(*externalWorld) {}, volumes.SwapSucceeded},
		"undone": {func(w *externalWorld) {
			w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
				if step == instances.StepSwap {
					return &instances.Outcome{Error: "full"}
				}
				return nil
			}
		}, volumes.SwapFailed},
		"the host returns": {func(w *externalWorld) {
			loseHost(w)
			w.backAll()
			w.settled(func(*volumes.ExternalDisk) {})
		}, volumes.SwapSucceeded},
		"an administrator gives the host up": {func(w *externalWorld) {
			loseHost(w)
			commit(w.world, commands.InstanceReset, &instances.InstanceResetRequest{ID: w.instance,
				VM: instances.VMError, AbandonMove: w.disk().VolumeID, Now: w.now})
		}, volumes.SwapFailed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newExternalWorld(t)
			w.swap()
			c.during(w)
			w.rest()
			require.Equal(t, c.want, w.disk().Swap.Phase)
			require.Len(t, w.disk().Connections, 1)
			require.Equal(t, c.want == volumes.SwapSucceeded, w.disk().AttachmentID() == "second")
		})
	}
}

func TestNoRestartWhileASwapHasNoResult(t *testing.T) {
	t.Parallel()
	w := newExternalWorld(t)
	w.swap()
	w.down(w.host) // the guest has moved to the target, but the report is lost
	w.backAll()
	commit(w.world, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: w.host, Epoch: w.hosts[w.host].epoch,
		Now: w.now, Syncs: []instances.InstanceSync{{InstanceID: w.instance, Power: instances.PowerShutdown,
			LeaseEnded: true, Generation: instances.GetInstance(w.state(), w.instance).Generation}}})
	if op := instances.GetOperation(w.state(), instances.GetInstance(w.state(), w.instance).OperationID); op != nil {
		require.NotEqual(t, instances.OpStart, op.Kind, "the start would define the guest with the old volume")
	}
}

func TestExternalAttachmentCannotBeConnectedHere(t *testing.T) {
	t.Parallel()
	w := newExternalWorld(t)
	require.Error(t, fsmtest.Propose(w, volumes.AttachmentConnect, &volumes.ConnectRequest{ID: "disk", Now: w.now}))
}
