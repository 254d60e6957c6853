package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/lease"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// compute simulates one session of a client. It sends only the messages that a test requests.
type compute struct {
	t       *testing.T
	c       *testCluster
	id      structs.HostID
	session string
	rpcAddr string
	epoch   uint64
}

func (x *compute) hostRecord() instances.Host {
	return instances.Host{ID: x.id, Name: string(x.id), Zone: "nova", Session: x.session, DriverHealthy: true,
		RPCAddr: x.rpcAddr, Format: fsm.FormatCurrent,
		Total: instances.Resources{VCPUs: 1000, MemoryMiB: 1 << 20, DiskGiB: 10000}}
}

func callAny[Resp any](x *compute, method string, req any) (*Resp, error) {
	for _, m := range x.c.members {
		if m.Server != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			return rpc.Call[Resp](ctx, m.pool, m.addr, method, req)
		}
	}
	panic("no server runs")
}

func (x *compute) register() *compute {
	x.t.Helper()
	require.Eventually(x.t, func() bool {
		r, err := callAny[instances.HostRegisterResponse](x, "Host.Register", &instances.HostRegisterRequest{
			Host: x.hostRecord()})
		if err == nil {
			x.epoch = r.Host.Epoch
		}
		return err == nil
	}, testwait.Timeout, 5*time.Millisecond)
	return x
}

// beat renews the lease. It returns false if the client must register again.
func (x *compute) beat() bool {
	x.t.Helper()
	r, err := callAny[instances.HostHeartbeatResponse](x, "Host.Heartbeat", &instances.HostHeartbeatRequest{
		Beats: []instances.HostBeat{{HostID: x.id, Epoch: x.epoch}}})
	require.NoError(x.t, err)
	return len(r.Register) == 0
}

func (x *compute) status(m *member) instances.HostStatus {
	if h := instances.GetHost(m.Stale(), x.id); h != nil {
		return h.Status
	}
	return ""
}

// goesDown waits until the host is down in the state of m.
func (x *compute) goesDown(m *member) time.Time {
	x.t.Helper()
	require.Eventually(x.t, func() bool { return x.status(m) == instances.HostDown }, testwait.Timeout,
		5*time.Millisecond)
	return time.Now()
}

// leaseMargin is the delay with which the end of a lease may be detected on a busy machine.
var leaseMargin = time.Duration(3*slowness()) * time.Second

// A host without heartbeats is down when its lease has ended, and not before.
func TestDownAfterTheLease(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true})
	l := c.leader()
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	end := time.Now().Add(1500 * time.Millisecond)
	require.Eventually(t, func() bool { require.True(t, x.beat()); return time.Now().After(end) }, testwait.Timeout,
		20*time.Millisecond)
	before := time.Now()
	require.True(t, x.beat())
	silent := x.goesDown(l).Sub(before)
	require.GreaterOrEqual(t, silent, l.leases.ttl)
	require.LessOrEqual(t, silent, l.leases.ttl+leaseMargin)
	require.False(t, x.beat(), "the client of a host that is down must register again")
	require.Equal(t, instances.HostDown, x.status(l), "a heartbeat does not bring a host back")
	require.Equal(t, uint64(1), x.register().epoch, "the same session must keep its epoch")
	require.Equal(t, instances.HostUp, x.status(l))
}

// A new leader does not know when the old one renewed the leases, so it grants each host a full
// one. These leases end, too.
func TestLeaderChangeRenewsLeases(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true})
	old := c.leader()
	ttl := old.leases.ttl
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	y := (&compute{t: t, c: c, id: "alive", session: "a"}).register()
	require.True(t, x.beat())
	last := time.Now()
	require.Eventually(t, func() bool { return time.Since(last) > ttl/2 && y.beat() }, testwait.Timeout,
		10*time.Millisecond)
	old.stop()
	stopped := time.Now()
	l := c.leader()
	found := time.Now() // established a moment ago
	require.Equal(t, instances.HostUp, x.status(l))
	beating, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for pause(context.Background(), 3) {
			select {
			case <-beating:
				return
			default:
				_, _ = callAny[instances.HostHeartbeatResponse](y, "Host.Heartbeat", &instances.HostHeartbeatRequest{
					Beats: []instances.HostBeat{{HostID: y.id, Epoch: y.epoch}}})
			}
		}
	}()
	down := x.goesDown(l)
	close(beating)
	<-done
	require.GreaterOrEqual(t, down.Sub(stopped), ttl, "the new leader ended a lease that it did not grant")
	require.LessOrEqual(t, down.Sub(found), ttl+leaseMargin)
	require.Equal(t, instances.HostUp, y.status(l), "a host that renews its lease with the new leader must stay up")
}

