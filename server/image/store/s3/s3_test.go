package s3

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestWithRadosGW(t *testing.T) {
	gateway := cephtest.Start(t).StartS3(t)
	t.Run("memory", func(t *testing.T) { testMemory(t, newServer(t, gateway, "memory")) }) // alone
	for name, test := range map[string]func(*testing.T, *server){"put": testPutAndOpen, "damage": testDamagedObjects,
		"unavailable": testUnavailableServer, "sweep": testSweep, "backups": testBackupsGoToTheDefaultStore,
		"restore": testSweepAfterARestore} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newServer(t, gateway, name))
		})
	}
}

// server is a bucket of the gateway, behind a proxy that a test can stop.
type server struct {
	t                     *testing.T
	gateway, addr, bucket string
	proxy                 *http.Server
	client                *minio.Client
}

func newServer(t *testing.T, gateway, bucket string) *server {
	t.Helper()
	s := &server{t: t, gateway: gateway, addr: testport.Reserve(t), bucket: bucket}
	s.start()
	t.Cleanup(s.stop)
	s.client = s.store(nil).client
	require.NoError(t, s.client.MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{}))
	return s
}

func (s *server) start() {
	s.t.Helper()
	l, err := net.Listen("tcp", s.addr)
	require.NoError(s.t, err)
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.gateway})
	forward.Transport = &http.Transport{DisableKeepAlives: true, DisableCompression: true}
	s.proxy = &http.Server{Handler: forward}
	go s.proxy.Serve(l)
}

func (s *server) stop() { _ = s.proxy.Close() }

// write and has bypass the store. name follows its prefix.
func (s *server) write(name string, data []byte) {
	s.t.Helper()
	_, err := s.client.PutObject(s.t.Context(), s.bucket, "kilonova/"+name, bytes.NewReader(data), int64(len(data)),
		minio.PutObjectOptions{})
	require.NoError(s.t, err)
}

func (s *server) has(name string) bool {
	s.t.Helper()
	_, err := s.client.StatObject(s.t.Context(), s.bucket, "kilonova/"+name, minio.StatObjectOptions{})
	require.True(s.t, err == nil || minio.ToErrorResponse(err).Code == "NoSuchKey", "%v", err)
	return err == nil
}

func (s *server) store(change func(*Options)) *Store {
	s.t.Helper()
	o := Options{ID: "far", Endpoint: "http://" + s.addr, Bucket: s.bucket, AccessKey: "key", SecretKey: "secret",
		PathStyle: true, Prefix: "kilonova/"}
	if change != nil {
		change(&o)
	}
	st, err := New(o)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { st.client.CredContext().Client.CloseIdleConnections() })
	return st
}

func newCore(t *testing.T) *coretest.Core {
	t.Helper()
	blobs, err := blob.Open(t.TempDir(), nil)
	require.NoError(t, err)
	core := coretest.New()
	core.BlobStore = blob.Single{Store: blobs, ServerID: "s1"}
	return core
}

// put writes data to the servers' store.
func put(t *testing.T, core nomadlike.Core, data []byte) nomadlike.BlobSums {
	t.Helper()
	w, err := core.Blobs().Create(t.Context())
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	sums, err := w.Commit()
	require.NoError(t, err)
	return sums
}

func imageOf(sums nomadlike.BlobSums) *images.Image {
	return &images.Image{ID: structs.ImageID(sums.SHA512[:8]), Status: images.ImageActive, Size: sums.Size,
		SHA512: sums.SHA512, Stores: []string{"far"}}
}

func random(n int) []byte {
	out := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(out)
	return out
}

func testPutAndOpen(t *testing.T, s *server) {
	core, ctx := newCore(t), t.Context()
	for _, size := range []int{0, 1, 5 << 20, 12<<20 + 7} { // one part and several parts
		st := s.store(func(o *Options) { o.PartSize = 5 << 20 })
		data := random(size)
		sums := put(t, core, data)
		for range 2 { // the second Put finds the object
			_, err := st.Put(ctx, core, sums)
			require.NoError(t, err)
		}
		sum := sha512.Sum512(data)
		require.True(t, s.has(hex.EncodeToString(sum[:])))
		r, n, err := st.Open(ctx, core, imageOf(sums))
		require.NoError(t, err)
		require.EqualValues(t, size, n)
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.Equal(t, sha256.Sum256(data), sha256.Sum256(got))
	}
	_, _, err := s.store(nil).Open(ctx, core, &images.Image{Size: 5, SHA512: "none"})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

// testDamagedObjects damages an object on the S3 server, and then the servers' own copy. Both must
// be detected.
func testDamagedObjects(t *testing.T, s *server) {
	core, ctx := newCore(t), t.Context()
	st, data := s.store(nil), random(1<<20)
	sums := put(t, core, data)
	_, err := st.Put(ctx, core, sums)
	require.NoError(t, err)
	bad := bytes.Clone(data)
	bad[12345] ^= 1
	s.write(sums.SHA512, bad)
	r, _, err := st.Open(ctx, core, imageOf(sums))
	require.NoError(t, err)
	got, err := io.ReadAll(r)
	require.ErrorContains(t, err, "damaged")
	require.Less(t, len(got), len(data), "the last bytes must be withheld")
	require.NoError(t, r.Close())
	s.write(sums.SHA512, data[:5])
	_, _, err = st.Open(ctx, core, imageOf(sums))
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)

	data[0]++
	other := put(t, core, data)
	f, _, err := core.BlobStore.(blob.Single).Store.Open(other.SHA512)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	data[0]--
	require.NoError(t, os.WriteFile(f.Name(), data, 0o600), "damage the servers' copy")
	sums.SHA512 = other.SHA512
	_, err = st.Put(ctx, core, sums)
	require.ErrorContains(t, err, "damaged")
	require.False(t, s.has(sums.SHA512))
}

