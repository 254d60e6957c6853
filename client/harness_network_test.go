package client

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// front forwards the clients' RPC to the server and records the requests.
type front struct {
	w    *world
	rpc  *rpc.Server
	pool *rpc.Pool

	mu     sync.Mutex
	calls  map[string][]any // requests by method
	refuse map[string]error
	hang   chan struct{} // if set, calls wait until it is closed

	connections map[structs.AttachmentID]volumes.ConnectionInfo
}

func newFront(t testing.TB, w *world) *front {
	f := &front{w: w, pool: rpc.NewPool(nil), calls: map[string][]any{}, refuse: map[string]error{}}
	var err error
	f.rpc, err = rpc.NewServer("127.0.0.1:0", nil, testLogger(t, "front", io.Discard))
	require.NoError(t, err)
	forward[instances.HostRegisterRequest, instances.HostRegisterResponse](f, "Host.Register")
	forward[instances.HostHeartbeatRequest, instances.HostHeartbeatResponse](f, "Host.Heartbeat")
	forward[instances.HostLeaveRequest, instances.HostLeaveResponse](f, "Host.Leave")
	forward[instances.OperationReportRequest, structs.Ack](f, "Host.Report")
	forward[instances.InstanceSyncRequest, structs.Ack](f, "Host.Sync")
	forward[instances.GuestRequest, guestdata.Guest](f, "Guest.Get")
	forward[instances.GuestResultRequest, structs.Ack](f, "Guest.SetResult")
	forward[instances.HostReconcileRequest, instances.HostReconcileResponse](f, "Host.Reconcile")
	forward[blobstream.BlobFetchedRequest, structs.Ack](f, "Blob.Fetched")
	forward[networks.ReportPortsRequest, structs.Ack](f, "Network.Report")
	forwardStream[instances.HostWatchRequest, instances.WorkBatch](f, "Host.Watch")
	forwardStream[networks.WatchRequest, networks.HostViewChange](f, "Network.Watch")
	f.serveConnections()
	go f.rpc.Serve()
	t.Cleanup(func() { f.rpc.Close(); f.pool.Close() })
	return f
}

func forward[Req, Resp any](f *front, method string) {
	rpc.Handle(f.rpc, method, rpc.AnyAgent, func(ctx context.Context, req *Req) (*Resp, error) {
		if err := f.took(method, req); err != nil {
			return nil, err
		}
		f.mu.Lock()
		hang := f.hang
		f.mu.Unlock()
		if hang != nil {
			select {
			case <-hang:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return rpc.Call[Resp](ctx, f.pool, f.w.addr, method, req)
	})
}

func (f *front) took(method string, req any) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls[method] = append(f.calls[method], req)
	return f.refuse[method]
}

func forwardStream[Req, Item any](f *front, method string) {
	rpc.HandleStream(f.rpc, method, rpc.AnyAgent, func(ctx context.Context, down rpc.Stream) error {
		return watch[Req, Item](ctx, f, method, down)
	})
}

func watch[Req, Item any](ctx context.Context, f *front, method string, down rpc.Stream) error {
	var req Req
	if err := down.Recv(&req); err != nil {
		return err
	}
	if err := f.took(method, &req); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // returns only when the client closes the stream
		var none structs.Ack
		_ = down.Recv(&none)
		cancel()
	}()
	up, err := f.pool.OpenStream(ctx, f.w.addr, method)
	if err != nil {
		return err
	}
	defer up.Close()
	if err := up.Send(&req); err != nil {
		return err
	}
	for {
		var b Item
		if err := up.Recv(&b); err != nil {
			return err
		}
		if err := down.Send(&b); err != nil {
			return err
		}
	}
}

// refuses makes a method return err. Nil restores the forwarding.
func (f *front) refuses(method string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.refuse, method)
		return
	}
	f.refuse[method] = err
}

// hangs makes calls wait until the channel is closed.
func (f *front) hangs(until chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hang = until
}

func (f *front) count(method string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.calls[method])
}

// requests returns the received requests of a method, in order.
func requests[Req any](f *front, method string) []*Req {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []*Req
	for _, r := range f.calls[method] {
		out = append(out, r.(*Req))
	}
	return out
}

// wire forwards TCP connections to an address and can be cut.
type wire struct {
	addr string
	to   string
	l    net.Listener
	wg   sync.WaitGroup

	mu    sync.Mutex
	down  bool
	conns map[net.Conn]bool
}

func newWire(t testing.TB, to string) *wire {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	x := &wire{addr: l.Addr().String(), to: to, l: l, conns: map[net.Conn]bool{}}
	x.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			x.wg.Go(func() { x.carry(c) })
		}
	})
	t.Cleanup(func() { _ = l.Close(); x.cut(); x.wg.Wait() })
	return x
}

func (x *wire) carry(c net.Conn) {
	defer c.Close()
	d, err := net.Dial("tcp", x.to)
	if err != nil {
		return
	}
	defer d.Close()
	x.mu.Lock()
	if x.down {
		x.mu.Unlock()
		return
	}
	x.conns[c], x.conns[d] = true, true
	x.mu.Unlock()
	var both sync.WaitGroup
	both.Go(func() { _, _ = io.Copy(d, c); _ = d.Close() })
	both.Go(func() { _, _ = io.Copy(c, d); _ = c.Close() })
	both.Wait()
	x.mu.Lock()
	delete(x.conns, c)
	delete(x.conns, d)
	x.mu.Unlock()
}

// cut closes all connections and refuses new ones.
func (x *wire) cut() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.down = true
	for c := range x.conns {
		_ = c.Close()
	}
}

func (x *wire) heal() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.down = false
}
