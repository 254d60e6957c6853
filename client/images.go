package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// imageReaders is the maximum number of hosts that read images from this one at the same time.
	imageReaders = 4
	// serverTimeout is the maximum time until a server sends the first data. defaultHostsTimeout is
	// the same for all hosts together that a server has named.
	serverTimeout, defaultHostsTimeout = 30 * time.Second, 5 * time.Second
	// announceTimeout is the maximum time for the report to the servers that an image was fetched.
	announceTimeout = 5 * time.Second
)

// readImage serves Client.ReadImage: another host reads an image from the cache of this machine.
func (c *Client) readImage(_ context.Context, st rpc.Stream) error {
	var req blobstream.BlobRequest
	if err := st.Recv(&req); err != nil {
		return err
	}
	if c.cfg.OpenImage == nil {
		return structs.Errorf(structs.KindNotFound, "this client has no image cache")
	}
	select {
	case c.imageReads <- struct{}{}:
		defer func() { <-c.imageReads }()
	default:
		return st.Send(&blobstream.BlobChunk{Busy: true})
	}
	r, size, err := c.cfg.OpenImage(req.SHA512)
	if err != nil {
		return err
	}
	defer r.Close()
	return blobstream.Send(st, r, size, req.Offset, nil)
}

// ImageFetched reports to the servers that other hosts can read an image here. It does not block.
// If many reports are waiting already, it drops this one, because reports are only hints.
func (c *Client) ImageFetched(sha512 string) {
	if c.cfg.OpenImage == nil {
		return
	}
	select {
	case c.fetched <- sha512:
	default:
	}
}

// announceFetched reports fetched images to all servers, because each of them keeps its own list of
// hosts. Failed reports are not repeated: other hosts then get the image from a server.
func (c *Client) announceFetched(ctx context.Context) {
	for {
		var req blobstream.BlobFetchedRequest
		select {
		case req.SHA512 = <-c.fetched:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		for id, h := range c.hosts { // any host will do: all have the address of this agent
			if e := h.currentEpoch(); e != 0 {
				req.HostID, req.Epoch = id, e
				break
			}
		}
		c.mu.Unlock()
		if req.Epoch == 0 {
			continue
		}
		tctx, cancel := context.WithTimeout(ctx, announceTimeout)
		var wg sync.WaitGroup
		for _, addr := range c.cfg.Servers() {
			wg.Go(func() {
				if _, err := rpc.Call[structs.Ack](tctx, c.cfg.Pool, addr, "Blob.Fetched", &req); err != nil {
					c.logger.Debug("cannot report a fetched image to a server", "server", addr, "sha512",
						req.SHA512, "error", err)
				}
			})
		}
		wg.Wait()
		cancel()
	}
}

// ImageFetcher fetches images for the cache of a host. It reads them from servers, and from other
// hosts that the servers name when they are busy.
type ImageFetcher struct {
	Pool    *rpc.Pool
	Servers func() []string // returns the RPC addresses of the servers that are alive
	Self    string          // RPC address of this agent

	hostsTimeout time.Duration // 0 means defaultHostsTimeout; longer in tests on busy machines
}

// Fetch implements imagecache.Config.Fetch. It only connects to hosts whose addresses it got from a
// server, and to each of them once per image. If they fail, the data comes from a server. Fetch
// does not verify the data; the cache does, and sets ServersOnly after a wrong hash.
func (f *ImageFetcher) Fetch(ctx context.Context, req imagecache.FetchRequest) (*imagecache.Stream, error) {
	r := &search{f: f, req: req, tried: append([]string{f.Self}, req.Avoid...), without: slices.Clone(req.Avoid)}
	err := error(structs.Errorf(structs.KindUnavailable, "no server is known to fetch images from"))
	busy := false
	for _, addr := range f.Pool.Rank(f.Servers()) {
		s, serr := r.from(ctx, addr)
		if serr == nil {
			return s, nil
		}
		busy, err = busy || errors.Is(serr, imagecache.ErrBusy), serr
	}
	if busy {
		return nil, imagecache.ErrBusy
	}
	return nil, err
}

// search is one attempt to find a source for an image.
type search struct {
	f        *ImageFetcher
	req      imagecache.FetchRequest
	tried    []string // hosts that must not be used again
	without  []string // hosts that do not have the image
	hostBusy bool     // some host has the image, but is busy
}

// from requests the image from a server, and from the hosts that the server names. It returns
// ErrBusy if all sources are busy.
func (r *search) from(ctx context.Context, server string) (*imagecache.Stream, error) {
	for noHosts := r.req.ServersOnly; ; noHosts = true {
		req := &blobstream.BlobRequest{SHA512: r.req.SHA512, Offset: r.req.Offset, Host: true, NoHosts: noHosts,
			Sure: r.req.ServersOnly, Without: r.without}
		pctx, opened, cancel := withOpenTimeout(ctx, serverTimeout)
		s, err := blobstream.Open(pctx, r.f.Pool, server, "Blob.Read", req)
		if err == nil {
			opened()
			return &imagecache.Stream{ReadCloser: closer{s, cancel}, Size: s.Size}, nil
		}
		cancel()
		var b *blobstream.Busy
		if !errors.As(err, &b) {
			return nil, err
		}
		if noHosts || len(b.Hosts) == 0 {
			return nil, imagecache.ErrBusy
		}
		if s := r.fromHosts(ctx, b.Hosts); s != nil {
			return s, nil
		}
		if r.hostBusy || ctx.Err() != nil {
			return nil, imagecache.ErrBusy
		}
	}
}

// fromHosts requests the image from hosts in turn. It returns nil if none of them sends it.
func (r *search) fromHosts(ctx context.Context, addrs []string) *imagecache.Stream {
	pctx, opened, cancel := withOpenTimeout(ctx, cmp.Or(r.f.hostsTimeout, defaultHostsTimeout))
	for _, addr := range addrs {
		if slices.Contains(r.tried, addr) {
			continue
		}
		r.tried = append(r.tried, addr)
		s, err := blobstream.Open(pctx, r.f.Pool.Clients(), addr, "Client.ReadImage", &blobstream.BlobRequest{
			SHA512: r.req.SHA512, Offset: r.req.Offset})
		var b *blobstream.Busy
		switch {
		case err == nil && s.Size == r.req.Size:
			opened()
			return &imagecache.Stream{ReadCloser: closer{s, cancel}, Size: s.Size, From: addr}
		case err == nil:
			_ = s.Close()
			r.without = append(r.without, addr)
		case errors.As(err, &b):
			r.hostBusy = true
		case structs.IsKind(err, structs.KindNotFound):
			r.without = append(r.without, addr)
		}
	}
	cancel()
	return nil
}

// withOpenTimeout returns a context that is canceled after d, unless opened is called before. The
// caller must call cancel at the end.
func withOpenTimeout(ctx context.Context,
	d time.Duration) (_ context.Context, opened func(), cancel context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	t := time.AfterFunc(d, end)
	return ctx, func() { t.Stop() }, func() { t.Stop(); end() }
}

// closer closes a stream and cancels its context.
type closer struct {
	*blobstream.Reader
	cancel context.CancelFunc
}

func (c closer) Close() error {
	defer c.cancel()
	return c.Reader.Close()
}
