package client

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// shortLease is for tests that wait until a host is down. It is long enough for the heartbeats of
// the other hosts on a busy machine.
const shortLease = 8 * time.Second

// world is a real server and its connection to the clients under test: client → wire (TCP that can
// be cut) → front (RPC that can be observed and refused) → server.
type world struct {
	t     testing.TB
	ttl   time.Duration
	beat  time.Duration // interval of the heartbeats; 0 means a third of ttl
	dir   string
	addr  string
	wire  *wire
	front *front

	second *wire // if set, clients take it for a second server

	sameHost bool // allow resizes on the same host
	far      farStore

	password string // if set, instances have a config drive with it

	switches map[string]string // if set, hosts have these virtual switches

	stops   bool // new instances have the partition policy stop
	clients []*agent

	srv    *cluster.Server // nil while stopped
	rpc    *rpc.Server
	pool   *rpc.Pool
	gossip *gossip.Pool
}

func newWorld(t testing.TB, ttl time.Duration) *world { return newWorldWithBeat(t, ttl, 0) }

// steadyWorld returns a world for tests in which no lease may end, however busy the machine is.
func steadyWorld(t testing.TB) *world { return newWorldWithBeat(t, 5*time.Minute, time.Second) }

func newWorldWithBeat(t testing.TB, ttl, beat time.Duration) *world {
	w := &world{t: t, ttl: ttl, beat: beat, dir: t.TempDir(), addr: testport.Reserve(t)}
	t.Cleanup(w.stop)
	w.start()
	w.front = newFront(t, w)
	w.wire = newWire(t, w.front.rpc.Addr().String())
	_, err := instances.QuotaSet.Propose(callContext(t), w.srv, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: "p", Limits: settings.UnlimitedQuota()}})
	require.NoError(t, err)
	return w
}

func testLogger(t testing.TB, name string, out io.Writer) hclog.Logger {
	if os.Getenv("KILONOVA_TEST_LOG") != "" {
		out = io.MultiWriter(out, os.Stderr)
	}
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Name: t.Name() + "/" + name, Output: out})
}

// start starts the server, or restarts it with its directory and address, and waits until it is the
// leader.
func (w *world) start() {
	t := w.t
	logger := testLogger(t, "server", io.Discard)
	var err error
	eventually(t, "the RPC server listens", func() bool {
		w.rpc, err = rpc.NewServer(w.addr, nil, logger)
		return err == nil
	})
	w.pool = rpc.NewPool(nil)
	w.pool.SetLocal(w.addr, w.rpc)
	w.srv, err = cluster.NewServer(cluster.Config{ID: "server", Name: "server", Region: "RegionOne", DataDir: w.dir,
		BootstrapExpect: 1, Advertise: w.addr,
		LeaseTTL: w.ttl, HeartbeatInterval: w.beat, TokenTTL: time.Hour, KeepFinished: time.Hour,
		ImageSource: w.far.open, Logger: logger}, w.rpc,
		w.pool)
	require.NoError(t, err)
	go w.rpc.Serve()
	w.gossip, err = gossip.New(gossip.Config{NodeName: "server", BindAddr: testport.Reserve(t), Local: true,
		Logger: logger,
		Tags: gossip.Tags{Role: "server", ID: "server", Region: "RegionOne", RPCAddr: w.addr, Expect: 1,
			Bootstrap: w.srv.HasState()}})
	require.NoError(t, err)
	w.srv.Start(w.gossip)
	eventually(t, "the server becomes the leader", func() bool {
		_, err := w.srv.Read(callContext(t)) // has a shorter timeout of its own
		return err == nil
	})
}

// stop stops the server like a crash.
func (w *world) stop() {
	if w.srv == nil {
		return
	}
	testwait.Returns(w.t, "stop of the server", func() {
		assert.NoError(w.t, w.gossip.Close())
		w.rpc.Close()
		assert.NoError(w.t, w.srv.Close(false))
		w.pool.Close()
	})
	w.srv = nil
}

// until waits until the server's state satisfies cond.
func (w *world) until(what string, cond func(r state.Reader) bool) {
	w.t.Helper()
	eventually(w.t, what, func() bool { return cond(w.srv.Stale()) })
}

func eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	require.Eventually(t, cond, testwait.Timeout, 3*time.Millisecond, "timeout: %s", what)
}

