package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func flavor(ctx context.Context, p fsm.Proposer, id string) error {
	_, err := instances.FlavorCreate.Propose(ctx, p, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: structs.FlavorID(id), Name: id}})
	return err
}

func setQuota(ctx context.Context, p fsm.Proposer, n int64) error {
	_, err := instances.QuotaSet.Propose(ctx, p, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: "q", Limits: settings.QuotaLimits{Instances: n}}})
	return err
}

// lateBy is the time after its timeout at which a call counts as hanging.
const lateBy = 30 * time.Second

// A leader is isolated in different ways, with clients on both sides. It must not acknowledge
// writes or answer linearizable reads, its pending calls must end in time, and its duties must
// stop. The other servers continue to work. After the partition, all servers must have the same
// state with all acknowledged writes.
func TestLeaderCutOff(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for name, x := range map[string]struct {
		out, in  flowMode
		patience time.Duration // it takes long until a call without a deadline is told no, so only one case has such
	}{
		"refused":          {refused, refused, 700 * time.Millisecond},
		"black hole":       {held, held, 0},
		"nothing gets out": {held, passing, 700 * time.Millisecond},
		"nothing gets in":  {passing, held, 700 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cutOff(t, x.out, x.in, x.patience)
		})
	}
}

// oldLeader is a leader that a test isolates, with clients that continue to use it.
type oldLeader struct {
	t           *testing.T
	m           *member
	patience    time.Duration // of its clients; 0 is as long as Read and Propose wait by themselves
	served      counter
	stopWriters chan struct{}
	wg          sync.WaitGroup

	mu    sync.Mutex
	acked map[string]bool
	cut   time.Time
}

func (o *oldLeader) ack(id string) {
	o.mu.Lock()
	o.acked[id] = true
	o.mu.Unlock()
}

// as returns the context of a client and the maximum duration of its calls.
func (o *oldLeader) as(own time.Duration) (context.Context, context.CancelFunc, time.Duration) {
	if o.patience == 0 {
		return context.Background(), func() {}, own
	}
	ctx, cancel := context.WithTimeout(context.Background(), o.patience)
	return ctx, cancel, o.patience
}

// write proposes commands until stopWriters. It fails the test if a write is acknowledged that
// began after the isolation, or if a call hangs.
func (o *oldLeader) write(name string) {
	defer o.wg.Done()
	for n := 0; ; n++ {
		select {
		case <-o.stopWriters:
			return
		default:
		}
		id, began := fmt.Sprint(name, "-", n), time.Now()
		ctx, cancel, limit := o.as(proposeTimeout)
		err := flavor(ctx, o.m, id)
		cancel()
		assert.LessOrEqual(o.t, time.Since(began), limit+lateBy, "a proposal outlives its timeout: %v", err)
		o.served.n.Add(1)
		if err == nil {
			o.mu.Lock()
			late := !o.cut.IsZero() && began.After(o.cut)
			o.acked[id] = true
			o.mu.Unlock()
			assert.False(o.t, late, "%s was acknowledged by a leader that is cut off", id)
		}
	}
}

// steppedDown waits until the server no longer acts as the leader.
func (o *oldLeader) steppedDown() {
	require.Eventually(o.t, func() bool { return !o.m.isEstablished() && len(o.m.Cluster().Duties) == 0 },
		testwait.Timeout, 5*time.Millisecond)
	_, err := o.m.broker.Dequeue(testContext(o.t), 1)
	require.True(o.t, structs.IsKind(err, structs.KindNotLeader), "%v", err)
	_, err = o.m.plans.Submit(testContext(o.t), []instances.Placement{{}})
	require.True(o.t, structs.IsKind(err, structs.KindNotLeader), "%v", err)
	o.m.leases.mu.Lock()
	defer o.m.leases.mu.Unlock()
	require.Nil(o.t, o.m.leases.table)
}

