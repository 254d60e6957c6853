package s3

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if gateway.dir != "" {
			_ = os.RemoveAll(gateway.dir)
		}
		os.Exit(code)
	}))
}

// gateway is Versity's S3 gateway, a real S3 server that keeps objects as files. It is built once
// from its Go module.
var gateway struct {
	once sync.Once
	dir  string
	err  error
}

func build(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs to build an S3 server")
	}
	gateway.once.Do(func() {
		if gateway.dir, gateway.err = os.MkdirTemp("", "kilonova-versitygw-"); gateway.err != nil {
			return
		}
		cmd := exec.Command("go", "build", "-C", "testdata/versitygw", "-o", filepath.Join(gateway.dir, "versitygw"),
			"github.com/versity/versitygw/cmd/versitygw")
		cmd.Stderr = os.Stderr
		gateway.err = cmd.Run()
	})
	require.NoError(t, gateway.err, "cannot build the S3 server")
	return filepath.Join(gateway.dir, "versitygw")
}

// server is a running gateway.
type server struct {
	t    *testing.T
	dir  string
	addr string
	cmd  *exec.Cmd
}

func newServer(t *testing.T) *server {
	t.Helper()
	s := &server{t: t, dir: t.TempDir()}
	require.NoError(t, os.MkdirAll(filepath.Join(s.dir, "images"), 0o755)) // the bucket
	s.addr = testport.Reserve(t)
	s.start()
	t.Cleanup(s.stop)
	return s
}

func (s *server) start() {
	s.t.Helper()
	s.cmd = exec.Command(build(s.t), "--port", s.addr, "--access", "key", "--secret", "secret", "--quiet", "--health",
		"/health", "posix", "--sidecar", s.t.TempDir(), s.dir)
	if testing.Verbose() {
		s.cmd.Stderr = os.Stderr
	}
	require.NoError(s.t, s.cmd.Start())
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	require.Eventually(s.t, func() bool {
		res, err := client.Get("http://" + s.addr + "/health")
		if err != nil {
			return false
		}
		_ = res.Body.Close()
		return res.StatusCode == http.StatusOK
	}, 30*time.Second, 10*time.Millisecond, "no answer from the S3 server")
}

func (s *server) stop() {
	if s.cmd == nil {
		return
	}
	_ = s.cmd.Process.Kill()
	_ = s.cmd.Wait()
	s.cmd = nil
}

func (s *server) store(change func(*Options)) *Store {
	s.t.Helper()
	o := Options{ID: "far", Endpoint: "http://" + s.addr, Bucket: "images", AccessKey: "key", SecretKey: "secret",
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

func TestPutAndOpen(t *testing.T) {
	t.Parallel()
	s, core, ctx := newServer(t), newCore(t), t.Context()
	for _, size := range []int{0, 1, 5 << 20, 12<<20 + 7} { // one part and several parts
		st := s.store(func(o *Options) { o.PartSize = 5 << 20 })
		data := random(size)
		sums := put(t, core, data)
		for range 2 { // the second Put finds the object
			_, err := st.Put(ctx, core, sums)
			require.NoError(t, err)
		}
		sum := sha512.Sum512(data)
		require.FileExists(t, filepath.Join(s.dir, "images", "kilonova", hex.EncodeToString(sum[:])))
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

// TestDamagedObjects damages an object on the S3 server, and then the servers' own copy. Both must
// be detected.
func TestDamagedObjects(t *testing.T) {
	t.Parallel()
	s, core, ctx := newServer(t), newCore(t), t.Context()
	st, data := s.store(nil), random(1<<20)
	sums := put(t, core, data)
	_, err := st.Put(ctx, core, sums)
	require.NoError(t, err)
	file := filepath.Join(s.dir, "images", "kilonova", sums.SHA512)
	bad := bytes.Clone(data)
	bad[12345] ^= 1
	require.NoError(t, os.WriteFile(file, bad, 0o600))
	r, _, err := st.Open(ctx, core, imageOf(sums))
	require.NoError(t, err)
	got, err := io.ReadAll(r)
	require.ErrorContains(t, err, "damaged")
	require.Less(t, len(got), len(data), "the last bytes must be withheld")
	require.NoError(t, r.Close())
	require.NoError(t, os.WriteFile(file, data[:5], 0o600))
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
	require.NoFileExists(t, filepath.Join(s.dir, "images", "kilonova", sums.SHA512))
}

func TestUnavailableServer(t *testing.T) {
	t.Parallel()
	s, core, ctx := newServer(t), newCore(t), t.Context()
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

func TestSweep(t *testing.T) {
	t.Parallel()
	s, core, ctx := newServer(t), newCore(t), t.Context()
	st := s.store(nil)
	named, elsewhere, unnamed := put(t, core, []byte("named")), put(t, core, []byte("elsewhere")),
		put(t, core, []byte("unnamed"))
	for _, sums := range []nomadlike.BlobSums{named, elsewhere, unnamed} {
		_, err := st.Put(ctx, core, sums)
		require.NoError(t, err)
	}
	_, err := st.client.PutObject(ctx, "images", "kilonova/readme", bytes.NewReader([]byte("x")), 1,
		minio.PutObjectOptions{})
	require.NoError(t, err)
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
	require.FileExists(t, filepath.Join(s.dir, "images", "kilonova", "readme"))
}

// TestMemory transfers an image of 384 MiB with bounded memory. The bound is generous because
// garbage of other tests counts too.
func TestMemory(t *testing.T) {
	s, core, ctx := newServer(t), newCore(t), t.Context()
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
