package cinder_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
)

func TestAttachGrowAndDetach(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	id, data := w.boot(), w.volume()
	require.NoError(t, w.attach(id, data))
	w.requireCinder("reserved @")
	w.rest()
	w.requireCinder(w.at(id))
	require.Equal(t, &volumes.ConnectionInfo{Limits: volumes.Limits{TotalIOPS: 100}, ISCSI: &volumes.ISCSIInfo{
		Portal: "192.0.2.1:3260", IQN: "iqn.2010-10.org.openstack:" + data, LUN: 1, User: "user",
		Password: cindertest.Password}}, w.info)
	disk := func() *volumes.Attachment { return volumes.DiskOf(w.core.Stale(), id, structs.VolumeID(data)) }
	require.NotContains(t, fmt.Sprint(volumes.GetExternalDisk(w.core.Stale(), disk().ID)), cindertest.Password)
	for h := range instances.Hosts(w.core.Stale()) {
		err := w.connect(h.ID, disk().ID, false)
		require.Equal(t, h.ID != w.instance(id).HostID, structs.IsKind(err, structs.KindForbidden), "%v", err)
	}

	w.server.Change(data, func(v *cindertest.Volume) { v.Size = 2 })
	_, err := w.ExternalEvents(ctx, admin,
		[]compute.ExternalEvent{{Name: "volume-extended", InstanceID: id, Tag: &data}})
	w.must(err)
	require.EqualValues(t, 2, disk().Disk.SizeGiB)
	w.server.Change(data, func(v *cindertest.Volume) { v.Size = 3 })
	for range 3 {
		w.round(time.Minute)
	}
	w.rest()
	require.EqualValues(t, 3, disk().Disk.SizeGiB, "the leader finds a growth without its event")

	require.NoError(t, w.DetachVolume(ctx, alice, id, data, true))
	w.core.Drive(w.step)
	w.must(w.attach(id, data)) // before the leader has deleted the old attachment
	w.requireCinder(w.at(id))
	w.must(w.DetachVolume(ctx, alice, id, data, true))
	w.requireCinder("available")
	require.Empty(t, slices.Collect(volumes.ExternalDisks(w.core.Stale())))
}

func TestRefusedVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id, other, used := w.boot(), w.boot(), w.volume()
	w.must(w.attach(other, used))
	for want, volume := range map[string]string{
		"could not be found": w.server.Add(cindertest.Volume{Project: "p2"}),
		"is encrypted":       w.server.Add(cindertest.Volume{Project: "p1", Encrypted: true}),
		"status is in-use":   used,
	} {
		require.ErrorContains(t, w.attach(id, volume), want)
	}
	w.must(w.attach(id, w.server.Add(cindertest.Volume{Project: "p1", Protocol: "fibre_channel"})))
	require.True(t, slices.ContainsFunc(slices.Collect(instances.OperationsOfInstance(w.core.Stale(), id)),
		func(op *instances.Operation) bool { return op.Status == instances.OpFailed }))
	w.requireCinder("available", "available", "available", w.at(other))
}

func TestMultiattach(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	first, second, shared := w.boot(), w.boot(), w.server.Add(cindertest.Volume{Project: "p1", Multiattach: true})
	w.must(w.attach(first, shared))
	w.must(w.attach(second, shared))
	w.requireCinder(w.at(first) + " @" + w.instance(second).Host)
	w.must(w.Delete(t.Context(), alice, first))
	w.requireCinder(w.at(second))
}

