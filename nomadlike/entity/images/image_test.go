package images_test

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestImageMembers(t *testing.T) {
	t.Parallel()
	w, ctx := fsmtest.New(), context.Background()
	for _, i := range []images.Image{{ID: "i", Visibility: "shared"}, {ID: "j", Visibility: "shared"},
		{ID: "private", Visibility: "private"}} {
		_, err := images.ImageCreate.Propose(ctx, w, &images.ImageCreateRequest{Image: i})
		require.NoError(t, err)
	}
	add := func(id structs.ImageID, p structs.ProjectID, most int) error {
		m, err := images.ImageMemberAdd.Propose(ctx, w, &images.ImageMemberAddRequest{
			ImageID: id, ProjectID: p, Max: most, Now: 7})
		if err == nil {
			require.Equal(t, images.ImageMemberPending, m.Status)
		}
		return err
	}
	set := func(id structs.ImageID, p structs.ProjectID, s images.ImageMemberStatus) error {
		_, err := images.ImageMemberSet.Propose(ctx, w, &images.ImageMemberSetRequest{
			ImageID: id, ProjectID: p, Status: s, Now: 8})
		return err
	}
	remove := func(id structs.ImageID, p structs.ProjectID) error {
		_, err := images.ImageMemberRemove.Propose(ctx, w, &images.ImageMemberRemoveRequest{ImageID: id, ProjectID: p})
		return err
	}
	require.NoError(t, add("i", "b", 2))
	require.NoError(t, add("i", "a", 2))
	require.True(t, structs.IsKind(add("i", "c", 2), structs.KindTooLarge))
	require.True(t, structs.IsKind(add("i", "a", -1), structs.KindConflict))
	require.True(t, structs.IsKind(add("private", "a", -1), structs.KindForbidden))
	require.True(t, structs.IsKind(add("none", "a", -1), structs.KindNotFound))
	require.NoError(t, add("j", "a", -1))
	before := images.GetImageMember(w.Store.Snapshot(), "i", "a")
	require.NoError(t, set("i", "a", images.ImageMemberAccepted))
	require.True(t, structs.IsKind(set("i", "z", images.ImageMemberAccepted), structs.KindNotFound))
	require.Equal(t, images.ImageMemberPending, before.Status, "what somebody read before is not changed")
	rd := w.Store.Snapshot()
	m := images.GetImageMember(rd, "i", "a")
	require.Equal(t, []any{images.ImageMemberAccepted, structs.Time(7), structs.Time(8)},
		[]any{m.Status, m.CreatedAt, m.UpdatedAt})
	require.True(t, images.ImageShared(rd, images.GetImage(rd, "i"), "b"))
	require.False(t, images.ImageShared(rd, images.GetImage(rd, "i"), "c"))
	require.False(t, images.ImageShared(rd, images.GetImage(rd, "i"), ""))

	var snapshot bytes.Buffer
	require.NoError(t, rd.Persist(&snapshot))
	restored := state.NewStore()
	require.NoError(t, restored.Restore(bytes.NewReader(snapshot.Bytes())))
	require.Equal(t, slices.Collect(images.ImageMembers(rd, "i")),
		slices.Collect(images.ImageMembers(restored.Snapshot(), "i")))

	require.NoError(t, remove("i", "b"))
	require.True(t, structs.IsKind(remove("i", "b"), structs.KindNotFound))
	_, err := images.ImageDelete.Propose(ctx, w, &images.ImageDeleteRequest{ID: "i"})
	require.NoError(t, err)
	require.Empty(t, slices.Collect(images.ImageMembers(w.Store.Snapshot(), "i")), "members go with their image")
	require.Len(t, slices.Collect(images.ImageMembers(w.Store.Snapshot(), "j")), 1)
	for _, typ := range []fsm.Type{images.ImageCreate.Type, images.ImageStore.Type, images.ImageMemberAdd.Type,
		images.ImageMemberSet.Type, images.ImageMemberRemove.Type} {
		require.False(t, fsm.Repeatable(typ), "%d", typ)
	}
}

