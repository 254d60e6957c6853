package images_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// What is known of an external image is written again and again, counts in no project's usage, and
// is forgotten only as it was seen; an image of this cluster's own is never touched.
func TestExternalImages(t *testing.T) {
	t.Parallel()
	w, ctx := fsmtest.New(), context.Background()
	mirror := func(id structs.ImageID, name string) error {
		_, err := images.ImageMirror.Propose(ctx, w, &images.ImageMirrorRequest{
			Image: images.Image{ID: id, Name: name, ProjectID: "p", Status: images.ImageActive, Size: 5 << 20,
				SHA512: "s",
				Stores: []string{images.StoreGlance}}})
		return err
	}
	image := func(id structs.ImageID) *images.Image { return images.GetImage(w.Store.Snapshot(), id) }
	require.NoError(t, mirror("x", "a"))
	seen := image("x")
	require.NoError(t, mirror("x", "b"))
	require.Equal(t, "b", image("x").Name)
	require.True(t, image("x").External)
	require.Zero(t, images.GetImageUsage(w.Store.Snapshot(), "p")[images.ImageCountTotal])
	require.Nil(t, images.ImageWithBytes(w.Store.Snapshot(), "s"), "the servers need not have it")

	_, err := images.ImageCreate.Propose(ctx, w, &images.ImageCreateRequest{
		Image: images.Image{ID: "own", ProjectID: "p"}})
	require.NoError(t, err)
	require.True(t, structs.IsKind(mirror("own", "a"), structs.KindConflict))

	forget := func(vs ...images.ImageVersion) {
		_, err := images.ImageForget.Propose(ctx, w, &images.ImageForgetRequest{Images: vs})
		require.NoError(t, err)
	}
	forget(images.ImageVersion{ID: "x", IfIndex: seen.ModifyIndex}, images.ImageVersion{
		ID: "own", IfIndex: image("own").ModifyIndex}, images.ImageVersion{ID: "none"})
	require.NotNil(t, image("x"), "it was written since")
	require.NotNil(t, image("own"))

	_, err = images.ImageDelete.Propose(ctx, w, &images.ImageDeleteRequest{ID: "x"})
	require.NoError(t, err)
	require.Equal(t, images.ImageDeleted, image("x").Status, "until it is deleted where it is")
	require.True(t, structs.IsKind(mirror("x", "c"), structs.KindNotFound))
	forget(images.ImageVersion{ID: "x", IfIndex: image("x").ModifyIndex})
	require.Nil(t, image("x"))
}