// live takes an instance with a root volume through all moves and a swap, and deletes it.
func (w *world) live(id structs.InstanceID) {
	ctx := w.t.Context()
	moved := func(err error) {
		w.t.Helper()
		w.must(err)
		w.requireCinder(w.at(id))
	}
	_, err := w.LiveMigrate(ctx, admin, id, compute.LiveMigrateSpec{BlockMigration: true})
	moved(err)
	moved(w.Migrate(ctx, admin, id, ""))
	moved(w.RevertResize(ctx, admin, id))
	w.must(w.Shelve(ctx, alice, id))
	w.requireCinder("reserved @")
	moved(w.Unshelve(ctx, alice, id, nil))

	source := instances.GetHost(w.core.Stale(), w.instance(id).HostID)
	require.NoError(w.t, w.core.FenceHost(ctx, source, structs.TimeOf(w.now)))
	w.server.Log()
	moved(w.Evacuate(ctx, admin, id, compute.EvacuateSpec{}))
	require.Equal(w.t, []string{"disconnect " + source.Name, "connect " + w.instance(id).Host}, w.server.Log()[:2])

	root := string(w.root(id).VolumeID)
	target := w.server.Retype(root)
	if err = w.SwapVolume(ctx, admin, id, root, target); structs.IsKind(err, structs.KindUnavailable) {
		err = w.SwapVolume(ctx, admin, id, root, target)
	}
	w.must(err)
	w.requireCinder("in-use success @" + w.instance(id).Host)
	w.must(w.Delete(ctx, alice, id))
}

// TestEveryRequestFailsInTurn loses each request of an instance's life, and then each answer.
func TestEveryRequestFailsInTurn(t *testing.T) {
	t.Parallel()
	for _, fault := range []cindertest.Fault{cindertest.LostRequest, cindertest.LostAnswer} {
		for failing, requests := 1, 1; failing <= requests; failing++ {
			w := newWorld(t)
			requests = 0
			w.server.Fail(func() cindertest.Fault {
				if requests++; requests == failing {
					return fault
				}
				return cindertest.None
			})
			id, err := w.create(rootFromImage)
			if w.rest(); err != nil {
				id = w.boot(rootFromImage)
			}
			w.requireCinder(w.at(id))
			w.live(id)
			w.requireCinder()
		}
	}
}

// crashing is a server that ends after its first proposal.
type crashing struct {
	fsm.Proposer
	proposed bool
}

func (c *crashing) Propose(ctx context.Context, t fsm.Type, body []byte) (uint64, any, error) {
	if c.proposed {
		return 0, nil, errors.New("crashed")
	}
	c.proposed = true
	return c.Proposer.Propose(ctx, t, body)
}

func TestReservationsOfACrashedServerExpire(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	require.NoError(t, w.client.As("p1").Reserve(t.Context(), &crashing{Proposer: w.core}, "p1", []cinder.Disk{
		{InstanceID: "i", Spec: &volumes.DiskSpec{AttachmentID: "a", VolumeID: structs.VolumeID(w.volume())}},
		{InstanceID: "i", Spec: &volumes.DiskSpec{AttachmentID: "b", New: &volumes.Spec{SizeGiB: 1}}},
	}, func() error { return nil }))
	w.round(time.Second)
	w.requireCinder("available", "reserved @")
	w.rest()
	w.requireCinder("available")
}

func TestDeleteWhileCinderIsDown(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.boot(rootFromImage,
		compute.BlockDevice{SourceType: "blank", DestinationType: "volume", Size: 1, BootIndex: -1})
	w.server.Fail(func() cindertest.Fault { return cindertest.LostRequest })
	require.NoError(t, w.Delete(t.Context(), alice, id))
	w.core.Drive(w.step)
	w.round(time.Hour)
	require.True(t, w.instance(id).Deleted())
	dutytest.Fails(t, "of instance "+string(id), w.client.NewKeeper(w.core).Round)
	w.server.Fail(nil)
	w.keeper = w.client.NewKeeper(w.core)
	w.rest()
	w.requireCinder("available")
}

