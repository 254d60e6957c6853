package imagecache

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// scripted is a source whose streams are made by successive steps. requests has the received
// requests.
type scripted struct {
	requests []FetchRequest
	steps    []func(req FetchRequest) (*Stream, error)
}

func (s *scripted) fetch(_ context.Context, req FetchRequest) (*Stream, error) {
	step := s.steps[min(len(s.requests), len(s.steps)-1)]
	s.requests = append(s.requests, req)
	return step(req)
}

// gives returns a step that sends data from the source from.
func gives(from string, data []byte) func(FetchRequest) (*Stream, error) {
	return func(req FetchRequest) (*Stream, error) {
		return &Stream{ReadCloser: io.NopCloser(bytes.NewReader(data[req.Offset:])), Size: int64(len(data)),
				From: from},
			nil
	}
}

// breaksAfter returns a step that sends the first n bytes of data and then fails.
func breaksAfter(from string, data []byte, n int64) func(FetchRequest) (*Stream, error) {
	return func(req FetchRequest) (*Stream, error) {
		r := io.MultiReader(bytes.NewReader(data[req.Offset:n]), broken{})
		return &Stream{ReadCloser: io.NopCloser(r), Size: int64(len(data)), From: from}, nil
	}
}

func TestOpenOriginalIsNotPruned(t *testing.T) {
	t.Parallel()
	s, data := &source{}, bytes.Repeat([]byte("0123456789"), 1000)
	var fetched []string
	c := newCache(t, s, func(cfg *Config) { cfg.Fetched = func(sha string) { fetched = append(fetched, sha) } })
	img := image(s.add(data), len(data), "raw")
	e, err := c.Get(t.Context(), img, []string{"raw"})
	require.NoError(t, err)
	e.Release()
	require.Equal(t, []string{img.SHA512}, fetched)
	old := func() {
		at := time.Now().Add(-time.Hour)
		require.NoError(t, os.Chtimes(e.Path, at, at))
	}
	old()
	r, size, err := c.OpenOrigin(img.SHA512)
	require.NoError(t, err)
	require.EqualValues(t, len(data), size)
	st, err := os.Stat(e.Path)
	require.NoError(t, err)
	require.Less(t, time.Since(st.ModTime()), 30*time.Minute, "opening the original must update its last use")
	old()
	removed, err := c.Prune(nil, 0, time.Minute)
	require.NoError(t, err)
	require.Empty(t, removed)
	require.FileExists(t, e.Path)
	_, err = r.Seek(5000, io.SeekStart)
	require.NoError(t, err)
	got, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, data[5000:], got)
	require.NoError(t, r.Close())
	require.Error(t, r.Close(), "a second Close must not release the file again")
	require.Empty(t, c.refs)
	old()
	removed, err = c.Prune(nil, 0, time.Minute)
	require.NoError(t, err)
	require.Len(t, removed, 1)
	_, _, err = c.OpenOrigin(img.SHA512)
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

func TestOpenOriginRefusesOtherFiles(t *testing.T) {
	t.Parallel()
	c := newCache(t, &source{}, nil)
	part := strings.Repeat("a", 128)
	require.NoError(t, os.WriteFile(c.partPath(part), []byte("part"), 0o600))
	for _, sha := range []string{part, strings.Repeat("b", 128), "", "../" + strings.Repeat("a", 125)} {
		_, _, err := c.OpenOrigin(sha)
		require.True(t, structs.IsKind(err, structs.KindNotFound), "%q %v", sha, err)
	}
}

