package distribution

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// handoutFew is the maximum number of hosts that read the same image from this server at a time
	// if other hosts have it. Hosts that have the image pass it on, so a few streams are enough to
	// double the number of copies again and again. handoutMany is the maximum while no host has it.
	handoutFew, handoutMany = 2, 4
	// maxReferrals is the maximum number of hosts named in a refusal.
	maxReferrals = 3
	// handoutHosts is the number of hosts remembered for each image, handoutAge the time until a
	// host is forgotten.
	handoutHosts, handoutAge = 64, 10 * time.Minute
	// handoutStuck is the time without progress after which a stream no longer counts as active.
	handoutStuck = 10 * time.Second
)

// handout limits how many hosts read an image from this server at the same time, and refers the
// others to hosts that already have it. The list of those hosts is only a hint and exists only in
// memory: hosts check the hash of what they receive from each other, and return to the server if a
// host that it named does not have the image.
type handout struct {
	bytes atomic.Int64 // sent to hosts

	mu          sync.Mutex
	sends       map[string][]*send                      // running streams by SHA-512
	hosts       map[string]map[structs.HostID]time.Time // by SHA-512: when each host reported that it has the image
	swept       time.Time                               // last sweep of hosts
	clockOffset time.Duration                           // added to the clock by tests
}

// send is one stream to a host.
type send struct {
	h   *handout
	sha string
	at  atomic.Int64 // time of the last progress, in Unix nanoseconds
}

func (h *handout) now() time.Time { return time.Now().Add(h.clockOffset) }

// sent records the progress of a stream.
func (s *send) sent(n int) {
	s.h.bytes.Add(int64(n))
	s.at.Store(time.Now().UnixNano())
}

// admit decides whether a host may read an image from this server now. If so it returns a send,
// which the caller must pass to end. Otherwise it returns nil and the addresses of hosts that may
// have the image. addr returns the address of a host, or "" if the host is not up.
func (h *handout) admit(req *blobstream.BlobRequest, addr func(structs.HostID) string) (*send, []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	active, now := 0, h.now()
	for _, s := range h.sends[req.SHA512] {
		if now.Sub(time.Unix(0, s.at.Load())) < handoutStuck {
			active++
		}
	}
	hosts := h.pickHosts(req, addr)
	if active >= handoutMany || active >= handoutFew && len(hosts) > 0 {
		return nil, hosts
	}
	s := &send{h: h, sha: req.SHA512}
	s.at.Store(time.Now().UnixNano())
	if h.sends == nil {
		h.sends = map[string][]*send{}
	}
	h.sends[s.sha] = append(h.sends[s.sha], s)
	return s, nil
}

// end releases the slot that admit gave out.
func (h *handout) end(s *send) {
	h.mu.Lock()
	defer h.mu.Unlock()
	left := slices.DeleteFunc(h.sends[s.sha], func(o *send) bool { return o == s })
	if h.sends[s.sha] = left; len(left) == 0 {
		delete(h.sends, s.sha)
	}
}

// pickHosts returns the addresses of a few random hosts that have the image, and forgets hosts that no
// longer have it. h.mu must be held.
func (h *handout) pickHosts(req *blobstream.BlobRequest, addr func(structs.HostID) string) []string {
	var out []string
	for id, since := range h.hosts[req.SHA512] {
		a := addr(id)
		if a == "" || slices.Contains(req.Without, a) || h.now().Sub(since) > handoutAge {
			delete(h.hosts[req.SHA512], id)
		} else if !slices.Contains(out, a) { // several hosts may share one client agent
			out = append(out, a)
		}
	}
	if req.NoHosts {
		return nil
	}
	rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out[:min(len(out), maxReferrals)]
}

// addHost records that a host has an image. If that makes too many hosts, it forgets the oldest report.
func (h *handout) addHost(sha string, id structs.HostID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	if now.Sub(h.swept) > handoutAge {
		h.sweep(now)
	}
	of := h.hosts[sha]
	if of == nil {
		if h.hosts == nil {
			h.hosts = map[string]map[structs.HostID]time.Time{}
		}
		of = map[structs.HostID]time.Time{}
		h.hosts[sha] = of
	}
	of[id] = now
	for len(of) > handoutHosts {
		oldest := id
		for other, since := range of {
			if since.Before(of[oldest]) {
				oldest = other
			}
		}
		delete(of, oldest)
	}
}

// sweep removes old reports, so that images that are no longer in use take no memory.
func (h *handout) sweep(now time.Time) {
	h.swept = now
	for sha, of := range h.hosts {
		for id, since := range of {
			if now.Sub(since) > handoutAge {
				delete(of, id)
			}
		}
		if len(of) == 0 {
			delete(h.hosts, sha)
		}
	}
}

// hostAddr returns the address that a host registered for its client agent, or "" if the host is
// not up. Addresses never come from the reports of other hosts, so that a host cannot make others
// connect to an address of its choice.
func (b *Store) hostAddr(id structs.HostID) string {
	if h := instances.GetHost(b.cluster.Stale(), id); h != nil && h.Status == instances.HostUp {
		return h.RPCAddr
	}
	return ""
}

// rpcFetched serves Blob.Fetched, the report of a host that it has an image. This server's state
// may lag behind and refuse a valid report. That is harmless, because reports are only hints.
func (b *Store) rpcFetched(_ context.Context, req *blobstream.BlobFetchedRequest) (*structs.Ack, error) {
	r := b.cluster.Stale()
	if h := instances.GetHost(r, req.HostID); h == nil || h.Epoch != req.Epoch {
		return nil, structs.Errorf(structs.KindConflict, "host %s has a newer session", req.HostID)
	}
	for i := range images.ImagesByBytes(r, req.SHA512) {
		if i.SHA512 == req.SHA512 { // reports about unknown images must not take memory
			b.handout.addHost(req.SHA512, req.HostID)
			return &structs.Ack{}, nil
		}
	}
	return nil, structs.Errorf(structs.KindNotFound, "no image has the SHA-512 %q", req.SHA512)
}
