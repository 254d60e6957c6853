package image

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestUploadSucceedsIfItsResultIsWrittenAlready(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	stored := images.Image{ID: "a", Status: images.ImageActive, SHA512: "right", Servers: []structs.ServerID{"s1"}}
	_, err := images.ImageUpsert.Propose(t.Context(), core, &images.ImageUpsertRequest{Image: stored, Create: true})
	require.NoError(t, err)
	s, started := New(core, Options{}), &images.Image{ID: "a", Servers: []structs.ServerID{"s1"}}

	require.NoError(t, s.activate(t.Context(), started, nomadlike.BlobSums{SHA512: "right"}, 0, nil, "servers"))
	err = s.activate(t.Context(), started, nomadlike.BlobSums{SHA512: "another"}, 0, nil, "servers")
	require.True(t, structs.IsKind(err, structs.KindConflict), "other data has to be refused: %v", err)
	require.NoError(t, requeue(t.Context(), core, "a", "s1"))
	require.Equal(t, images.ImageActive, images.GetImage(core.Stale(), "a").Status,
		"an active image is not queued again")
}

func TestBlobReaderSeeks(t *testing.T) {
	t.Parallel()
	b := &blobReader{size: 5}
	_, err := b.Seek(-1, io.SeekStart)
	require.Error(t, err)
	at, err := b.Seek(-2, io.SeekEnd)
	require.NoError(t, err)
	require.EqualValues(t, 3, at)
	at, err = b.Seek(5, io.SeekCurrent)
	require.NoError(t, err)
	require.EqualValues(t, 8, at)
	_, err = b.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}