// A host also has a lease if its registration is committed after the server that accepted it has
// lost leadership. Without a lease, the loss of the client would not be detected.
func TestEveryLivingHostHasALease(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true})
	l := c.leader()
	x := &compute{t: t, c: c, id: "h", session: "a"}
	_, err := commands.HostRegister.Propose(testContext(t), l, &instances.HostRegisterRequest{
		Host: x.hostRecord(), Now: now()})
	require.NoError(t, err)
	require.Equal(t, instances.HostUp, x.status(l))
	began := time.Now()
	require.InDelta(t, l.leases.ttl.Seconds(), x.goesDown(l).Sub(began).Seconds(), leaseMargin.Seconds())
}

// If a host registers again before the end of its lease is committed, it is no longer marked as
// down.
func TestRegistrationCancelsLeaseEnd(t *testing.T) {
	t.Parallel()
	var l leases
	l.init(time.Second)
	at := structs.Time(1)
	l.clock = func() structs.Time { return at }
	l.table = lease.New(l.ttl)
	h := &instances.Host{ID: "h", Epoch: 1, Status: instances.HostUp}
	l.cover(h)
	l.cover(&instances.Host{ID: "dead", Epoch: 1, Status: instances.HostUp})
	pending, _ := l.ended(nil, 0)
	require.Empty(t, pending)
	at += structs.Time(time.Second)
	pending, _ = l.ended(pending, 0)
	require.Len(t, pending, 2)
	l.cover(h) // its registration is committed while the proposal fails
	pending, wait := l.ended(pending, 0)
	require.Len(t, pending, 1)
	require.Equal(t, structs.HostID("dead"), pending[0].HostID)
	require.Equal(t, time.Second, wait)
	l.cover(&instances.Host{ID: "dead", Epoch: 1, Status: instances.HostDown})
	pending, _ = l.ended(pending, 0)
	require.Len(t, pending, 1, "a host that is down must not get a lease")
}

// When gossip loses a client, its host gets no new instances, but it is down only at the end of its
// lease. The next heartbeat makes it up again.
func TestSuspect(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: 8 * time.Second})
	l := c.leader()
	g, err := gossip.New(gossip.Config{NodeName: "h", BindAddr: testport.Reserve(t), Local: true,
		Logger: testLogger(t),
		Tags:   gossip.Tags{Role: "client", ID: "h", Region: "RegionOne", RPCAddr: "127.0.0.1:2"}})
	require.NoError(t, err)
	joinGossip(t, g, l.serf())
	x := (&compute{t: t, c: c, id: "h", session: "a", rpcAddr: "127.0.0.1:2"}).register()
	other := (&compute{t: t, c: c, id: "other", session: "a", rpcAddr: "127.0.0.1:3"}).register()
	require.True(t, other.beat())
	require.NoError(t, g.Close()) // like a crash
	require.Eventually(t, func() bool { return x.status(l) == instances.HostSuspect }, testwait.Timeout,
		5*time.Millisecond)
	ok, _ := instances.GetHost(l.Stale(), "h").Schedulable()
	require.False(t, ok)
	require.Equal(t, instances.HostUp, other.status(l))
	require.True(t, x.beat(), "the lease runs")
	require.Equal(t, instances.HostUp, x.status(l))
	last := time.Now()
	_, err = callAny[instances.HostLeaveResponse](x, "Host.Leave",
		&instances.HostLeaveRequest{HostID: x.id, Epoch: x.epoch})
	require.NoError(t, err)
	require.Equal(t, instances.HostSuspect, x.status(l))
	require.GreaterOrEqual(t, x.goesDown(l).Sub(last)+50*time.Millisecond, l.leases.ttl,
		"a client that left keeps its lease")
}

// A client that gossip lost while there was no leader is suspect as soon as there is one.
func TestNewLeaderSuspects(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true, ttl: time.Hour})
	l := c.leader()
	g, err := gossip.New(gossip.Config{NodeName: "h", BindAddr: testport.Reserve(t), Local: true,
		Logger: testLogger(t),
		Tags:   gossip.Tags{Role: "client", ID: "h", Region: "RegionOne", RPCAddr: "127.0.0.1:2"}})
	require.NoError(t, err)
	joinGossip(t, g, l.serf())
	x := (&compute{t: t, c: c, id: "h", session: "a", rpcAddr: "127.0.0.1:2"}).register()
	all := func(status string) {
		for _, m := range c.members {
			require.Eventually(t, func() bool {
				return slices.ContainsFunc(m.gossip.Members(), func(x gossip.Member) bool {
					return x.Name == "h" && x.Status == status
				})
			}, testwait.Timeout, 5*time.Millisecond)
		}
	}
	all("alive")
	require.NoError(t, g.Close()) // like a crash
	all("failed")
	require.Eventually(t, func() bool { return x.status(l) == instances.HostSuspect }, testwait.Timeout,
		5*time.Millisecond)
	// As if the event had been missed. Each server reports it to the leader, and the last report
	// may arrive after a heartbeat.
	require.Eventually(t, func() bool { return x.beat() && x.status(l) == instances.HostUp }, testwait.Timeout,
		5*time.Millisecond)
	require.Eventually(t, func() bool { return l.node.TransferLeadership() == nil }, testwait.Timeout,
		10*time.Millisecond)
	next := c.leaderAmong(c.others(l))
	require.Eventually(t, func() bool { return x.status(next) == instances.HostSuspect }, testwait.Timeout,
		5*time.Millisecond)
}

// Two clients have the same host id, for example because a disk was copied. The newer session gets
// the host, and all calls of the older one are refused.
func TestOldSessionIsFenced(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true})
	c.leader()
	a := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	require.Equal(t, uint64(1), a.epoch)
	watch := func(x *compute) (rpc.Stream, error) {
		m := c.members[1]
		st, err := m.pool.OpenStream(testContext(t), m.addr, "Host.Watch")
		require.NoError(t, err)
		t.Cleanup(st.Close)
		require.NoError(t, st.Send(&instances.HostWatchRequest{HostID: x.id, Epoch: x.epoch}))
		var b instances.WorkBatch
		return st, st.Recv(&b)
	}
	open, err := watch(a)
	require.NoError(t, err)
	b := (&compute{t: t, c: c, id: "h", session: "b"}).register()
	require.Equal(t, uint64(2), b.epoch)

	ended := make(chan error, 1)
	go func() { var w instances.WorkBatch; ended <- open.Recv(&w) }()
	select {
	case err := <-ended:
		require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	case <-time.After(10 * time.Second):
		t.Fatal("the old session's stream of work stays open")
	}
	require.False(t, a.beat(), "the old session must not renew the lease")
	_, err = callAny[structs.Ack](a, "Host.Report", &instances.OperationReportRequest{HostID: a.id, Epoch: a.epoch})
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = callAny[structs.Ack](a, "Host.Sync", &instances.InstanceSyncRequest{HostID: a.id, Epoch: a.epoch})
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = callAny[instances.HostReconcileResponse](a, "Host.Reconcile", &instances.HostReconcileRequest{
		HostID: a.id, Epoch: a.epoch})
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = watch(a)
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = callAny[instances.HostLeaveResponse](a, "Host.Leave",
		&instances.HostLeaveRequest{HostID: a.id, Epoch: a.epoch})
	require.NoError(t, err)
	require.Equal(t, instances.HostUp, b.status(c.leader()), "a leave of the old session must not affect the host")
	require.True(t, b.beat())
	_, err = callAny[structs.Ack](b, "Host.Report", &instances.OperationReportRequest{HostID: b.id, Epoch: b.epoch})
	require.NoError(t, err)
	_, err = watch(b)
	require.NoError(t, err)
}

