package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha512"
	"encoding/hex"
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// farStore is an image store outside of the cluster.
type farStore struct {
	mu      sync.Mutex
	blobs   map[string][]byte
	endless bool // streams opened from now on never end
	breaks  int  // number of the next streams that break off in the middle
}

func (s *farStore) open(_ context.Context, i *images.Image) (io.ReadCloser, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data := s.blobs[i.SHA512]
	switch {
	case s.endless:
		return io.NopCloser(zeros{}), i.Size, nil
	case s.breaks > 0:
		s.breaks--
		return io.NopCloser(io.MultiReader(bytes.NewReader(data[:len(data)/2]), failing{})), i.Size, nil
	}
	return io.NopCloser(bytes.NewReader(data)), i.Size, nil
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

type failing struct{}

func (failing) Read([]byte) (int, error) {
	return 0, structs.Errorf(structs.KindUnavailable, "the store broke off")
}

// farImage creates an image of n random bytes that is stored outside of the cluster.
func (w *world) farImage(n int) (*images.Image, []byte) {
	data := make([]byte, n)
	_, _ = rand.Read(data)
	h := sha512.Sum512(data)
	img := images.Image{ID: structs.ImageID(nomadlike.NewUUID()), Status: images.ImageActive, DiskFormat: "raw",
		ContainerFormat: "bare", Size: int64(n), SHA512: hex.EncodeToString(h[:]), Stores: []string{"far"}}
	_, err := images.ImageCreate.Propose(callContext(w.t), w.srv, &images.ImageCreateRequest{Image: img})
	require.NoError(w.t, err)
	w.far.mu.Lock()
	defer w.far.mu.Unlock()
	if w.far.blobs == nil {
		w.far.blobs = map[string][]byte{}
	}
	w.far.blobs[img.SHA512] = data
	return &img, data
}

// sent returns the number of image bytes that the server has sent to hosts.
func (w *world) sent() int64 {
	r := prometheus.NewPedanticRegistry()
	require.NoError(w.t, r.Register(w.srv.Collector()))
	all, err := r.Gather()
	require.NoError(w.t, err)
	for _, f := range all {
		if f.GetName() == "kilonova_image_sent_bytes_total" {
			return int64(f.Metric[0].Counter.GetValue())
		}
	}
	w.t.Fatal("no metric")
	return 0
}

// sendsToOthers makes the server busy with two endless transfers of the image until the test ends.
func (w *world) sendsToOthers(img *images.Image) {
	w.far.mu.Lock()
	w.far.endless = true
	w.far.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	pool := rpc.NewPool(nil)
	for range 2 {
		var r *blobstream.Reader
		eventually(w.t, "the server ends the transfers that names has opened", func() bool {
			var err error
			r, err = blobstream.Open(ctx, pool, w.addr, "Blob.Read", &blobstream.BlobRequest{
				SHA512: img.SHA512, Host: true})
			return err == nil
		})
		wg.Go(func() {
			defer r.Close()
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for buf := make([]byte, 64<<10); ctx.Err() == nil; <-tick.C {
				_, _ = io.ReadFull(r, buf)
			}
		})
	}
	w.t.Cleanup(func() { cancel(); wg.Wait(); pool.Close() })
	w.far.mu.Lock()
	w.far.endless = false
	w.far.mu.Unlock()
}

// imageHost is a host with an image cache, as in a real agent.
type imageHost struct {
	*agent
	cache *imagecache.Cache

	mu       sync.Mutex
	requests []imagecache.FetchRequest
	from     []string // source of each stream
}

// imageHost starts a host. If over is not nil, it returns the address at which other hosts reach
// this one. If open is not nil, other hosts read from it instead of the cache.
func (w *world) imageHost(name string, over func(addr string) string,
	open func(c *imagecache.Cache, sha string) (io.ReadSeekCloser, int64, error)) *imageHost {
	t := w.t
	a := w.newAgent(w.wire, newNode(t, name))
	if over != nil {
		a.c.cfg.Advertise = over(a.c.cfg.Advertise)
	}
	h := &imageHost{agent: a}
	fetcher := &ImageFetcher{Pool: a.pool, Servers: func() []string { return []string{w.addr} },
		Self: a.c.cfg.Advertise, hostsTimeout: testwait.Timeout}
	var err error
	h.cache, err = imagecache.New(imagecache.Config{Dir: t.TempDir(), Fetched: a.c.ImageFetched,
		Backoff: time.Millisecond, Fetch: func(ctx context.Context,
			req imagecache.FetchRequest) (*imagecache.Stream, error) {
			s, err := fetcher.Fetch(ctx, req)
			if err == nil {
				h.mu.Lock()
				h.requests, h.from = append(h.requests, req), append(h.from, s.From)
				h.mu.Unlock()
			}
			return s, err
		}})
	require.NoError(t, err)
	a.c.cfg.OpenImage = h.cache.OpenOrigin
	if open != nil {
		a.c.cfg.OpenImage = func(sha string) (io.ReadSeekCloser, int64, error) { return open(h.cache, sha) }
	}
	a.c.Start()
	for _, x := range a.hosts {
		eventually(t, "registration", func() bool { return x.currentEpoch() != 0 })
	}
	return h
}

// get fetches the image on the host and compares the data.
func (h *imageHost) get(img *images.Image, data []byte) {
	t := h.w.t
	t.Helper()
	e, err := h.cache.Get(callContext(t), imagecache.ImageOf(img), []string{"raw"})
	require.NoError(t, err)
	defer e.Release()
	got, err := os.ReadFile(e.Path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
}

// first fetches the image on a host and waits until the server refers other hosts to it.
func (w *world) first(h *imageHost, img *images.Image, data []byte) {
	h.get(img, data)
	eventually(w.t, "the report to the server", func() bool {
		return w.front.count("Blob.Fetched") > 0 && len(w.names(img)) == 0
	})
	w.sendsToOthers(img)
	eventually(w.t, "the server names the host", func() bool { return len(w.names(img)) == 1 })
}

// names returns the hosts that the server refers others to. It returns nil if the server sends the
// image itself.
func (w *world) names(img *images.Image) []string {
	r, err := blobstream.Open(callContext(w.t), w.pool, w.addr, "Blob.Read", &blobstream.BlobRequest{
		SHA512: img.SHA512, Host: true})
	if err == nil {
		require.NoError(w.t, r.Close())
		return nil
	}
	var b *blobstream.Busy
	require.ErrorAs(w.t, err, &b)
	return b.Hosts
}

// A second host gets an image from the first one while the server is busy.
func TestImageFromAnotherHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(8 << 20)
	a, b := w.imageHost("a", nil, nil), w.imageHost("b", nil, nil)
	before := w.sent()
	a.get(img, data)
	require.EqualValues(t, img.Size, w.sent()-before, "the first host must get the image from the server")
	require.Equal(t, []string{""}, a.from)
	eventually(t, "the report to the server", func() bool { return w.front.count("Blob.Fetched") == 1 })
	w.sendsToOthers(img)
	eventually(t, "the server names the host", func() bool { return len(w.names(img)) == 1 })
	b.get(img, data)
	require.Equal(t, []string{a.c.cfg.Advertise}, b.from, "want all data from the first host")
	eventually(t, "the server names both", func() bool { return len(w.names(img)) == 2 })
}

// A host that no longer has the image is skipped, and the server stops referring others to it.
func TestHostWithoutImageIsSkipped(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(1 << 20)
	a, b := w.imageHost("a", nil, nil), w.imageHost("b", nil, nil)
	w.first(a, img, data)
	removed, err := a.cache.Prune(nil, 0, 0)
	require.NoError(t, err)
	require.Len(t, removed, 1)
	b.get(img, data)
	require.Equal(t, []string{""}, b.from)
	eventually(t, "only the second is named", func() bool {
		n := w.names(img)
		return len(n) == 1 && n[0] == b.c.cfg.Advertise
	})
}

// gatedReader blocks after some bytes until its gate is opened.
type gatedReader struct {
	io.ReadSeekCloser
	left    int
	reached chan struct{}
	gate    chan struct{}
}

func (r *gatedReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		close(r.reached)
		<-r.gate
		r.left = 1 << 40
	}
	n, err := r.ReadSeekCloser.Read(p[:min(len(p), r.left)])
	r.left -= n
	return n, err
}