// tellsItsClients waits until all pending calls of its clients have returned an error in time.
func (o *oldLeader) tellsItsClients() {
	began := time.Now()
	ctx, cancel, limit := o.as(readTimeout)
	_, err := o.m.Read(ctx)
	cancel()
	require.Error(o.t, err, "an isolated server must not answer a linearizable read")
	require.LessOrEqual(o.t, time.Since(began), limit+lateBy)
	close(o.stopWriters)
	o.wg.Wait()
}

func cutOff(t *testing.T, out, in flowMode, patience time.Duration) {
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	old := &oldLeader{t: t, m: c.leader(), patience: patience, stopWriters: make(chan struct{}),
		acked: map[string]bool{}}
	others := c.others(old.m)
	ctx := testContext(t)
	require.NoError(t, flavor(ctx, old.m, "before"))
	old.ack("before")
	for w := range 4 {
		old.wg.Add(1)
		go old.write(fmt.Sprint("old-", w))
	}
	old.served.reach(t, 50)
	old.mu.Lock()
	o.net.isolate(c, old.m, out, in)
	old.cut = time.Now()
	old.mu.Unlock()

	next := c.leaderAmong(others)
	for i := range 20 {
		id := fmt.Sprint("new-", i)
		require.NoError(t, flavor(ctx, others[i%2], id))
		old.ack(id)
	}
	r, err := others[0].Read(ctx)
	require.NoError(t, err)
	require.NotNil(t, instances.GetFlavor(r, "new-19"))
	old.steppedDown()
	old.tellsItsClients()

	o.net.heal(c)
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		r, err := old.m.Read(ctx)
		return err == nil && instances.GetFlavor(r, "new-19") != nil
	}, testwait.Timeout, time.Millisecond, "the healed server does not answer")
	require.NoError(t, flavor(ctx, old.m, "healed"))
	old.ack("healed")
	c.requireEqualStates()
	r, err = next.Read(ctx)
	require.NoError(t, err)
	for id := range old.acked {
		require.NotNil(t, instances.GetFlavor(r, structs.FlavorID(id)), "%s was acknowledged and is lost", id)
	}
}

// An isolated follower does not disturb the others, and does not force an election when it returns.
func TestFollowerCutOff(t *testing.T) {
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	l, f := c.leader(), c.follower()
	term := l.node.Term()
	o.net.isolate(c, f, held, held)
	require.Eventually(t, func() bool { id, _ := f.node.Leader(); return id == "" }, testwait.Timeout,
		5*time.Millisecond)
	for i := range 20 {
		require.NoError(t, flavor(testContext(t), l, fmt.Sprint(i)))
	}
	o.net.heal(c)
	require.Eventually(t, func() bool { return instances.GetFlavor(f.Stale(), "19") != nil }, testwait.Timeout,
		5*time.Millisecond)
	c.requireEqualStates()
	require.True(t, l.isEstablished())
	require.Equal(t, term, l.node.Term(), "the returning follower forced an election")
}

// Without a majority, servers answer neither writes nor reads. They continue without intervention
// when the network works again.
func TestNoMajority(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	c.leader()
	require.NoError(t, flavor(testContext(t), c.members[0], "a"))
	for _, m := range c.members {
		o.net.isolate(c, m, held, held)
	}
	require.Eventually(t, func() bool {
		return !c.members[0].isEstablished() && !c.members[1].isEstablished() && !c.members[2].isEstablished()
	}, testwait.Timeout, 5*time.Millisecond)
	var wg sync.WaitGroup
	for _, m := range c.members {
		wg.Add(2)
		go func() {
			defer wg.Done()
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, err := m.Read(ctx)
			assert.True(t, structs.IsKind(err, structs.KindUnavailable) || structs.IsKind(err, structs.KindTimeout),
				"%v", err)
		}()
		go func() {
			defer wg.Done()
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			err := flavor(ctx, m, "b")
			assert.True(t, structs.IsKind(err, structs.KindUnavailable) || structs.IsKind(err, structs.KindTimeout),
				"%v", err)
		}()
	}
	wg.Wait()
	o.net.heal(c)
	c.leader()
	r, err := c.members[2].Read(testContext(t))
	require.NoError(t, err)
	require.NotNil(t, instances.GetFlavor(r, "a"))
	c.requireEqualStates()
}

