package cluster

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/distribution"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/importer"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// gatedFetch is a fetcher that blocks while its gate is closed.
type gatedFetch struct {
	begun chan struct{}
	once  sync.Once
	data  []byte // nil: it never answers
}

func (f *gatedFetch) Open(ctx context.Context, _ string) (io.ReadCloser, int64, error) {
	f.once.Do(func() { close(f.begun) })
	if f.data == nil {
		<-ctx.Done()
		return nil, 0, ctx.Err()
	}
	return io.NopCloser(bytes.NewReader(f.data)), int64(len(f.data)), nil
}

// imports executes imports on a member until stop is called.
func imports(t *testing.T, m *member, data []byte) (f *gatedFetch, stop func()) {
	t.Helper()
	stores, err := store.NewSet("")
	require.NoError(t, err)
	f = &gatedFetch{begun: make(chan struct{}), data: data}
	e := importer.New(importer.Options{Logger: testLogger(t), Stores: stores, Fetch: f, MaxSize: 1 << 30,
		Lease:  taskLease,
		Limits: func(state.Reader, structs.ProjectID) images.ImageLimits { return nil }})
	ctx, cancel := context.WithCancel(context.Background())
	done, core := make(chan struct{}), m.Server
	go func() { defer close(done); e.Run(ctx, core) }()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return f, stop
}

// beginImport creates an image and the task to import it. With staged data the method is
// glance-direct.
func beginImport(t *testing.T, m *member, staged []byte) {
	t.Helper()
	ctx := testContext(t)
	i := images.Image{ID: "i", Status: images.ImageQueued, DiskFormat: "raw", ContainerFormat: "bare"}
	task := images.ImageTask{ID: "t", ImageID: "i", Status: images.ImageTaskPending, Method: images.ImportDownload,
		URI: "http://x/", Stores: []string{images.StoreServers}, AllMust: true, ServerID: m.id,
		CreatedAt: now(), ExpireAfter: int64(time.Hour)}
	if staged != nil {
		w, err := m.Blobs().Create(ctx)
		require.NoError(t, err)
		_, err = w.Write(staged)
		require.NoError(t, err)
		sums, err := w.Commit()
		require.NoError(t, err)
		i.Servers, err = m.Blobs().Spread(ctx, sums.SHA512)
		require.NoError(t, err)
		i.Status, i.Size, i.SHA512, i.MD5 = images.ImageUploading, sums.Size, sums.SHA512, sums.MD5
		task.Method = images.ImportDirect
	}
	_, err := images.ImageCreate.Propose(ctx, m, &images.ImageCreateRequest{Image: i})
	require.NoError(t, err)
	rd, err := m.Read(ctx)
	require.NoError(t, err)
	index := images.GetImage(rd, "i").ModifyIndex
	i.Status, i.TaskID = images.ImageImporting, "t"
	_, err = images.ImageImportBegin.Propose(ctx, m, &images.ImageImportRequest{Task: task, Image: i, IfIndex: index})
	require.NoError(t, err)
}

func readBlob(t *testing.T, m *member, sha string) string {
	t.Helper()
	r, _, err := m.Blobs().Open(testContext(t), sha)
	require.NoError(t, err)
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	return string(b)
}

// The leader is stopped during an import. Another server completes the import, and the partial data
// of the old leader is removed.
func TestAnImportSurvivesTheLeader(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{})
	l := c.leader()
	f, stop := imports(t, l, nil)
	beginImport(t, l, nil)
	testwait.Receive(t, f.begun)
	require.Equal(t, images.ImageTaskProcessing, images.GetImageTask(l.Stale(), "t").Status)
	rest := c.others(l)
	for _, m := range rest {
		imports(t, m, []byte("downloaded again"))
	}
	stop()
	l.stop()
	next := c.leader()
	require.Eventually(t, func() bool {
		return images.GetImageTask(next.Stale(),
			"t").Status == images.ImageTaskSuccess
	}, testwait.Timeout, 5*time.Millisecond, "another server does it")
	i := images.GetImage(next.Stale(), "i")
	require.Equal(t, []any{images.ImageActive, structs.ImageTaskID(""), int64(16), 2},
		[]any{i.Status, i.TaskID, i.Size, len(i.Servers)})
	require.NotEqual(t, l.id, images.GetImageTask(next.Stale(), "t").ServerID)
	for _, m := range rest {
		require.Equal(t, "downloaded again", readBlob(t, m, i.SHA512))
	}
	l.startWith(options{}, c.join())
	c.requireEqualStates()
}

// Staged data remains available after the loss of the server that received it.
func TestStagedBytesSurviveTheirServer(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{})
	m := c.follower()
	beginImport(t, m, []byte("staged"))
	m.stop()
	l := c.leader()
	for _, m := range c.others(m) {
		imports(t, m, nil)
	}
	require.Eventually(t, func() bool { return images.GetImageTask(l.Stale(), "t").Status == images.ImageTaskSuccess },
		testwait.Timeout, 5*time.Millisecond)
	require.Equal(t, "staged", readBlob(t, l, images.GetImage(l.Stale(), "i").SHA512))
	m.startWith(options{}, c.join())
	c.requireEqualStates()
}

// The data of an image in an external store is read from there, also when a client requests it from
// a server.
func TestBlobsFromAnotherStore(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true})
	l := c.leader()
	_, err := images.ImageCreate.Propose(testContext(t), l, &images.ImageCreateRequest{
		Image: images.Image{ID: "i", Status: images.ImageActive, SHA512: "sum", Size: 4, Stores: []string{"far"}}})
	require.NoError(t, err)
	_, _, err = l.Blobs().Open(testContext(t), "sum")
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	for _, id := range []structs.ImageID{"a", "z"} { // their store has lost them
		_, err = images.ImageCreate.Propose(testContext(t), l, &images.ImageCreateRequest{
			Image: images.Image{ID: id, Status: images.ImageActive, SHA512: "sum", Size: 4, Stores: []string{"far"}}})
		require.NoError(t, err)
	}
	l.Server.blobs.Source = func(_ context.Context, i *images.Image) (io.ReadCloser, int64, error) {
		if i.ID != "i" {
			return nil, 0, structs.Errorf(structs.KindNotFound, "gone")
		}
		return io.NopCloser(bytes.NewReader([]byte("data"))), i.Size, nil
	}
	r, size, err := distribution.OpenBlob(testContext(t), l.pool, l.addr, blobstream.BlobRequest{
		SHA512: "sum", Offset: 1})
	require.NoError(t, err)
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	require.Equal(t, []any{int64(4), "ata"}, []any{size, string(b)})
}