func testUnavailableServer(t *testing.T, s *server) {
	core, ctx := newCore(t), t.Context()
	sums := put(t, core, []byte("data"))
	for _, st := range []*Store{s.store(func(o *Options) { o.SecretKey = "wrong" }),
		s.store(func(o *Options) { o.Bucket = "none" })} {
		_, err := st.Put(ctx, core, sums)
		require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
		require.NotContains(t, err.Error(), "wrong")
		_, _, err = st.Open(ctx, core, imageOf(sums))
		require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
	}
	st := s.store(nil)
	_, err := st.Put(ctx, core, sums)
	require.NoError(t, err)
	s.stop()
	_, err = st.Put(ctx, core, sums)
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
	_, _, err = st.Open(ctx, core, imageOf(sums))
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
	_, err = st.Sweep(ctx, core, 0)
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
	s.start()
	r, _, err := st.Open(ctx, core, imageOf(sums))
	require.NoError(t, err)
	require.NoError(t, r.Close())
	gone, cancel := context.WithCancel(ctx)
	cancel()
	_, err = st.Put(gone, core, sums)
	require.ErrorIs(t, err, context.Canceled)
}

func testSweep(t *testing.T, s *server) {
	core, ctx := newCore(t), t.Context()
	st := s.store(nil)
	named, elsewhere, unnamed := put(t, core, []byte("named")), put(t, core, []byte("elsewhere")),
		put(t, core, []byte("unnamed"))
	for _, sums := range []nomadlike.BlobSums{named, elsewhere, unnamed} {
		_, err := st.Put(ctx, core, sums)
		require.NoError(t, err)
	}
	s.write("readme", []byte("x"))
	write := func(i *images.Image, create bool) {
		_, err := images.ImageUpsert.Propose(ctx, core, &images.ImageUpsertRequest{Image: *i, Create: create})
		require.NoError(t, err)
	}
	write(imageOf(named), true)
	other := imageOf(elsewhere)
	other.Stores = []string{images.StoreServers}
	write(other, true)
	n, err := st.Sweep(ctx, core, time.Hour)
	require.NoError(t, err)
	require.Zero(t, n, "the objects are too new")
	coming := &images.Image{ID: "coming", Status: images.ImageSaving}
	write(coming, true)
	n, err = st.Sweep(ctx, core, -time.Hour)
	require.NoError(t, err)
	require.Zero(t, n, "an upload may have the same data")
	coming.Status = images.ImageQueued
	write(coming, false)
	n, err = st.Sweep(ctx, core, -time.Hour)
	require.NoError(t, err)
	require.Equal(t, 2, n)
	_, _, err = st.Open(ctx, core, imageOf(unnamed))
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	r, _, err := st.Open(ctx, core, imageOf(named))
	require.NoError(t, err)
	require.NoError(t, r.Close())
	require.True(t, s.has("readme"))
}

// testMemory transfers an image of 384 MiB with bounded memory. The bound is generous because
// garbage of other tests counts too.
func testMemory(t *testing.T, s *server) {
	core, ctx := newCore(t), t.Context()
	st := s.store(func(o *Options) { o.PartSize = 5 << 20 })
	w, err := core.Blobs().Create(ctx)
	require.NoError(t, err)
	chunk := random(1 << 20)
	for range 384 {
		_, err = w.Write(chunk)
		require.NoError(t, err)
	}
	sums, err := w.Commit()
	require.NoError(t, err)
	runtime.GC()
	done, most := make(chan struct{}), make(chan uint64)
	go func() {
		var peak uint64
		for {
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			peak = max(peak, m.HeapInuse)
			select {
			case <-done:
				most <- peak
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	_, err = st.Put(ctx, core, sums)
	require.NoError(t, err)
	r, _, err := st.Open(ctx, core, imageOf(sums))
	require.NoError(t, err)
	_, err = io.Copy(io.Discard, r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	close(done)
	require.Less(t, <-most, uint64(192<<20))
}

func TestOptions(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{"", "s3.example.org", "ftp://x", "http://", "https://u:p@x", "https://x/bucket",
		"https://x?a", "https://x#a"} {
		_, err := New(Options{Endpoint: bad})
		require.ErrorContains(t, err, "is no URL of an S3 server", bad)
	}
	st, err := New(Options{ID: "far", Description: "d", Endpoint: "https://s3.example.org", Bucket: "b"})
	require.NoError(t, err)
	require.Equal(t, []any{"far", "d", "s3"}, []any{st.Info().ID, st.Info().Description, st.Info().Type})
	require.EqualValues(t, 16<<20, st.partSize(0))
	require.LessOrEqual(t, uint64(1<<40)/st.partSize(1<<40), uint64(maxParts))
}