func TestOpenOriginRefusesConvertedImage(t *testing.T) {
	t.Parallel()
	_, other := made(t, "qcow2")
	s := &source{}
	c := newCache(t, s, func(cfg *Config) {
		cfg.Fetched = func(string) { t.Error("fetched of an original that does not stay") }
	})
	img := image(s.add(other), len(other), "qcow2")
	e, err := c.Get(t.Context(), img, []string{"raw"})
	require.NoError(t, err)
	e.Release()
	_, _, err = c.OpenOrigin(img.SHA512)
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

func TestBusySourceIsRetried(t *testing.T) {
	t.Parallel()
	data := []byte("data")
	s := &scripted{}
	for range 20 {
		s.steps = append(s.steps, func(FetchRequest) (*Stream, error) { return nil, ErrBusy })
	}
	s.steps = append(s.steps, gives("", data))
	c := newCache(t, &source{}, func(cfg *Config) {
		cfg.Fetch, cfg.Attempts, cfg.Backoff = s.fetch, 2, 10*time.Microsecond
	})
	e, err := c.Get(t.Context(), image((&source{}).add(data), len(data), "raw"), []string{"raw"})
	require.NoError(t, err)
	e.Release()
	require.Len(t, s.requests, 21)
}

func TestWaitForBusySourceEndsWithContext(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	c := newCache(t, &source{}, func(cfg *Config) {
		cfg.Backoff = time.Hour
		cfg.Fetch = func(context.Context, FetchRequest) (*Stream, error) { cancel(); return nil, ErrBusy }
	})
	img := image((&source{}).add([]byte("x")), 1, "raw")
	_, err := c.Get(ctx, img, []string{"raw"})
	require.ErrorIs(t, err, context.Canceled)
	require.Eventually(t, func() bool { return !c.flights.active(c.originPath(img.SHA512)) }, 5*time.Second,
		time.Millisecond)
	require.Zero(t, c.pending)
}

// A download that one host interrupted continues from another source. The first host is not used
// again.
func TestInterruptedSourceIsAvoided(t *testing.T) {
	t.Parallel()
	data := bytes.Repeat([]byte("0123456789"), 100)
	s := &scripted{steps: []func(FetchRequest) (*Stream, error){breaksAfter("a", data, 300), breaksAfter("", data, 500),
		breaksAfter("b", data, 700), gives("", data)}}
	c := newCache(t, &source{}, func(cfg *Config) { cfg.Fetch = s.fetch })
	img := image((&source{}).add(data), len(data), "raw")
	e, err := c.Get(t.Context(), img, []string{"raw"})
	require.NoError(t, err)
	require.Equal(t, data, read(t, e.Path))
	e.Release()
	request := func(offset int64, avoid ...string) FetchRequest {
		return FetchRequest{SHA512: img.SHA512, Size: img.Size, Offset: offset, Avoid: avoid}
	}
	require.Equal(t, []FetchRequest{request(0), request(300, "a"), request(500, "a"), request(700, "a", "b")},
		s.requests)
}

// Data with a wrong hash is discarded and requested again from servers.
func TestDamagedDataFromHost(t *testing.T) {
	t.Parallel()
	data := bytes.Repeat([]byte("0123456789"), 100)
	wrong := bytes.Clone(data)
	wrong[400] ^= 1
	var c *Cache
	s := &scripted{}
	s.steps = []func(FetchRequest) (*Stream, error){breaksAfter("", data, 300), gives("bad", wrong),
		func(req FetchRequest) (*Stream, error) {
			if names := c.names(t, ""); len(names) > 0 {
				t.Errorf("unexpected files %v before the verification", names)
			}
			return gives("", data)(req)
		}}
	fetched := 0
	c = newCache(t, &source{}, func(cfg *Config) { cfg.Fetch, cfg.Fetched = s.fetch, func(string) { fetched++ } })
	img := image((&source{}).add(data), len(data), "raw")
	e, err := c.Get(t.Context(), img, []string{"raw"})
	require.NoError(t, err)
	require.Equal(t, data, read(t, e.Path))
	e.Release()
	require.Equal(t, FetchRequest{SHA512: img.SHA512, Size: img.Size, Avoid: []string{"bad"}, ServersOnly: true},
		s.requests[2])
	require.Len(t, s.requests, 3)
	require.Equal(t, 1, fetched)
}

// A stream without progress is closed and replaced.
func TestStalledStreamIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		data := bytes.Repeat([]byte("0123456789"), 100)
		stalled := func(req FetchRequest) (*Stream, error) {
			silent := &stream{bytes.NewReader(nil), make(chan struct{}), make(chan struct{}), sync.Once{}}
			return &Stream{ReadCloser: struct {
				io.Reader
				io.Closer
			}{io.MultiReader(bytes.NewReader(data[:300]), silent), silent}, Size: req.Size, From: "a"}, nil
		}
		s := &scripted{steps: []func(FetchRequest) (*Stream, error){stalled, gives("", data)}}
		c := newCache(t, &source{}, func(cfg *Config) { cfg.Fetch, cfg.Stall = s.fetch, 10*time.Millisecond })
		e, err := c.Get(t.Context(), image((&source{}).add(data), len(data), "raw"), []string{"raw"})
		require.NoError(t, err)
		require.Equal(t, data, read(t, e.Path))
		e.Release()
		require.Equal(t, []string{"a"}, s.requests[1].Avoid)
		require.EqualValues(t, 300, s.requests[1].Offset)
	})
}
