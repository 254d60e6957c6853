package commands_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// What the shelving says decides, wherever it is applied: the instance goes off its host at once,
// or stays with the time since when.
func TestShelvedStaysAsLongAsItsShelvingSays(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, time.Hour, -time.Second} {
		w := newWorld(t, 1)
		ids, err := w.create(1)
		require.NoError(t, err)
		w.settle()
		id := ids[0]
		shelve := instances.Operation{ID: "shelve", InstanceID: id, ProjectID: "p", Kind: instances.OpShelve}
		shelve.Args.OffloadAfter, shelve.Args.NewImageID = after, "shelved"
		_, err = commands.OperationCreate.Propose(context.Background(), w, &instances.OperationCreateRequest{
			Now: w.now, Operation: shelve, Image: &images.Image{ID: "shelved", Status: images.ImageActive}})
		require.NoError(t, err)
		w.settle()
		w.check()
		ins := instances.GetInstance(w.Store.Snapshot(), id)
		if after == 0 {
			require.Equal(t, instances.VMShelvedOffloaded, ins.VM)
			require.Zero(t, ins.ShelvedAt)
			require.Equal(t, w.Bytes(t), w.Replay(t))
			continue
		}
		require.Equal(t, instances.VMShelved, ins.VM)
		require.NotZero(t, ins.ShelvedAt)
		require.NotEmpty(t, ins.HostID, "its room is kept")
		_, err = w.start(id, instances.OpShelveOffload)
		require.NoError(t, err)
		w.settle()
		w.check()
		ins = instances.GetInstance(w.Store.Snapshot(), id)
		require.Equal(t, instances.VMShelvedOffloaded, ins.VM)
		require.Zero(t, ins.ShelvedAt)
		require.Empty(t, ins.HostID)
		require.Equal(t, w.Bytes(t), w.Replay(t))
	}
}

// An instance that kept its host is unshelved there: nothing is placed, and nothing of the shelving
// is left.
func TestUnshelvedWhereItIs(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2)
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	before := instances.GetInstance(w.Store.Snapshot(), ids[0])
	shelve := instances.Operation{ID: "shelve", InstanceID: ids[0], ProjectID: "p", Kind: instances.OpShelve}
	shelve.Args.OffloadAfter, shelve.Args.NewImageID = time.Hour, "shelved"
	_, err = commands.OperationCreate.Propose(context.Background(), w, &instances.OperationCreateRequest{
		Now: w.now, Operation: shelve,
		Image: &images.Image{ID: "shelved", Status: images.ImageQueued}})
	require.NoError(t, err)
	w.settle()
	require.NotNil(t, images.GetImage(w.Store.Snapshot(), "shelved"))
	_, err = w.start(ids[0], instances.OpUnshelve)
	require.NoError(t, err)
	w.settle()
	w.check()
	ins := instances.GetInstance(w.Store.Snapshot(), ids[0])
	require.Equal(t, instances.VMActive, ins.VM)
	require.Equal(t, before.HostID, ins.HostID)
	require.Equal(t, before.Generation, ins.Generation)
	require.Zero(t, ins.ShelvedAt)
	require.Empty(t, ins.ShelvedImageID)
	require.Nil(t, images.GetImage(w.Store.Snapshot(), "shelved"))
}

func TestOffloadNeedsTheImage(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpShelveOffload, 0)
	w.report(op.HostID, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: 1, Generation: op.Generation,
		Error: "not now"})
	image := instances.GetInstance(w.Store.Snapshot(), op.InstanceID).ShelvedImageID
	w.Write(func(tx *state.Txn) { images.DropImage(tx, image) })
	_, err := w.start(op.InstanceID, instances.OpShelveOffload)
	require.ErrorContains(t, err, "its guest is the only copy")
	w.run(op.InstanceID, instances.OpUnshelve)
}

func TestImageStaysOnceAnOffloadHasBegun(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpShelveOffload, 0)
	image := instances.GetInstance(w.Store.Snapshot(), op.InstanceID).ShelvedImageID
	deleteImage := func() error {
		_, err := images.ImageDelete.Propose(t.Context(), w, &images.ImageDeleteRequest{ID: image})
		return err
	}
	require.ErrorContains(t, deleteImage(), "only copy")
	w.report(op.HostID, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: 1, Generation: op.Generation,
		Error: "half done"})
	require.ErrorContains(t, deleteImage(), "only copy", "the failed offload may have removed the disk")
	w.run(op.InstanceID, instances.OpShelveOffload)
	require.ErrorContains(t, deleteImage(), "only copy")
}

func TestOffloadFromLostHostNeedsProof(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpShelveOffload, 0)
	w.lose(op.HostID)
	_, err := w.start(op.InstanceID, instances.OpShelveOffload)
	require.ErrorContains(t, err, "is down")
	w.confirmOff(op.HostID)
	w.run(op.InstanceID, instances.OpShelveOffload)
	w.run(op.InstanceID, instances.OpUnshelve)
	require.Equal(t, instances.VMActive, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).VM)
	w.backAll()
	w.check()
}
