package client

import (
	"context"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Intervals at which a host asks its stores how full they are, and one with a problem whether it works.
const (
	factsPeriod   = time.Minute
	problemPeriod = 5 * time.Second
)

// AddStore gives the host a volume store, which open creates. copies is the number of copies of a
// volume whose type does not say. It must be called before Start.
func (h *Host) AddStore(name string, copies int, open func(volume.Cluster) (volume.Store, error)) error {
	s, err := open(storeCluster{h, name})
	if err == nil {
		h.volumes.AddStore(name, s, copies)
	}
	return err
}

// serveVolumes reports the host's stores, follows its assignments and reports their outcomes, until
// ctx or the session ends.
func (h *Host) serveVolumes(ctx context.Context, epoch uint64) {
	session := volumes.HostSession{HostID: h.cfg.ID, Epoch: epoch}
	report := func(r volumes.ReportRequest) error {
		r.HostSession = session
		return deliver(ctx, h, "Volume.Report", &r)
	}
	facts, ok := h.announceStores(ctx, session)
	if !ok {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		h.follow(ctx, "volumes", func(addr string) error { return h.watchVolumes(ctx, addr, session) })
	})
	wg.Go(func() { h.watchStores(ctx, facts, report) })
	for { // Delivery fails when the session has ended. The next one reports everything again.
		select {
		case <-h.volumes.Reports():
			for part := range slices.Chunk(h.volumes.Outcomes(), maxReport) {
				halve(part, func(o []volumes.Outcome) error { return report(volumes.ReportRequest{Outcomes: o}) })
			}
		case <-ctx.Done():
			return
		}
	}
}

// watchStores reports the stores whenever they differ from the last report, until ctx ends.
func (h *Host) watchStores(ctx context.Context, last []volumes.StoreFacts, report func(volumes.ReportRequest) error) {
	for {
		period := factsPeriod
		if slices.ContainsFunc(last, func(f volumes.StoreFacts) bool { return f.Problem != "" }) {
			period = problemPeriod
		}
		if !wait.Sleep(ctx, period) {
			return
		}
		if now := h.volumes.Facts(ctx); !slices.EqualFunc(last, now, volumes.StoreFacts.Near) {
			last = now
			_ = report(volumes.ReportRequest{Stores: &now})
		}
	}
}

// announceStores reports the stores until the cluster has them, which it cannot before all servers
// are upgraded to a version with volumes. It returns false if ctx ends first.
func (h *Host) announceStores(ctx context.Context, session volumes.HostSession) ([]volumes.StoreFacts, bool) {
	backoff := wait.Backoff{Min: minRetry, Max: maxRetry}
	for {
		facts := h.volumes.RecentFacts(ctx)
		_, err := call[structs.Ack](ctx, h.c, "Volume.Report", &volumes.ReportRequest{HostSession: session,
			Stores: &facts})
		if err == nil {
			return facts, true
		}
		h.c.logger.Debug("cannot report the volume stores, retrying", "host", h.cfg.Name, "error", err)
		if !backoff.Sleep(ctx) {
			return nil, false
		}
	}
}

// watchVolumes receives assignments from the server at addr until the stream ends.
func (h *Host) watchVolumes(ctx context.Context, addr string, session volumes.HostSession) error {
	st, err := h.c.cfg.Pool.OpenStream(ctx, addr, "Volume.Watch")
	if err != nil {
		return err
	}
	defer st.Close()
	if err := st.Send(&session); err != nil {
		return err
	}
	for {
		var b volumes.AssignmentBatch
		if err := st.Recv(&b); err != nil {
			return err
		}
		if h.volumes.Apply(&b); b.All {
			report := &volumes.ReportRequest{HostSession: session, Unknown: new(h.volumes.Compare(ctx))}
			// Delivery fails when the session has ended. The next one reports again.
			_ = deliver(ctx, h, "Volume.Report", report)
		}
	}
}

// storeCluster implements volume.Cluster for one store of a host.
type storeCluster struct {
	h    *Host
	name string
}

func (s storeCluster) Layout(ctx context.Context, id structs.VolumeID) (*volumes.Layout, error) {
	return call[volumes.Layout](ctx, s.h.c, "Volume.Layout", &volumes.LayoutRequest{HostID: s.h.cfg.ID, VolumeID: id,
		Store: s.name})
}