func TestImageLimits(t *testing.T) {
	t.Parallel()
	w, ctx := fsmtest.New(), context.Background()
	const mib = 1 << 20
	limits := images.ImageLimits{images.ImageSizeTotal: 3, images.ImageCountTotal: 3, images.ImageCountUploading: 1}
	create := func(id structs.ImageID, p structs.ProjectID) error {
		_, err := images.ImageCreate.Propose(ctx, w, &images.ImageCreateRequest{
			Image: images.Image{ID: id, ProjectID: p, Status: images.ImageQueued}, Limits: limits})
		return err
	}
	store := func(id structs.ImageID, s images.ImageStatus, announced, size int64) error {
		old := images.GetImage(w.Store.Snapshot(), id)
		i := old.Copy()
		i.Status, i.Size = s, size
		_, err := images.ImageStore.Propose(ctx, w, &images.ImageStoreRequest{
			Image: *i, IfIndex: old.ModifyIndex, Announced: announced, Limits: limits})
		return err
	}
	require.NoError(t, create("a", "p"))
	require.True(t, structs.IsKind(create("a", "p"), structs.KindConflict))
	require.NoError(t, create("b", "p"))
	require.NoError(t, create("c", "p"))
	require.True(t, structs.IsKind(create("d", "p"), structs.KindTooLarge))
	require.NoError(t, create("d", "other"))

	require.NoError(t, store("a", images.ImageSaving, 2*mib, 0))
	err := store("b", images.ImageSaving, 0, 0)
	require.True(t, structs.IsKind(err, structs.KindTooLarge))
	require.ErrorContains(t, err, "Project p is over a limit for [Resource image_count_uploading is over limit of "+
		"1 due to current usage 1 and delta 1]")
	require.NoError(t, store("d", images.ImageSaving, 0, 0), "another project's uploads do not count")
	require.NoError(t, store("a", images.ImageActive, 0, 2*mib))
	require.True(t, structs.IsKind(store("b", images.ImageSaving, 2*mib, 0), structs.KindTooLarge))
	require.NoError(t, store("b", images.ImageSaving, 0, 0), "nothing is announced")
	require.True(t, structs.IsKind(store("b", images.ImageActive, 0, 2*mib), structs.KindTooLarge))
	require.NoError(t, store("b", images.ImageActive, 0, 2*mib-1))
	require.NoError(t, store("a", images.ImageDeactivated, 0, 2*mib), "what is stored is counted already")
	require.Equal(t, images.ImageUsage{images.ImageSizeTotal: 3, images.ImageStageTotal: 0, images.ImageCountTotal: 3,
		images.ImageCountUploading: 0}, images.GetImageUsage(w.Store.Snapshot(), "p"))

	old := images.GetImage(w.Store.Snapshot(), "c")
	_, err = images.ImageStore.Propose(ctx, w, &images.ImageStoreRequest{Image: *old, IfIndex: old.ModifyIndex - 1})
	require.True(t, structs.IsKind(err, structs.KindConflict))
	_, err = images.ImageStore.Propose(ctx, w, &images.ImageStoreRequest{Image: images.Image{ID: "none"}})
	require.True(t, structs.IsKind(err, structs.KindNotFound))
}

// A host's upload whose answer was lost is done again: that must not bring a deactivated image
// back.
func TestImageFinishLeavesDeactivated(t *testing.T) {
	t.Parallel()
	w, ctx := fsmtest.New(), context.Background()
	_, err := images.ImageCreate.Propose(ctx, w, &images.ImageCreateRequest{
		Image: images.Image{ID: "i", Status: images.ImageDeactivated, SHA512: "s"}})
	require.NoError(t, err)
	_, err = images.ImageFinish.Propose(ctx, w, &images.ImageFinishRequest{ID: "i", SHA512: "s"})
	require.NoError(t, err)
	require.Equal(t, images.ImageDeactivated, images.GetImage(w.Store.Snapshot(), "i").Status)
	_, err = images.ImageFinish.Propose(ctx, w, &images.ImageFinishRequest{ID: "i", SHA512: "other"})
	require.True(t, structs.IsKind(err, structs.KindConflict))
}

// EC2's CopyImage shares the data of its source.
func TestCopyOfAnEncryptedImageOutlivesItsSource(t *testing.T) {
	t.Parallel()
	w := fsmtest.New()
	w.Write(func(tx *state.Txn) {
		images.PutImageWithKey(tx, &images.Image{ID: "source", Status: images.ImageActive}, []byte("key"))
	})
	require.NoError(t, fsmtest.Propose(w, images.ImageRegister, &images.ImageRegisterRequest{Source: "source",
		ImageCreateRequest: images.ImageCreateRequest{Image: images.Image{ID: "copy"}}}))
	require.NoError(t, fsmtest.Propose(w, images.ImageDelete, &images.ImageDeleteRequest{ID: "source"}))
	r := w.Store.Snapshot()
	require.Nil(t, images.Key(r, "source"))
	require.Equal(t, "key", string(images.Key(r, "copy")))
	require.True(t, images.GetImage(r, "copy").Encrypted)
}
