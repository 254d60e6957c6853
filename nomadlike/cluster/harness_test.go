package cluster

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// member is one server of a test cluster, in this process.
type member struct {
	t          testing.TB
	id         structs.ServerID
	name       string // in gossip; "" is the id
	dir        string
	expect     int
	addr       string
	gossipAddr string       // "" is a new one at each start
	skew       atomic.Int64 // the error of its wall clock
	*Server
	rpc    *rpc.Server
	pool   *rpc.Pool
	gossip *gossip.Pool
	// endpoint is nil while the member is not running. Only the test's goroutine uses the other
	// fields.
	endpoint atomic.Pointer[endpoint]
}

// endpoint has what other goroutines need to call a member.
type endpoint struct {
	pool *rpc.Pool
	addr string
}

func testLogger(t testing.TB) hclog.Logger {
	if os.Getenv("KILONOVA_TEST_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Name: t.Name()})
}

// slowness is the factor by which Raft's timeouts are longer than on real servers. It increases
// with the load of the machine, because a leader that gets no processor time loses its lease. It is
// the same for all members.
var slowness = sync.OnceValue(func() int {
	const atLeast, atMost = 3, 6
	var load float64
	if b, err := os.ReadFile("/proc/loadavg"); err == nil {
		_, _ = fmt.Sscan(string(b), &load)
	}
	return min(max(atLeast, int(load)/runtime.NumCPU()), atMost)
})

// testContext returns a context for the calls of a test. It ends with the test, and after five
// minutes, so that no call can hang.
func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// taskLease is short, so that tests that lose a server finish soon, but long enough for a busy
// machine.
const taskLease = 3 * time.Second

// options configures the servers of a test cluster.
type options struct {
	net     *faultNet
	ttl     time.Duration // 0 is a second for each step of slowness
	raft    consensus.Tuning
	memory  bool // Raft keeps its log in memory
	hanging bool // Raft keeps its data in a hangingDisk

	reclaim    time.Duration // Config.ReclaimAfter
	offload    time.Duration // Config.OffloadAfter
	checkImage func(context.Context, structs.ImageID) error
	keep       time.Duration // Config.KeepFinished; 0 is an hour
	duties     func() []Duty // Config.Duties of each server
	dead       time.Duration // Config.DeadServerAfter
	copies     int           // Config.ImageCopies
	verify     time.Duration // Config.ImageVerify
	beats      int           // Config.MaxHeartbeats

	keepDeleted func(r state.Reader, now structs.Time) structs.Time // Config.KeepDeleted
}

// startWith starts the member, or restarts it with its directory and address.
func (m *member) startWith(o options, join []string) {
	o.raft.Multiplier = cmp.Or(o.raft.Multiplier, slowness())
	if o.hanging {
		o.raft.Storage = &hangingDisk{InmemStore: raft.NewInmemStore(),
			InmemSnapshotStore: raft.NewInmemSnapshotStore()}
	}
	var duties []Duty
	if o.duties != nil {
		duties = o.duties()
	}
	if m.addr == "" {
		m.addr = testport.Reserve(m.t)
	}
	var err error
	// After a restart, a closing connection may still use the port.
	require.Eventually(m.t, func() bool {
		m.rpc, err = rpc.NewServer(m.addr, nil, testLogger(m.t))
		return err == nil
	}, testwait.Timeout, 10*time.Millisecond)
	m.pool = rpc.NewPool(nil)
	m.pool.SetLocal(m.addr, m.rpc)
	if o.net != nil {
		o.net.mu.Lock()
		o.net.names[m.addr] = string(m.id)
		o.net.mu.Unlock()
		m.pool.SetDialer(o.net.dialer(string(m.id)))
	}
	dir := m.dir
	if o.memory {
		dir = ""
	}
	m.Server, err = NewServer(Config{ID: m.id, Name: string(m.id), Region: "RegionOne", DataDir: dir,
		RootKeyFile:     filepath.Join(m.dir, "root-key"),
		BootstrapExpect: m.expect, Advertise: m.addr, DeadServerAfter: o.dead, MaxHeartbeats: o.beats,
		LeaseTTL: max(o.ttl, time.Duration(slowness())*time.Second), TokenTTL: time.Hour, TaskLease: taskLease,
		KeepFinished: cmp.Or(o.keep, time.Hour),
		KeepDeleted:  o.keepDeleted, ReclaimAfter: o.reclaim, OffloadAfter: o.offload, ImageCopies: o.copies,
		CheckImage:  o.checkImage,
		WallClock:   func() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) },
		ImageVerify: o.verify, Duties: duties, Raft: o.raft, Logger: testLogger(m.t)}, m.rpc, m.pool)
	require.NoError(m.t, err)
	go m.rpc.Serve()
	m.gossip, err = gossip.New(gossip.Config{
		NodeName: cmp.Or(m.name, string(m.id)), BindAddr: cmp.Or(m.gossipAddr, testport.Reserve(m.t)), Local: true,
		Logger: testLogger(m.t),
		Tags: gossip.Tags{Role: "server", ID: string(m.id), Region: "RegionOne", RPCAddr: m.addr, Expect: m.expect,
			Bootstrap: m.Server.HasState()}})
	require.NoError(m.t, err)
	m.Server.Start(m.gossip)
	if len(join) > 0 {
		joinGossip(m.t, m.gossip, join...)
	}
	m.endpoint.Store(&endpoint{m.pool, m.addr})
}