func (s storeCluster) MayRead(ctx context.Context, peer structs.HostID, id structs.VolumeID) error {
	_, err := call[volumes.Layout](ctx, s.h.c, "Volume.Layout", &volumes.LayoutRequest{HostID: s.h.cfg.ID, VolumeID: id,
		Reader: peer, Store: s.name})
	return err
}

func (s storeCluster) ChangeCopies(ctx context.Context, c *volumes.CopyChange) (*volumes.Layout, error) {
	return call[volumes.Layout](ctx, s.h.c, "Volume.ChangeCopies", &volumes.CopyChangeRequest{HostID: s.h.cfg.ID,
		Change: *c})
}

func (s storeCluster) Dial(ctx context.Context, host structs.HostID) (net.Conn, error) {
	addr, err := call[volumes.Address](ctx, s.h.c, "Volume.Address", &volumes.AddressRequest{HostID: s.h.cfg.ID,
		Peer: host})
	if err != nil {
		return nil, err
	}
	ctx = rpc.VerifyCallee(ctx, func(peer rpc.Identity) error { return peer.ActsFor(host) })
	st, err := s.h.c.cfg.Pool.Clients().OpenStream(ctx, addr.RPC, "Client.Volume")
	if err != nil {
		return nil, err
	}
	if err := st.Send(&volumes.PeerRequest{From: s.h.cfg.ID, To: host, Store: s.name}); err != nil {
		st.Close()
		return nil, structs.Errorf(structs.KindUnavailable, "cannot reach the store of host %s: %w", host, err)
	}
	return &streamConn{stream: st, close: st.Close}, nil
}

// manageable serves Client.Manageable.
func (c *Client) manageable(ctx context.Context, req *volumes.ManageableRequest) (*volumes.ManageableList, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	found, err := h.volumes.Manageable(ctx, req)
	return &volumes.ManageableList{Found: found}, err
}

// volumePath serves Client.VolumePath.
func (c *Client) volumePath(_ context.Context, req *volumes.PathRequest) (*volumes.Path, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	return new(h.volumes.Path(req)), nil
}

// SetVolumePath implements driver.VolumeBorrower for the host's stores.
func (h *Host) SetVolumePath(ctx context.Context, req *driver.VolumePathRequest) error {
	borrower, ok := h.driver.(driver.VolumeBorrower)
	if !ok {
		return driver.ErrNotSupported
	}
	return borrower.SetVolumePath(ctx, req)
}

// mayReachStore authorizes Client.Volume. The store checks what the peer then asks for.
func (c *Client) mayReachStore(ctx context.Context, peer rpc.Identity, req *volumes.PeerRequest) error {
	if err := c.checkPeer(ctx, peer, &admission.PeerRequest{Store: true}); err != nil {
		return err
	}
	return peer.ActsFor(req.From)
}

// serveStore serves Client.Volume.
func (c *Client) serveStore(ctx context.Context, st rpc.Stream) error {
	var req volumes.PeerRequest
	if err := st.Recv(&req); err != nil {
		return err
	}
	h, err := c.hostOf(req.To)
	if err != nil {
		return err
	}
	store := h.volumes.Replicator(req.Store)
	if store == nil {
		return structs.Errorf(structs.KindUnavailable, "host %s has no volume store %q", h.cfg.Name, req.Store)
	}
	// The stream ends with this function, so that the peer receives everything that was sent.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	go func() {
		defer cancel()
		store.Serve(ctx, req.From, &streamConn{stream: st, close: cancel})
	}()
	<-ctx.Done()
	return nil
}

// maxPeerChunk is the most bytes in one message between stores.
const maxPeerChunk = 256 << 10

// streamConn is a stream of PeerChunks as a connection without addresses and deadlines.
type streamConn struct {
	stream rpc.Stream
	close  func()
	rest   []byte
}

func (c *streamConn) Read(p []byte) (int, error) {
	for len(c.rest) == 0 {
		var chunk volumes.PeerChunk
		if err := c.stream.Recv(&chunk); err != nil {
			return 0, err
		}
		c.rest = chunk.Data
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

func (c *streamConn) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxPeerChunk) {
		if err := c.stream.Send(&volumes.PeerChunk{Data: slices.Clone(part)}); err != nil { // Send may keep it
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

func (c *streamConn) Close() error {
	c.close()
	return nil
}

func (*streamConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (*streamConn) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (*streamConn) SetDeadline(time.Time) error      { return os.ErrNoDeadline }
func (*streamConn) SetReadDeadline(time.Time) error  { return os.ErrNoDeadline }
func (*streamConn) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }
