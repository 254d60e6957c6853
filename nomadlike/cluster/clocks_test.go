package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestSlowAnswerIsNoClockOffset(t *testing.T) {
	t.Parallel()
	for theirs, want := range map[structs.Time]time.Duration{0: 0, 100: 0, 150: 0, 200: 0, 207: 7, 93: -7} {
		require.Equal(t, want, clockAhead(theirs, 100, 200))
	}
}

func TestWrongClockIsReported(t *testing.T) {
	t.Parallel()
	const h = time.Hour
	for _, c := range []struct {
		ahead  []time.Duration // of this server first
		leader int
		want   string
	}{
		{[]time.Duration{0}, 0, ""},
		{[]time.Duration{0, 5 * time.Second, 6 * time.Second}, 0, ""},
		{[]time.Duration{0, 28 * h, 0}, 1, ""},
		{[]time.Duration{0, -2 * h, -2 * h}, 0, "2h0m0s ahead of"},
		{[]time.Duration{0, h, h}, 1, "1h0m0s behind"},
		{[]time.Duration{0, h}, 0, ""},
		{[]time.Duration{0, h}, 1, "1h0m0s behind"},
	} {
		all := []nomadlike.PeerStatus{{}} // a silent server
		for i, ahead := range c.ahead {
			all = append(all, nomadlike.PeerStatus{Peer: nomadlike.Peer{Leader: i == c.leader},
				Answer: &structs.ServerIdentity{Clock: 1}, ClockAhead: ahead})
		}
		s := &Server{logger: hclog.NewNullLogger(), cfg: Config{ID: "this"}, clock: clock.New(nil, "")}
		s.compareClocks(all)
		if c.want == "" {
			require.NoError(t, s.clockError(), c)
		} else {
			require.ErrorContains(t, s.clockError(), c.want, c)
		}
	}
}

const wrongBy = 40 * 24 * time.Hour

// softDeleted returns an instance that was soft-deleted just now.
func (c *testCluster) softDeleted() structs.InstanceID {
	l, ctx := c.leader(), testContext(c.t)
	unlimited(c.t, l)
	c.host("a")
	require.Eventually(c.t, func() bool { return instances.HostByName(l.Stale(), "a") != nil }, testwait.Timeout,
		5*time.Millisecond)
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(1))
	require.NoError(c.t, err)
	c.waitActive(ids)
	_, err = commands.OperationCreate.Propose(ctx, l, &instances.OperationCreateRequest{
		Now: now(), Operation: instances.Operation{ID: "soft", InstanceID: ids[0], Kind: instances.OpSoftDelete}})
	require.NoError(c.t, err)
	require.Eventually(c.t, func() bool {
		return instances.GetInstance(l.Stale(), ids[0]).VM == instances.VMSoftDeleted
	}, testwait.Timeout, 5*time.Millisecond)
	return ids[0]
}

// requireHeld runs the duties of a leader that delete by time, and checks that they change nothing.
func requireHeld(t *testing.T, l *member, id structs.InstanceID) {
	ctx, keys := testContext(t), slices.Collect(identities.TokenKeys(l.Stale()))
	require.NoError(t, errors.Join(l.reclaim(ctx), l.reap(ctx), l.rotateTokenKeys(ctx)))
	ins := instances.GetInstance(l.Stale(), id)
	require.Equal(t, instances.VMSoftDeleted, ins.VM)
	require.Empty(t, ins.OperationID)
	require.Equal(t, keys, slices.Collect(identities.TokenKeys(l.Stale())))
}

func TestLeaderWithWrongClockHandsOver(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true, reclaim: 24 * time.Hour})
	id, l := c.softDeleted(), c.leader()
	l.skew.Store(int64(wrongBy))
	requireHeld(t, l, id)
	require.Eventually(t, func() bool { return c.leader() != l }, testwait.Timeout, 10*time.Millisecond)
	_, ok := c.leader().trustedTime()
	require.True(t, ok)
}

func TestSingleServerHoldsDeletionsAfterStep(t *testing.T) {
	t.Parallel()
	o := options{reclaim: 24 * time.Hour}
	c := newClusterWith(t, 1, o)
	id, l := c.softDeleted(), c.leader()
	require.NoError(t, l.clock.Record())
	l.skew.Store(int64(wrongBy))
	requireHeld(t, l, id)

	l.stop()
	l.startWith(o, nil)
	requireHeld(t, c.leader(), id)
	require.InDelta(t, wrongBy, l.identity().ClockStep, float64(clock.MaxStep))

	l.clock.Accept()
	require.NoError(t, l.reclaim(testContext(t)))
	ins := instances.GetInstance(l.Stale(), id)
	require.True(t, ins.Deleted() || ins.OperationID != "")
}

func TestOneAcceptedClockEndsTheHoldOfAll(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true})
	c.leader()
	for _, m := range c.members {
		m.skew.Store(int64(wrongBy))
	}
	held := func(m *member) bool {
		m.compareClocks(m.Survey(t.Context()))
		_, ok := m.trustedTime()
		return !ok
	}
	for _, m := range c.members {
		require.True(t, held(m))
	}
	c.follower().clock.Accept()
	require.Eventually(t, func() bool { return !slices.ContainsFunc(c.members, held) }, testwait.Timeout,
		50*time.Millisecond)
}

func TestTokenKeyFromTheFutureStopsNoRotation(t *testing.T) {
	t.Parallel()
	old, future := nomadlike.NewTokenKey(now().Add(-2*time.Hour)), nomadlike.NewTokenKey(now().Add(wrongBy))
	req := nomadlike.RotateTokenKeys([]*identities.TokenKey{&old, &future}, now(), time.Hour)
	require.NotNil(t, req)
	require.Empty(t, req.Drop)
}

func TestJoinedServerKeepsItsHoldAfterRestart(t *testing.T) {
	t.Parallel()
	cfg := Config{ID: "new", DataDir: t.TempDir(), WallClock: func() time.Time { return time.Now().Add(wrongBy) }}
	s := &Server{logger: hclog.NewNullLogger(), cfg: cfg, clock: newClock(cfg)}
	require.NoError(t, s.clock.Record())
	s.compareClocks([]nomadlike.PeerStatus{
		{Peer: nomadlike.Peer{ID: "new", Leader: true}, Answer: &structs.ServerIdentity{Clock: s.wallTime()}},
		{Answer: &structs.ServerIdentity{Clock: now(), ClockWitness: true}, ClockAhead: -wrongBy}})
	require.NoError(t, s.clockError(), "the leader's clock wins a tie")
	require.InDelta(t, wrongBy, s.clock.Status().Step, float64(clock.MaxStep))
	require.InDelta(t, wrongBy, newClock(cfg).Status().Step, float64(clock.MaxStep))
}