// joinGossip repeats a join, which has a short timeout that a busy machine can miss.
func joinGossip(t testing.TB, g *gossip.Pool, addrs ...string) {
	require.Eventually(t, func() bool {
		_, err := g.Join(addrs)
		return err == nil
	}, testwait.Timeout, 10*time.Millisecond, "cannot join %v", addrs)
}

func (m *member) serf() string {
	for _, x := range m.gossip.Members() {
		if x.Name == string(m.id) {
			return x.Addr
		}
	}
	return ""
}

// stop stops the member like a crash, without announcing it. It also works after a failed start.
func (m *member) stop() {
	if m.rpc == nil {
		return
	}
	m.endpoint.Store(nil)
	testwait.Returns(m.t, "stop of "+string(m.id), func() {
		if m.gossip != nil {
			assert.NoError(m.t, m.gossip.Close())
		}
		m.rpc.Close()
		if m.Server != nil {
			assert.NoError(m.t, m.Server.Close(false))
		}
		m.pool.Close()
	})
	m.rpc, m.gossip, m.Server = nil, nil, nil
}

type testCluster struct {
	t       testing.TB
	members []*member
}

func newTestCluster(t testing.TB, n int) *testCluster { return newClusterWith(t, n, options{}) }

func newClusterWith(t testing.TB, n int, o options) *testCluster {
	c := &testCluster{t: t}
	root := t.TempDir() // before the next line, so that it is removed after the members have stopped
	t.Cleanup(func() {  // before the first start, so that it also runs if a member cannot start
		for _, m := range c.members {
			m.stop()
		}
	})
	for i := range n {
		m := &member{t: t, id: structs.ServerID(fmt.Sprintf("server-%d", i)), dir: filepath.Join(root, strconv.Itoa(i)),
			expect: n}
		join := c.join()
		c.members = append(c.members, m)
		m.startWith(o, join)
	}
	return c
}

// leader waits until a member is the leader and returns it.
func (c *testCluster) leader() *member {
	var found *member
	require.Eventually(c.t, func() bool {
		for _, m := range c.members {
			if m.Server != nil && m.isEstablished() && m.node.IsLeader() {
				found = m
				return true
			}
		}
		return false
	}, testwait.Timeout, 5*time.Millisecond, "no leader")
	return found
}

func (c *testCluster) follower() *member {
	l := c.leader()
	for _, m := range c.members {
		if m != l && m.Server != nil {
			return m
		}
	}
	c.t.Fatal("no follower")
	return nil
}

func createRequest(n int) *instances.InstanceCreateRequest {
	req := &instances.InstanceCreateRequest{Now: now()}
	for range n {
		id, op := structs.InstanceID(nomadlike.NewUUID()), structs.OperationID(nomadlike.NewUUID())
		req.Instances = append(req.Instances, instances.Instance{
			ID: id, ProjectID: "p", Flavor: instances.Flavor{VCPUs: 1, MemoryMiB: 64, RootGiB: 1}})
		req.Operations = append(req.Operations, instances.Operation{ID: op, InstanceID: id, ProjectID: "p",
			Kind: instances.OpBuild})
		req.Evaluations = append(req.Evaluations, instances.Evaluation{ID: structs.EvaluationID(nomadlike.NewUUID()),
			InstanceID: id, OperationID: op, Status: instances.EvalPending})
	}
	return req
}

func unlimited(t testing.TB, p fsm.Proposer) {
	_, err := instances.QuotaSet.Propose(context.Background(), p, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: "p", Limits: settings.UnlimitedQuota()}})
	require.NoError(t, err)
}