// callContext returns a context for a call. It ends after the timeout, so that no call can hang.
func callContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	t.Cleanup(cancel)
	return ctx
}

func (w *world) host(n *node) *instances.Host { return instances.GetHost(w.srv.Stale(), n.id) }

func (w *world) untilHost(n *node, st instances.HostStatus) *instances.Host {
	w.t.Helper()
	w.until(fmt.Sprintf("host %s %s", n.name, st), func(r state.Reader) bool {
		h := instances.GetHost(r, n.id)
		return h != nil && h.Status == st
	})
	return w.host(n)
}

// create requests n instances and returns their ids without waiting for them.
func (w *world) create(n int) []structs.InstanceID {
	req := &instances.InstanceCreateRequest{Now: structs.TimeOf(time.Now())}
	for i := range n {
		id, op := structs.InstanceID(nomadlike.NewUUID()), structs.OperationID(nomadlike.NewUUID())
		req.Instances = append(req.Instances, instances.Instance{
			ID: id, ProjectID: "p", Hostname: fmt.Sprint("guest-", i), Flavor: instances.Flavor{
				VCPUs: 1, MemoryMiB: 64, RootGiB: 1}})
		req.Operations = append(req.Operations, instances.Operation{ID: op, InstanceID: id, ProjectID: "p",
			Kind: instances.OpBuild})
		req.Evaluations = append(req.Evaluations, instances.Evaluation{ID: structs.EvaluationID(nomadlike.NewUUID()),
			InstanceID: id, OperationID: op, Status: instances.EvalPending})
		req.Instances[i].StopOnPartition = w.stops
		req.Instances[i].ConfigDrive = w.password != ""
		req.Operations[i].Args.SealedSecret = secretKey.Seal(op, w.password)
	}
	ids, err := commands.InstanceCreate.Propose(callContext(w.t), w.srv, req)
	require.NoError(w.t, err)
	require.Len(w.t, ids, n)
	for _, id := range ids {
		require.NotNil(w.t, w.instance(id), "an acknowledged instance must exist")
	}
	return ids
}

// active creates n instances and waits until they are active.
func (w *world) active(n int) []structs.InstanceID {
	w.t.Helper()
	ids := w.create(n)
	for _, id := range ids {
		w.untilKept(w.untilVM(id, instances.VMActive))
	}
	return ids
}

// untilKept waits until the driver no longer counts a guest as an unreported build.
func (w *world) untilKept(ins *instances.Instance) {
	for _, a := range w.clients {
		if h := a.hosts[ins.HostID]; h != nil && !ins.StopOnPartition {
			eventually(w.t, "the build leaves the stop list", func() bool {
				h.lease.mu.Lock()
				defer h.lease.mu.Unlock()
				return !listed(h.lease.armed, ins.ID)
			})
		}
	}
}

func (w *world) instance(id structs.InstanceID) *instances.Instance {
	return instances.GetInstance(w.srv.Stale(), id)
}

// untilVM waits until the instance has the given state and no running operation.
func (w *world) untilVM(id structs.InstanceID, vm instances.VMState) *instances.Instance {
	w.t.Helper()
	if !waits(func() bool {
		i := w.instance(id)
		return i != nil && i.OperationID == "" && (i.VM == vm || i.VM == instances.VMError)
	}) || w.instance(id).VM != vm {
		i := w.instance(id)
		require.NotNil(w.t, i)
		w.t.Fatalf("instance %s is not %s: %s, task %q, power %d, fault %+v", id, vm, i.VM, i.Task, i.Power, i.Fault)
	}
	return w.instance(id)
}

// waits reports whether cond becomes true within the timeout.
func waits(cond func() bool) bool {
	t := time.NewTicker(3 * time.Millisecond)
	defer t.Stop()
	for end := time.Now().Add(testwait.Timeout); time.Now().Before(end); <-t.C {
		if cond() {
			return true
		}
	}
	return cond()
}

// operate requests an operation and returns its id without waiting for it.
func (w *world) operate(id structs.InstanceID, k instances.OperationKind) structs.OperationID {
	w.t.Helper()
	op := instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: id, ProjectID: "p", Kind: k}
	if k == instances.OpResize {
		op.Args.NewFlavor, op.Args.SameHost = &instances.Flavor{ID: "2", VCPUs: 2, MemoryMiB: 128, RootGiB: 2},
			w.sameHost
	}
	got, err := commands.OperationCreate.Propose(callContext(w.t), w.srv, &instances.OperationCreateRequest{
		Operation: op, Now: structs.TimeOf(time.Now())})
	require.NoError(w.t, err)
	return got
}

// finish waits until an operation has ended.
func (w *world) finish(id structs.OperationID) *instances.Operation {
	w.t.Helper()
	w.until("end of operation", func(r state.Reader) bool { return instances.GetOperation(r, id).Status.Final() })
	return instances.GetOperation(w.srv.Stale(), id)
}

// agent is a client process.
type agent struct {
	w      *world
	c      *Client
	log    *log
	rpc    *rpc.Server
	pool   *rpc.Pool
	hosts  map[structs.HostID]*Host
	cancel context.CancelFunc
	wg     sync.WaitGroup
	once   sync.Once
}

// log is the output of a logger, which can be read while it is in use.
type log struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *log) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Count(l.b.Bytes(), []byte(s))
}

// agent starts a client with the given nodes and waits until they are registered.
func (w *world) agent(nodes ...*node) *agent { return w.agentOver(w.wire, nodes...) }

func (w *world) serversOver(x *wire) []string {
	if w.second != nil {
		return []string{x.addr, w.second.addr}
	}
	return []string{x.addr}
}

func (w *world) agentOver(over *wire, nodes ...*node) *agent {
	a := w.newAgent(over, nodes...)
	a.c.Start()
	for _, h := range a.hosts {
		eventually(w.t, "registration", func() bool { return h.currentEpoch() != 0 })
	}
	return a
}

// anotherWire returns a second connection to the server, for a client that stays connected when the
// first one is cut.
func anotherWire(t testing.TB, w *world) *wire { return newWire(t, w.front.rpc.Addr().String()) }

func (w *world) newAgent(over *wire, nodes ...*node) *agent {
	t := w.t
	a := &agent{w: w, log: &log{}, hosts: map[structs.HostID]*Host{}}
	logger := testLogger(t, "client", a.log)
	var err error
	a.rpc, err = rpc.NewServer("127.0.0.1:0", nil, logger)
	require.NoError(t, err)
	a.pool = rpc.NewPool(nil)
	a.c = New(Config{RPC: a.rpc, Pool: a.pool, Servers: func() []string { return w.serversOver(over) },
		Advertise: a.rpc.Addr().String(), Version: "test",
		Images: noImages{}, Scratch: nodes[0].scratch(), ConfigDrives: nodes[0].drives(), SecretKey: secretKey,
		HardwareNotes: nodes[0].notes, Logger: logger}, nomadlike.NewUUID())
	go a.rpc.Serve()
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	for _, n := range nodes {
		a.hosts[n.id] = a.c.AddHost(HostConfig{ID: n.id, IDFile: "/data/of/" + n.name + "/host-id", Name: n.name,
			Zone: "nova", DriverName: "fake", MaxBuilds: 50, Offer: n.offer,
			LeaseFile: n.dir + "/lease", GuestDir: n.dir + "/guests"}, func(h *Host) driver.Driver {
			fps, err := n.drv.Fingerprint(ctx)
			require.NoError(t, err)
			events, err := n.drv.Events(ctx)
			require.NoError(t, err)
			a.wg.Go(func() {
				for f := range fps {
					h.Fingerprint(f)
				}
			})
			a.wg.Go(func() {
				for e := range events {
					h.Event(e)
				}
			})
			return n.drv
		})
		if w.switches != nil {
			a.hosts[n.id].UseSwitches(network.Config{Dir: n.dir, BridgeMappings: w.switches}, n.drv)
		}
	}
	w.clients = append(w.clients, a)
	t.Cleanup(func() { a.close(false) })
	return a
}

// close ends the client process, announcing it with leave, and like a crash otherwise. The guests
// continue to run.
func (a *agent) close(leave bool) {
	a.once.Do(func() {
		testwait.Returns(a.w.t, "stop of the client", func() {
			a.c.Close(leave)
			a.cancel()
			a.wg.Wait()
			a.rpc.Close()
			a.pool.Close()
		})
	})
}

type noImages struct{}

func (noImages) Get(context.Context, *images.Image, []string) (*driver.Image, func(), error) {
	return nil, func() {}, nil
}

func (noImages) Restore(context.Context, string, *images.Image) error { return nil }

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