// If a host fails during a transfer, the received data is kept and the rest comes from the server.
func TestHostFailsDuringTransfer(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(4 << 20)
	var x *wire
	reached, gate := make(chan struct{}), make(chan struct{})
	a := w.imageHost("a", func(addr string) string { x = newWire(t, addr); return x.addr },
		func(c *imagecache.Cache, sha string) (io.ReadSeekCloser, int64, error) {
			r, size, err := c.OpenOrigin(sha)
			return &gatedReader{ReadSeekCloser: r, left: 1 << 20, reached: reached, gate: gate}, size, err
		})
	b := w.imageHost("b", nil, nil)
	w.first(a, img, data)
	open := sync.OnceFunc(func() { close(gate) })
	defer open() // also if the test fails before, because the first host waits for its readers
	done := make(chan struct{})
	go func() { defer close(done); b.get(img, data) }()
	testwait.Receive(t, reached)
	x.cut()
	open()
	testwait.Receive(t, done)
	require.Equal(t, []string{x.addr, ""}, b.from)
	require.Greater(t, b.requests[1].Offset, int64(0), "want the rest, not the whole image")
	require.LessOrEqual(t, b.requests[1].Offset, int64(1<<20))
	require.Equal(t, []string{x.addr}, b.requests[1].Avoid)
	require.False(t, b.requests[1].ServersOnly)
}

