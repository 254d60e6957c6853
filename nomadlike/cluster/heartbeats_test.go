package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/lease"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestStretchFor(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		hosts         int
		present, want time.Duration
	}{{2700, 1, 1}, {2701, 1, 2}, {2600, 2, 2}, {2000, 2, 1}, {10000, 1, 4}, {5000, 4, 4}, {4000, 4, 2}} {
		require.Equal(t, c.want, stretchFor(c.hosts, 2700, c.present), "%+v", c)
	}
	require.EqualValues(t, 1, stretchFor(10000, 0, 1))
}

// manyLeases returns the leases of 10,000 hosts that have recorded 30 s, with a clock at *at.
func manyLeases(at *structs.Time) (*leases, []*instances.Host) {
	l := new(leases)
	l.init(withMargin(30 * time.Second))
	l.bound(300, 10*time.Second)
	l.clock, l.table, l.checked = func() structs.Time { return *at }, lease.New(l.ttl), *at
	var hosts []*instances.Host
	for i := range 10000 {
		hosts = append(hosts, &instances.Host{ID: structs.HostID(fmt.Sprintf("%036d", i)), Epoch: 1,
			Status: instances.HostUp, LongestLease: 30 * time.Second})
		l.cover(hosts[i])
	}
	l.ended(nil, 0)
	return l, hosts
}

func TestLongerLeasesAreRecordedFirstAndGradually(t *testing.T) {
	t.Parallel()
	at := structs.Time(1)
	l, hosts := manyLeases(&at)
	asked := 0
	for _, h := range hosts { // in ten seconds
		at = at.Add(time.Millisecond)
		ttl, register := l.lengthen(h, 30*time.Second)
		require.Equal(t, 30*time.Second, ttl)
		if register {
			asked++
		}
	}
	require.InDelta(t, 300, asked, 10)

	h := hosts[0]
	h.LongestLease = time.Hour
	ttl, register := l.lengthen(h, 30*time.Second)
	require.Equal(t, 2*time.Minute, ttl)
	require.False(t, register)

	for _, other := range hosts[1:] {
		l.drop(other.ID)
	}
	l.ended(nil, 0)
	ttl, _ = l.lengthen(h, 30*time.Second)
	require.Equal(t, 30*time.Second, ttl)
	require.Equal(t, withMargin(2*time.Minute), l.table.Next().Sub(at), "the client still counts on the long lease")
}

// sizedProposals records the size of each command.
type sizedProposals []int

func (p *sizedProposals) Propose(_ context.Context, _ fsm.Type, body []byte) (uint64, any, error) {
	*p = append(*p, len(body))
	return 0, nil, nil
}

func TestBeatReportsShareCommands(t *testing.T) {
	t.Parallel()
	store := state.NewStore()
	tx := store.Begin(1)
	var reports beatReports
	for i := range 2 * hostsPerCommand {
		h := &instances.Host{ID: structs.HostID(fmt.Sprint(i)), Status: instances.HostSuspect}
		reports.add([]*instances.Host{h}, []instances.HostMeasured{{HostID: h.ID, Metrics: &instances.HostMetrics{}}})
		if h = h.Copy(); i >= hostsPerCommand {
			h.StatusAt++ // its client has left since
		}
		instances.PutHost(tx, h)
	}
	tx.Commit()
	var proposed sizedProposals
	for range 2 {
		require.NoError(t, reports.write(t.Context(), &proposed, store.Snapshot()))
		require.Len(t, proposed, 3, "one for the status and two for the metrics")
	}
}

// All hosts go down, although one command for them would be too large.
func TestManyLeasesEndAtOnce(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newClusterWith(t, 1, options{memory: true}).leader()
	tx := l.store.Begin(0)
	for i := range 12000 {
		id := fmt.Sprintf("%036d", i)
		instances.PutHost(tx, &instances.Host{ID: structs.HostID(id), Name: id, Epoch: 1, Status: instances.HostUp})
	}
	tx.Commit()
	require.Eventually(t, func() bool {
		for h := range instances.Hosts(l.Stale()) {
			if h.Status != instances.HostDown {
				return false
			}
		}
		return true
	}, testwait.Timeout, 50*time.Millisecond)
}

func TestStretchedLeaseOutlastsItsLeader(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	const base = time.Minute // 18 hosts at one heartbeat a second
	c := newClusterWith(t, 3, options{memory: true, ttl: base, beats: 1})
	old := c.leader()
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	beat := func(metrics *instances.HostMetrics) *instances.HostHeartbeatResponse {
		r, err := callAny[instances.HostHeartbeatResponse](x, "Host.Heartbeat", &instances.HostHeartbeatRequest{
			Beats: []instances.HostBeat{{HostID: x.id, Epoch: x.epoch, Metrics: metrics}}})
		require.NoError(t, err)
		return r
	}
	require.Equal(t, &instances.HostHeartbeatResponse{LeaseTTLMS: 60000, BeatMS: 20000}, beat(nil))
	for i := range 18 {
		(&compute{t: t, c: c, id: structs.HostID(fmt.Sprint(i)), session: "a"}).register()
	}
	require.Eventually(t, func() bool { return old.leases.stretched() == 2 }, testwait.Timeout, time.Millisecond)
	require.False(t, x.beat(), "the longer lease must be recorded")
	require.EqualValues(t, 60000, beat(nil).LeaseTTLMS)
	x.register()
	long := beat(&instances.HostMetrics{At: 1})
	require.EqualValues(t, 120000, long.LeaseTTLMS)
	require.InDelta(t, 38000, long.BeatMS, 1999)
	require.Equal(t, long, beat(nil), "a new interval would cause another heartbeat")
	require.Eventually(t, func() bool { return instances.GetHost(old.Stale(), x.id).Metrics != nil },
		testwait.Timeout, 10*time.Millisecond)

	old.stop()
	next := c.leader()
	next.leases.mu.Lock()
	defer next.leases.mu.Unlock()
	for _, e := range next.leases.table.Expire(next.leases.clock().Add(2 * base)) {
		require.NotEqual(t, x.id, e.HostID)
	}
	require.NotZero(t, next.leases.table.Len())
}