// An isolated server can be closed at once. Close does not wait for answers of the others.
func TestStopWhileCutOff(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	l := c.leader()
	o.net.isolate(c, l, held, held)
	c.leaderAmong(c.others(l))
	done := make(chan struct{})
	go func() { l.stop(); close(done) }()
	select {
	case <-done:
	case <-time.After(readTimeout): // less than the timeout of Raft's transport
		t.Fatal("it waits for answers that will not come")
	}
}

// An unconditional write is not repeated when its response is lost, because another client's write
// may have been acknowledged in between.
func TestLostAnswerIsNoSecondWrite(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	l, f := c.leader(), c.follower()
	ctx := testContext(t)
	// The follower must have a connection and know the cluster's format before it hears no more.
	_, err := f.Read(ctx)
	require.NoError(t, err)
	o.net.set(string(l.id), string(f.id), held)
	answer := make(chan error, 1)
	go func() { answer <- setQuota(ctx, f, 1) }()
	require.Eventually(t, func() bool { return instances.GetQuotaLimits(l.Stale(), "q").Instances == 1 },
		testwait.Timeout, time.Millisecond)
	require.NoError(t, setQuota(ctx, l, 2))
	o.net.set(string(l.id), string(f.id), refused) // the connection is closed, and the response is lost
	o.net.set(string(l.id), string(f.id), passing)
	err = testwait.Receive(t, answer)
	r, rerr := l.Read(ctx)
	require.NoError(t, rerr)
	require.EqualValues(t, 2, instances.GetQuotaLimits(r, "q").Instances,
		"a write that was acknowledged was undone by the repetition of an older one")
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
}

// A former leader does not forward the proposals of its duties to the new leader.
func TestDutiesDoNotForward(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true})
	c.leader()
	f := c.follower()
	require.Eventually(t, func() bool { id, _ := f.node.Leader(); return id != "" }, testwait.Timeout, time.Millisecond)
	require.NoError(t, setQuota(testContext(t), f, 5), "proposals of clients must be forwarded")
	require.True(t, structs.IsKind(setQuota(testContext(t), asLeader{f.Server}, 6), structs.KindNotLeader))
	_, err := f.applyPlan(testContext(t), []instances.Placement{{EvaluationID: "e"}})
	require.True(t, structs.IsKind(err, structs.KindNotLeader), "%v", err)
	require.EqualValues(t, 5, instances.GetQuotaLimits(c.leader().Stale(), "q").Instances)

	// The core's own duties show such a failure through periodic.
	start := periodic(time.Second, nil, func(ctx context.Context) error { return setQuota(ctx, asLeader{f.Server}, 6) })
	dutytest.Fails(t, "leader", func(ctx context.Context) {
		stop, _ := start(ctx)
		defer stop()
		<-ctx.Done()
	})
}

// A server answers linearizable reads only in the term in which it passed its barrier. After it has
// lost and regained the leadership, it may not have applied the writes of the leader in between.
func TestEstablishedInOneTermOnly(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true})
	l := c.leader()
	l.mu.Lock()
	good := l.leadership
	l.mu.Unlock()
	l.setEstablished(&leadership{ctx: good.ctx, term: good.term - 1})
	_, err := l.readIndex(testContext(t))
	require.True(t, structs.IsKind(err, structs.KindNotLeader), "%v", err)
	over, cancel := context.WithCancel(good.ctx)
	l.setEstablished(&leadership{ctx: over, term: good.term})
	_, err = l.readIndex(testContext(t))
	require.NoError(t, err)
	cancel()
	_, err = l.readIndex(testContext(t))
	require.True(t, structs.IsKind(err, structs.KindNotLeader), "%v", err)
	l.setEstablished(good)
}