// damaged is a reader that changes a byte in the middle.
type damaged struct {
	io.ReadSeekCloser
	at int64
}

func (r *damaged) Read(p []byte) (int, error) {
	n, err := r.ReadSeekCloser.Read(p)
	if r.at >= 0 && r.at < int64(n) {
		p[r.at] ^= 1
	}
	r.at -= int64(n)
	return n, err
}

// Damaged data from a host is detected and fetched again from the server, which stops referring
// others to that host.
func TestDamagedImageFromHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(4 << 20)
	a := w.imageHost("a", nil, func(c *imagecache.Cache, sha string) (io.ReadSeekCloser, int64, error) {
		r, size, err := c.OpenOrigin(sha)
		return &damaged{r, 3 << 20}, size, err
	})
	b := w.imageHost("b", nil, nil)
	w.first(a, img, data)
	b.get(img, data)
	require.Equal(t, []string{a.c.cfg.Advertise, ""}, b.from)
	require.True(t, b.requests[1].ServersOnly)
	require.Zero(t, b.requests[1].Offset)
	eventually(t, "only the second is named", func() bool {
		n := w.names(img)
		return len(n) == 1 && n[0] == b.c.cfg.Advertise
	})
}

// Data from a host is not used if its image has another size.
func TestHostWithImageOfAnotherSize(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(1 << 20)
	a := w.imageHost("a", nil, func(c *imagecache.Cache, sha string) (io.ReadSeekCloser, int64, error) {
		r, size, err := c.OpenOrigin(sha)
		return r, size - 1, err
	})
	b := w.imageHost("b", nil, nil)
	w.first(a, img, data)
	b.get(img, data)
	require.Equal(t, []string{""}, b.from)
}

// A host sends an image to a limited number of others and refuses the rest, which try again.
func TestHostLimitsTransfers(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(1 << 20)
	a := w.imageHost("a", nil, func(c *imagecache.Cache, sha string) (io.ReadSeekCloser, int64, error) {
		if sha == "endless" {
			return endless{}, 1 << 40, nil
		}
		return c.OpenOrigin(sha)
	})
	b := w.imageHost("b", nil, nil)
	w.first(a, img, data)
	addr := a.c.cfg.Advertise
	var held []*blobstream.Reader
	for range imageReaders {
		r, err := blobstream.Open(callContext(t), b.pool, addr, "Client.ReadImage", &blobstream.BlobRequest{
			SHA512: "endless"})
		require.NoError(t, err)
		held = append(held, r)
	}
	f := &ImageFetcher{Pool: b.pool, Servers: func() []string { return []string{w.addr} }, Self: b.c.cfg.Advertise,
		hostsTimeout: testwait.Timeout}
	req := imagecache.FetchRequest{SHA512: img.SHA512, Size: img.Size}
	_, err := f.Fetch(callContext(t), req)
	require.ErrorIs(t, err, imagecache.ErrBusy)
	s, err := f.Fetch(callContext(t), imagecache.FetchRequest{SHA512: img.SHA512, Size: img.Size, ServersOnly: true})
	require.NoError(t, err, "the server must send the image if the host is busy")
	require.NoError(t, s.Close())
	for _, r := range held {
		require.NoError(t, r.Close())
	}
	b.get(img, data)
	require.Equal(t, []string{addr}, b.from)

	_, err = blobstream.Open(callContext(t), b.pool, addr, "Client.ReadImage", &blobstream.BlobRequest{SHA512: "none"})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

type endless struct{ zeros }

func (endless) Seek(int64, int) (int64, error) { return 0, nil }
func (endless) Close() error                   { return nil }

// A client without an image cache refuses to send images and reports none.
func TestClientWithoutImageCache(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	a := w.agent(newNode(t, "a"))
	a.c.ImageFetched("x")
	require.Empty(t, a.c.fetched)
	_, err := blobstream.Open(callContext(t), w.pool, a.c.cfg.Advertise, "Client.ReadImage", &blobstream.BlobRequest{
		SHA512: "x"})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

// If hosts cannot reach each other, they get the image from the server.
func TestUnreachableHostsFallBackToServer(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(1 << 20)
	var x *wire
	a := w.imageHost("a", func(addr string) string { x = newWire(t, addr); return x.addr }, nil)
	b := w.imageHost("b", nil, nil)
	w.first(a, img, data)
	x.cut()
	b.get(img, data)
	require.Equal(t, []string{""}, b.from)
}

// Hosts get images that are stored outside of the cluster through the servers, even if the store
// interrupts the transfer.
func TestImageFromExternalStore(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	img, data := w.farImage(3 << 20)
	w.far.breaks = 1
	a := w.imageHost("a", nil, nil)
	a.get(img, data)
	require.Equal(t, []string{"", ""}, a.from)
	require.EqualValues(t, img.Size/2, a.requests[1].Offset)
}
