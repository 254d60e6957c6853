package cinder_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
)

func (w *world) backup() []byte {
	var b bytes.Buffer
	w.core.Write(func(tx *state.Txn) { require.NoError(w.t, tx.Persist(&b)) })
	return b.Bytes()
}

// restoreKeeps restores a backup, and checks that the leader leaves Cinder as it is.
func (w *world) restoreKeeps(backup []byte) {
	before := w.server.Summary()
	_, err := w.core.Restore(w.t.Context(), backup)
	require.NoError(w.t, err)
	w.keeper = w.client.NewKeeper(w.core)
	for range 6 {
		w.round(2 * time.Minute)
	}
	require.Equal(w.t, before, w.server.Summary())
}

func TestRestoreKeepsTheAttachmentOfAnUnshelvedInstance(t *testing.T) {
	w := newWorld(t)
	id := w.boot(rootFromImage)
	w.must(w.Shelve(t.Context(), alice, id))
	backup := w.backup()
	w.must(w.Unshelve(t.Context(), alice, id, nil))
	w.restoreKeeps(backup)
}

func TestRestoreKeepsAVolumeThatWasAttachedAgain(t *testing.T) {
	w := newWorld(t)
	id, data := w.boot(), w.volume()
	w.must(w.attach(id, data))
	require.NoError(t, w.DetachVolume(t.Context(), alice, id, data, true))
	w.core.Drive(w.step)
	w.round(time.Second)
	w.requireCinder("available")
	backup := w.backup() // within ExternalGrace
	w.rest()
	w.must(w.attach(id, data))
	w.restoreKeeps(backup)
}

func TestRestoreKeepsAVolumeThatWasBeingCreated(t *testing.T) {
	w := newWorld(t)
	id := w.boot()
	var backup []byte
	spec := &volumes.DiskSpec{AttachmentID: "a", New: &volumes.Spec{SizeGiB: 1}}
	// The crashing proposer keeps this history from releasing the disk; the lost one has used it, without
	// delete_on_termination, and has detached the volume later.
	require.NoError(t, w.client.As("p1").Reserve(t.Context(), &crashing{Proposer: w.core}, "p1",
		[]cinder.Disk{{InstanceID: id, Spec: spec}}, func() error { backup = w.backup(); return nil }))
	w.restoreKeeps(backup)
}

func TestRestoredSwapEndsWithItsMigration(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	id := w.boot(rootFromImage)
	root, host := w.root(id), w.instance(id).HostID
	require.NoError(t, w.SwapVolume(ctx, admin, id, string(root.VolumeID), w.server.Retype(string(root.VolumeID))))
	backup := w.backup()
	w.rest()
	_, err := w.core.Restore(ctx, backup)
	require.NoError(t, err)
	require.Error(t, w.connect(host, root.ID, true), "the target is gone")
	require.Nil(t, volumes.GetExternalDisk(w.core.Stale(), root.ID).Swap)
	require.Nil(t, volumes.SwappingDisk(w.core.Stale(), id))
}

func TestUnswapDoesNotWaitForALostAttachment(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	id := w.boot(rootFromImage)
	root := w.root(id)
	w.server.Detach(string(root.VolumeID))
	require.NoError(t, w.SwapVolume(ctx, admin, id, string(root.VolumeID), w.server.Retype(string(root.VolumeID))))
	err := w.connect(w.instance(id).HostID, root.ID, false)
	require.False(t, structs.IsKind(err, structs.KindTimeout), "neither a connection nor a refusal")
}

func TestImageOfExternalVolumesDoesNotFreeze(t *testing.T) {
	w := newWorld(t)
	id := w.boot(rootFromImage)
	w.core.Write(func(tx *state.Txn) {
		ins := instances.GetInstance(tx, id).Copy()
		ins.ImageProps = map[string]string{"hw_qemu_guest_agent": "yes"}
		instances.PutInstance(tx, ins)
	})
	_, err := w.Snapshot(t.Context(), alice, id, compute.SnapshotSpec{Name: "copy"})
	require.NoError(t, err)
	if op := instances.GetOperation(w.core.Stale(), w.instance(id).OperationID); op != nil {
		t.Fatalf("step %s follows the snapshots in Cinder", op.Step)
	}
}

func TestRestoreKeepsAVolumeThatWasDetachedToBeKept(t *testing.T) {
	for _, since := range []string{"nothing", "detached", "attached again"} {
		t.Run(since, func(t *testing.T) {
			w, ctx := newWorld(t), t.Context()
			id, data := w.boot(), w.volume()
			_, err := w.AttachVolume(ctx, alice, id, compute.AttachmentSpec{VolumeID: data,
				DeleteOnTermination: true}, true)
			w.must(err)
			backup, want := w.backup(), []string{"available"}
			switch since {
			case "nothing":
				want = nil
			case "detached":
				w.must(w.DetachVolume(ctx, alice, id, data, true))
			default:
				w.must(w.DetachVolume(ctx, alice, id, data, true))
				w.must(w.attach(id, data))
			}
			w.restoreKeeps(backup)
			w.core.Write(func(tx *state.Txn) { volumes.ReleaseInstance(tx, id, false, 0) })
			w.rest()
			w.requireCinder(want...)
		})
	}
}

func TestVolumeThatCinderHasTakenAwayCanBeDetached(t *testing.T) {
	w := newWorld(t)
	id, other, data := w.boot(), w.boot(), w.volume()
	w.must(w.attach(id, data))
	w.server.Detach(data)
	require.ErrorContains(t, w.attach(other, data), "attached to another instance")
	w.rest()
	w.server.Change(data, func(v *cindertest.Volume) { v.Project = "p2" })
	w.must(w.DetachVolume(t.Context(), alice, id, data, true))
	require.Nil(t, volumes.DiskOf(w.core.Stale(), id, structs.VolumeID(data)))
}