// A report without a host would count as the leader's, which needs no session. Over RPC it is
// refused, so that no caller can end a delete that the instance's host has not done. The leader's
// own report of a missed deadline still counts.
func TestReportWithoutHostIsRefused(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	l, ctx := c.leader(), testContext(t)
	unlimited(t, l)
	h := c.host("a")
	require.Eventually(t, func() bool { return instances.GetHost(l.Stale(), h.id) != nil }, testwait.Timeout,
		2*time.Millisecond, "the host does not register")
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(1))
	require.NoError(t, err)
	c.waitActive(ids)
	h.stop() // it executes no more steps
	_, err = commands.OperationCreate.Propose(ctx, l, &instances.OperationCreateRequest{
		Now: now(), Operation: instances.Operation{ID: "delete", InstanceID: ids[0], Kind: instances.OpDelete}})
	require.NoError(t, err)
	op := instances.GetOperation(l.Stale(), "delete")
	report := &instances.OperationReportRequest{
		Now: now(), Outcomes: []instances.Outcome{
			{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt, Generation: op.Generation}}}
	_, err = rpc.Call[structs.Ack](ctx, l.pool, l.addr, "Host.Report", report)
	require.True(t, structs.IsKind(err, structs.KindInvalid), "%v", err)
	require.False(t, instances.GetInstance(l.Stale(), ids[0]).Deleted())
	_, err = rpc.Call[instances.HostRegisterResponse](ctx, l.pool, l.addr, "Host.Register",
		&instances.HostRegisterRequest{Host: instances.Host{Name: "b", Session: "b"}})
	require.True(t, structs.IsKind(err, structs.KindInvalid), "%v", err)

	_, err = commands.OperationReport.Propose(ctx, asLeader{l.Server}, report)
	require.NoError(t, err)
	require.True(t, instances.GetInstance(l.Stale(), ids[0]).Deleted(), "the leader's own report counts")
}

// After a pause of the leader, hosts have the time for one heartbeat before their lease ends.
func TestPauseEndsNoLease(t *testing.T) {
	t.Parallel()
	const beat = 10 * time.Second
	var l leases
	l.init(3 * beat)
	at := structs.Time(1)
	l.clock, l.table = func() structs.Time { return at }, lease.New(l.ttl)
	l.cover(&instances.Host{ID: "alive", Epoch: 1, Status: instances.HostUp})
	l.cover(&instances.Host{ID: "dead", Epoch: 1, Status: instances.HostUp})
	run := func(d time.Duration) (down []instances.HostStatusChange) {
		for end := at.Add(d); at < end; at = at.Add(time.Second) {
			down, _ = l.ended(down, beat)
		}
		return down
	}
	at = at.Add(time.Hour)
	require.Empty(t, run(beat))
	require.Empty(t, l.overdue(), "the hosts must not become suspect either")
	_, renewed := l.table.Renew("alive", 1, at)
	require.True(t, renewed)
	down := run(beat)
	require.Len(t, down, 1)
	require.EqualValues(t, "dead", down[0].HostID)
}

// Gossip does not know these hosts, so only their heartbeats tell.
func TestSilentHostIsSuspectBeforeItIsDown(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	l := c.leader()
	silent := (&compute{t: t, c: c, id: "silent", session: "a"}).register()
	other := (&compute{t: t, c: c, id: "other", session: "a"}).register()
	l.leases.mu.Lock()
	l.leases.table.Drop(silent.id)
	l.leases.table.Grant(silent.id, silent.epoch, l.leases.clock().Add(-55*time.Minute))
	l.leases.mu.Unlock()

	require.Eventually(t, func() bool {
		l.leases.mu.Lock()
		l.leases.graceEnd = 0 // a busy machine looks like a pause of the server
		l.leases.mu.Unlock()
		return silent.status(l) == instances.HostSuspect
	}, testwait.Timeout, 5*time.Millisecond)
	require.Equal(t, instances.HostUp, other.status(l))
	require.True(t, silent.beat())
	require.Equal(t, instances.HostUp, silent.status(l))
}

// A leader that is cut off renews no lease, even before it notices.
func TestCutOffLeaderRenewsNoLease(t *testing.T) {
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	l := c.leader()
	o.net.isolate(c, l, refused, refused)
	_, err := l.hostHeartbeat(testContext(t), &instances.HostHeartbeatRequest{})
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
}
