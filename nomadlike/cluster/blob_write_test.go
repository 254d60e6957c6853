package cluster

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/distribution"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func queuedImage(t *testing.T, m *member, id structs.ImageID) {
	_, err := images.ImageUpsert.Propose(testContext(t), m, &images.ImageUpsertRequest{
		Create: true, Image: images.Image{ID: id, Status: images.ImageQueued}})
	require.NoError(t, err)
}

// A host's snapshot becomes an active image whose bytes most servers have, through any server; what
// breaks off, or comes from an old session, leaves nothing.
func TestHostUploadsImage(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	l := c.leader()
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	ctx := testContext(t)
	data := bytes.Repeat([]byte("0123456789abcdef"), 100_000)
	req := blobstream.BlobWriteRequest{HostID: x.id, Epoch: x.epoch, ImageID: "img", DiskFormat: "qcow2",
		Size: int64(len(data)), VirtualSize: 1 << 30}
	f := c.follower()
	require.True(t, structs.IsKind(distribution.WriteBlob(ctx, f.pool, f.addr, req, bytes.NewReader(data)),
		structs.KindNotFound),
		"there is no such image yet")
	queuedImage(t, l, "img")

	old := req
	old.Epoch = 99
	require.True(t, structs.IsKind(distribution.WriteBlob(ctx, f.pool, f.addr, old, bytes.NewReader(data)),
		structs.KindConflict))
	require.Error(t, distribution.WriteBlob(ctx, f.pool, f.addr, req, bytes.NewReader(data[:1000])),
		"the file is shorter than it was said")
	r, err := f.Read(ctx)
	require.NoError(t, err)
	require.Equal(t, images.ImageQueued, images.GetImage(r, "img").Status)

	for range 2 { // the first answer may be lost
		require.NoError(t, distribution.WriteBlob(ctx, l.pool, f.addr, req, bytes.NewReader(data)))
	}
	r, err = l.Read(ctx)
	require.NoError(t, err)
	img := images.GetImage(r, "img")
	sum := sha512.Sum512(data)
	require.Equal(t, images.ImageActive, img.Status)
	require.Equal(t, hex.EncodeToString(sum[:]), img.SHA512)
	require.EqualValues(t, len(data), img.Size)
	require.EqualValues(t, 1<<30, img.VirtualSize)
	require.GreaterOrEqual(t, len(img.Servers), 2)
	for _, m := range c.members {
		rc, size, err := m.Blobs().Open(ctx, img.SHA512)
		require.NoError(t, err)
		got, err := io.ReadAll(rc)
		require.NoError(t, err)
		require.NoError(t, rc.Close())
		require.EqualValues(t, len(data), size)
		require.Equal(t, data, got)
	}
	_, err = images.ImageFinish.Propose(ctx, l, &images.ImageFinishRequest{ID: "img", SHA512: "other", Now: now()})
	require.True(t, structs.IsKind(err, structs.KindConflict), "an active image's bytes never change")

	// Its host dies in the middle: nothing becomes of it, and the next attempt is as good as the
	// first.
	queuedImage(t, l, "img2")
	req.ImageID = "img2"
	cut, cancel := context.WithCancel(ctx)
	half := io.MultiReader(bytes.NewReader(data[:len(data)/2]),
		readerFunc(func([]byte) (int, error) { cancel(); <-cut.Done(); return 0, cut.Err() }))
	require.Error(t, distribution.WriteBlob(cut, l.pool, f.addr, req, half))
	require.Equal(t, images.ImageQueued, images.GetImage(l.Stale(), "img2").Status)
	require.Eventually(t, func() bool {
		return distribution.WriteBlob(ctx, l.pool, f.addr, req,
			bytes.NewReader(data)) == nil
	},
		testwait.Timeout, 10*time.Millisecond)
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// The bytes of an image that another Image service has go there, and are this cluster's no longer
// than it takes.
func TestHostUploadsExternalImage(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	l, ctx := c.leader(), testContext(t)
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	data := []byte("0123456789abcdef")
	req := blobstream.BlobWriteRequest{HostID: x.id, Epoch: x.epoch, ImageID: "img", DiskFormat: "raw",
		Size: int64(len(data))}
	_, err := images.ImageMirror.Propose(ctx, l, &images.ImageMirrorRequest{
		Image: images.Image{ID: "img", Status: images.ImageQueued, Stores: []string{images.StoreGlance}}})
	require.NoError(t, err)
	write := func() error { return distribution.WriteBlob(ctx, l.pool, l.addr, req, bytes.NewReader(data)) }
	requireKind(t, write(), structs.KindNotSupported, "is not configured for")

	var got []byte
	fails := structs.Errorf(structs.KindUnavailable, "not now")
	l.blobs.Sink = func(_ context.Context, i *images.Image, format string, sums nomadlike.BlobSums,
		r io.ReadSeeker) error {
		require.Equal(t, []any{structs.ImageID("img"), "raw", int64(len(data))}, []any{i.ID, format, sums.Size})
		if fails != nil {
			return fails
		}
		got, err = io.ReadAll(r)
		return err
	}
	requireKind(t, write(), structs.KindUnavailable, "not now")
	require.Equal(t, images.ImageQueued, images.GetImage(l.Stale(), "img").Status)
	fails = nil
	require.NoError(t, write())
	require.Equal(t, data, got)
	img := images.GetImage(l.Stale(), "img")
	require.Equal(t, []any{images.ImageActive, []string{images.StoreGlance}}, []any{img.Status, img.StoreIDs()})
	require.Nil(t, images.ImageWithBytes(l.Stale(), img.SHA512), "the servers need not have it")
	_, err = images.ImageDelete.Propose(ctx, l, &images.ImageDeleteRequest{ID: "img"})
	require.NoError(t, err)
	requireKind(t, write(), structs.KindNotFound, "deleted meanwhile")
}