func TestFailuresAreUndone(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	id := w.boot(rootFromImage)
	w.fail = map[instances.StepName]string{instances.StepSpawn: "no", instances.StepPrepare: "no",
		instances.StepSwap: "no", instances.StepAttach: "no"}
	w.boot(rootFromImage)
	w.must(w.attach(id, w.volume()))
	_, err := w.LiveMigrate(ctx, admin, id, compute.LiveMigrateSpec{BlockMigration: true})
	w.must(err)
	w.requireCinder("available", w.at(id))

	root := string(w.root(id).VolumeID)
	target := w.server.Retype(root)
	require.ErrorContains(t, w.SwapVolume(ctx, admin, id, root, root), "is not the target")
	w.must(w.SwapVolume(ctx, admin, id, root, target))
	w.requireCinder("available", "in-use error @"+w.instance(id).Host)
}

func TestLostAttachmentIsReplaced(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.boot(rootFromImage)
	w.server.Detach(string(w.root(id).VolumeID))
	w.must(w.Reboot(t.Context(), alice, id, true))
	w.requireCinder(w.at(id))
}

func TestRefreshReplacesTheAttachment(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	id := w.boot(rootFromImage)
	root := w.root(id)
	attachment := func() string { return volumes.GetExternalDisk(w.core.Stale(), root.ID).AttachmentID() }
	require.True(t, structs.IsKind(w.RefreshVolume(ctx, admin, id, root.VolumeID), structs.KindConflict))
	for _, settle := range []func(){w.rest, func() {}} {
		old := attachment()
		w.must(w.Stop(ctx, alice, id))
		require.Error(t, w.RefreshVolume(ctx, alice, id, root.VolumeID))
		require.NoError(t, w.RefreshVolume(ctx, admin, id, root.VolumeID))
		settle()
		w.must(w.Start(ctx, alice, id))
		w.requireCinder(w.at(id))
		require.NotEqual(t, old, attachment())
	}
}

// A user can delete the reservation of a shelved instance, and transfer its volume.
func TestVolumeOfAnotherProjectIsLeftAlone(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	id := w.boot(rootFromImage)
	w.must(w.Shelve(ctx, alice, id))
	root := string(w.root(id).VolumeID)
	w.server.Detach(root)
	w.server.Change(root, func(v *cindertest.Volume) { v.Project = "p2" })
	require.NoError(t, w.Unshelve(ctx, alice, id, nil))
	w.core.Drive(w.step)
	require.NotEqual(t, instances.VMActive, w.instance(id).VM)
	w.must(w.Delete(ctx, alice, id))
	w.requireCinder("available")
}

func TestImageOfAnInstanceOnVolumes(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	id, err := w.create(rootFromImage)
	require.NoError(t, err)
	w.core.Drive(w.step)
	w.requireCinder(w.at(id)) // Cinder takes no snapshot of a volume that is attaching
	require.ErrorContains(t, w.Rebuild(ctx, alice, id, compute.RebuildSpec{ImageID: imageID, Reimage: true}),
		"external Block Storage service")
	w.must(w.Rebuild(ctx, alice, id, compute.RebuildSpec{ImageID: imageID}))
	image, err := w.Snapshot(ctx, alice, id, compute.SnapshotSpec{Name: "copy"})
	w.must(err)
	created, err := w.Create(ctx, alice, compute.CreateSpec{Name: "copy", FlavorID: "1", ImageID: string(image)})
	w.must(err)
	require.True(t, w.instance(created.IDs[0]).Flavor.RootOnVolume)
	require.ElementsMatch(t, []string{w.at(id), w.at(created.IDs[0])}, w.server.Summary())
}

func TestVolumeOfAnOffloadedInstance(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	id, data := w.boot(rootFromImage), w.volume()
	w.must(w.Shelve(ctx, alice, id))
	w.must(w.attach(id, data))
	for range 3 { // the leader compares again
		w.requireCinder("in-use @", "reserved @")
		w.round(time.Hour)
	}
	w.must(w.DetachVolume(ctx, alice, id, data, true))
	w.requireCinder("available", "reserved @")
	w.must(w.attach(id, data))
	w.must(w.Unshelve(ctx, alice, id, nil))
	w.requireCinder(w.at(id), w.at(id))
	w.must(w.Shelve(ctx, alice, id))
	w.requireCinder("reserved @", "reserved @")
}