// host simulates the client of a compute host whose steps all succeed.
type host struct {
	c      *testCluster
	id     structs.HostID
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func (c *testCluster) host(name string) *host {
	ctx, cancel := context.WithCancel(context.Background())
	h := &host{c: c, id: structs.HostID("id-" + name), cancel: cancel}
	session := nomadlike.NewUUID()
	reg := func(m *endpoint) (*instances.Host, error) {
		r, err := rpc.Call[instances.HostRegisterResponse](ctx, m.pool, m.addr, "Host.Register",
			&instances.HostRegisterRequest{Host: instances.Host{ID: h.id, Name: name, Format: fsm.FormatCurrent,
				Zone: "nova", Session: session, DriverHealthy: true, RPCAddr: "127.0.0.1:1", Total: instances.Resources{
					VCPUs: 1000, MemoryMiB: 1 << 20, DiskGiB: 10000}}})
		if err != nil {
			return nil, err
		}
		return r.Host, nil
	}
	h.wg.Add(1)
	go func() {
		defer h.wg.Done()
		for n := 0; ctx.Err() == nil; n++ {
			if m := c.members[n%len(c.members)].endpoint.Load(); m != nil {
				if rec, err := reg(m); err == nil {
					h.serve(ctx, m, rec.Epoch)
				}
			}
			pause(ctx, 0)
		}
	}()
	c.t.Cleanup(h.stop)
	return h
}

func (h *host) stop() { h.cancel(); h.wg.Wait() }

// serve executes work for one epoch through one server, until a call fails.
func (h *host) serve(parent context.Context, m *endpoint, epoch uint64) {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	h.wg.Add(1)
	go func() {
		defer h.wg.Done()
		defer cancel()
		for pause(ctx, 5) {
			r, err := rpc.Call[instances.HostHeartbeatResponse](ctx, m.pool, m.addr, "Host.Heartbeat",
				&instances.HostHeartbeatRequest{Beats: []instances.HostBeat{{HostID: h.id, Epoch: epoch}}})
			if err != nil || len(r.Register) > 0 {
				return
			}
		}
	}()
	st, err := m.pool.OpenStream(ctx, m.addr, "Host.Watch")
	if err != nil || st.Send(&instances.HostWatchRequest{HostID: h.id, Epoch: epoch}) != nil {
		return
	}
	defer st.Close()
	for {
		var b instances.WorkBatch
		if st.Recv(&b) != nil {
			return
		}
		req := &instances.OperationReportRequest{HostID: h.id, Epoch: epoch}
		for _, w := range b.Work {
			attempt := w.Operation.Attempt
			for _, s := range operation.Run(w.Operation) {
				req.Outcomes = append(req.Outcomes, instances.Outcome{OperationID: w.Operation.ID, Step: s.Name,
					Attempt: attempt,
					Undo:    w.Operation.Status == instances.OpUndoing, Generation: w.Operation.Generation,
					Power: instances.PowerRunning})
				attempt = 1
			}
		}
		if len(req.Outcomes) > 0 {
			if _, err := rpc.Call[structs.Ack](ctx, m.pool, m.addr, "Host.Report", req); err != nil {
				return
			}
		}
	}
}

func (c *testCluster) waitActive(ids []structs.InstanceID) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		r := c.leader().Stale()
		for _, id := range ids {
			if ins := instances.GetInstance(r, id); ins == nil || ins.VM != instances.VMActive {
				return false
			}
		}
		return true
	}, testwait.Timeout, 10*time.Millisecond, "not all instances became active")
}

// join returns the gossip address of a running member for a new one; nil if there is none.
func (c *testCluster) join() []string {
	for _, m := range c.members {
		if m.Server != nil {
			return []string{m.serf()}
		}
	}
	return nil
}

// others returns all members except one.
func (c *testCluster) others(not *member) []*member {
	var out []*member
	for _, m := range c.members {
		if m != not {
			out = append(out, m)
		}
	}
	return out
}

// leaderAmong waits until one of the given members is the leader.
func (c *testCluster) leaderAmong(ms []*member) *member {
	c.t.Helper()
	var found *member
	require.Eventually(c.t, func() bool {
		for _, m := range ms {
			if m.Server != nil && m.isEstablished() && m.node.IsLeader() {
				found = m
				return true
			}
		}
		return false
	}, testwait.Timeout, 5*time.Millisecond, "none of the given members became the leader")
	return found
}

// snapshotOf returns the member's state as the bytes of a snapshot.
func snapshotOf(t testing.TB, m *member) []byte {
	var b bytes.Buffer
	require.NoError(t, m.Stale().Persist(&b))
	return b.Bytes()
}

// requireEqualStates waits until the snapshots of all running members have the same bytes.
func (c *testCluster) requireEqualStates() {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		var first []byte
		for _, m := range c.members {
			if m.Server == nil {
				continue
			}
			b := snapshotOf(c.t, m)
			if first == nil {
				first = b
			}
			if !bytes.Equal(first, b) {
				return false
			}
		}
		return true
	}, testwait.Timeout, 20*time.Millisecond, "the servers' states do not become equal")
}

// counter is a counter for whose value a test can wait.
type counter struct{ n atomic.Int64 }

func (c *counter) reach(t testing.TB, n int64) {
	t.Helper()
	require.Eventually(t, func() bool { return c.n.Load() >= n }, testwait.Timeout, 2*time.Millisecond,
		"the counter did not reach %d", n)
}
