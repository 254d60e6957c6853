package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// often makes Raft take snapshots after a few entries and delete the older ones, so that a server
// that was away needs a snapshot.
var often = consensus.Tuning{SnapshotThreshold: 20, SnapshotInterval: 50 * time.Millisecond, TrailingLogs: 2}

// Servers are stopped and started in random order under load, sometimes two of three at once. No
// acknowledged write may be lost, the history must be linearizable, and all servers must have the
// same state in the end, whether they received entries or snapshots.
func TestRestartsUnderLoad(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 1))
	o := options{raft: often}
	o.raft.Multiplier = slowness() / 2 // see TestLinearizable
	c := newClusterWith(t, 3, o)
	c.leader()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	run := newRunning(c)
	h := &history{began: time.Now()}
	load := h.load(ctx, 6, seed, run.any)
	for round := 0; round < 5 && time.Since(h.began) < 10*time.Second; round++ {
		load.served.reach(t, load.served.n.Load()+30+rnd.Int64N(40))
		i := rnd.IntN(3)
		if round%3 == 1 {
			j := (i + 1 + rnd.IntN(2)) % 3
			run.restart(c, c.members[i], o, func() { run.restart(c, c.members[j], o, func() {}) })
		} else {
			run.restart(c, c.members[i], o, func() { load.served.reach(t, load.served.n.Load()+10) })
		}
	}
	load.served.reach(t, load.served.n.Load()+30)
	cancel()
	load.wg.Wait()
	h.requireLinearizable(t)
	c.requireEqualStates()
}

func lastSnapshot(m *member) uint64 {
	n, _ := strconv.ParseUint(m.node.Stats()["last_snapshot_index"], 10, 64)
	return n
}

// A follower that was isolated for a long time receives a snapshot. Its state is then equal to the
// leader's, and readers of its event stream learn that events are missing.
func TestCatchUpBySnapshot(t *testing.T) {
	t.Parallel()
	o := options{net: newFaultNet(t), raft: often}
	c := newClusterWith(t, 3, o)
	l, f := c.leader(), c.follower()
	ctx := testContext(t)
	require.NoError(t, flavor(ctx, l, "first"))
	require.Eventually(t, func() bool { return instances.GetFlavor(f.Stale(), "first") != nil }, testwait.Timeout,
		time.Millisecond)
	sub, whole := f.Events().Subscribe(f.Stale().Index())
	require.True(t, whole)
	o.net.isolate(c, f, refused, refused)
	for i := range 100 {
		require.NoError(t, flavor(ctx, l, fmt.Sprint(i)))
	}
	require.Eventually(t, func() bool { return lastSnapshot(l) > f.Stale().Index()+50 }, testwait.Timeout,
		5*time.Millisecond)
	o.net.heal(c)
	ectx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for whole { // a duty may have written before the cut
		var err error
		_, whole, err = sub.Next(ectx)
		require.NoError(t, err, "the reader did not learn that events are missing")
	}
	c.requireEqualStates()
	require.Eventually(t, func() bool { return lastSnapshot(f) >= 50 }, testwait.Timeout, 5*time.Millisecond,
		"it came there without a snapshot")
	_, whole = f.Events().Subscribe(f.Stale().Index())
	require.True(t, whole)
}

func peerIDs(t testing.TB, m *member) map[structs.ServerID]string {
	peers, err := m.node.Peers()
	require.NoError(t, err)
	out := map[structs.ServerID]string{}
	for _, p := range peers {
		out[p.ID] = p.Addr
	}
	return out
}

// eventuallyFlavor repeats a write until it succeeds, because the result is unknown when the leader
// is lost.
func eventuallyFlavor(t *testing.T, m *member, id string) {
	t.Helper()
	require.Eventually(t, func() bool {
		return flavor(testContext(t), m, id) == nil || instances.GetFlavor(m.Stale(), structs.FlavorID(id)) != nil
	}, testwait.Timeout, 5*time.Millisecond)
}

// A server that has lost its disk returns with its old id, with a new id at the old address (the id
// was on the disk, too), or with a new id and address. It receives the whole state, and Raft's
// configuration is updated.
func TestEmptyDisk(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for name, x := range map[string]struct{ newID, newAddr bool }{"same id": {false, false}, "new id": {true, false},
		"new id and address": {true, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := options{raft: often}
			c := newClusterWith(t, 3, o)
			l, lost := c.leader(), c.follower()
			for i := range 60 {
				eventuallyFlavor(t, l, fmt.Sprint(i))
			}
			lost.stop()
			require.NoError(t, os.RemoveAll(filepath.Join(lost.dir, "raft")))
			back := lost
			if x.newID {
				back = &member{t: t, id: lost.id + "-new", dir: t.TempDir(), expect: 3, addr: lost.addr}
				if x.newAddr {
					back.addr = ""
				}
				for i := range c.members {
					if c.members[i] == lost {
						c.members[i] = back
					}
				}
			}
			back.startWith(o, c.join())
			require.Eventually(t, func() bool { return instances.GetFlavor(back.Stale(), "59") != nil },
				testwait.Timeout,
				5*time.Millisecond)
			peers := func() map[structs.ServerID]string { return peerIDs(t, c.leader()) }
			require.Eventually(t, func() bool { return peers()[back.id] == back.addr }, testwait.Timeout,
				5*time.Millisecond)
			_, old := peers()[lost.id]
			require.Equal(t, !x.newID || x.newAddr, old, "only a server whose address was reused must be removed")
			eventuallyFlavor(t, back, "after")
			c.requireEqualStates()
			if old && x.newID {
				return // with four peers, three must be alive
			}
			c.awaitVote(back)
			// The server is a voter: the cluster works without another one.
			for _, m := range c.members {
				if m != back {
					m.stop()
					break
				}
			}
			c.leader()
			eventuallyFlavor(t, back, "after another one is gone")
		})
	}
}

// Two of three servers lose their disks. They must not found a new cluster, because they would
// overwrite the state of the third. An operator must decide what to do.
func TestEmptyMajorityFoundsNothing(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{})
	l := c.leader()
	require.NoError(t, flavor(testContext(t), l, "precious"))
	keep := c.members[0]
	require.Eventually(t, func() bool { return instances.GetFlavor(keep.Stale(), "precious") != nil }, testwait.Timeout,
		time.Millisecond)
	require.Eventually(t, func() bool { return keep.gossip.Tags().Bootstrap }, testwait.Timeout, 5*time.Millisecond,
		"a server that belongs to a cluster must say so")
	for _, m := range c.members[1:] {
		m.stop()
	}
	require.Eventually(t, func() bool { return !keep.node.IsLeader() }, testwait.Timeout, 5*time.Millisecond,
		"it would add them")
	for i, m := range c.members[1:] {
		c.members[1+i] = &member{t: t, id: m.id + "-new", dir: t.TempDir(), expect: 3}
	}
	for _, m := range c.members[1:] {
		m.startWith(options{}, []string{keep.serf()})
	}
	for _, m := range c.members[1:] {
		require.Eventually(t, func() bool { return len(m.gossip.Servers()) == 3 }, testwait.Timeout, 5*time.Millisecond)
	}
	// Not require.Never, whose last check can still run while the members stop.
	for end := time.Now().Add(time.Second); time.Now().Before(end) && pause(t.Context(), 0); {
		require.Empty(t, peerIDs(t, c.members[1]))
		require.Empty(t, peerIDs(t, c.members[2]))
	}
	require.NotNil(t, instances.GetFlavor(keep.Stale(), "precious"))
}

// One server misses a write, and another one loses its disk. The two must not elect a leader, which
// would delete the write from the third.
func TestEmptyServerElectsNobody(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	var o options
	c := newClusterWith(t, 3, o)
	complete := c.leader()
	c.requireEqualStates()
	behind, wiped := c.others(complete)[0], c.others(complete)[1]
	behind.stop()
	eventuallyFlavor(t, complete, "acknowledged")
	complete.stop()
	wiped.stop()
	require.NoError(t, os.RemoveAll(wiped.dir))

	wiped.startWith(o, nil)
	behind.startWith(o, c.join())
	require.Eventually(t, func() bool { return behind.node.Stats()["state"] != "Follower" }, testwait.Timeout,
		5*time.Millisecond, "no election begins")
	require.Never(t, behind.node.IsLeader, time.Second, 5*time.Millisecond)

	complete.startWith(o, c.join())
	c.leader()
	c.awaitVote(wiped)
	c.requireEqualStates()
	require.NotNil(t, instances.GetFlavor(wiped.Stale(), "acknowledged"))
}

// A leader does not notice that another one was elected, as in a paused virtual machine. One of the
// voters loses its disk, and so forgets the election. It must not give the former leader a majority.
func TestEmptyServerRefusesFormerLeader(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{net: newFaultNet(t)}
	c := newClusterWith(t, 3, options{net: o.net, raft: consensus.Tuning{Multiplier: 80}}) // leads for 40 s alone
	former := c.leader()
	c.requireEqualStates()
	complete, wiped := c.others(former)[0], c.others(former)[1]
	require.Error(t, wiped.verifyLeader(t.Context(), former.addr, former.node.Term()-1), "a delayed message")
	o.net.isolate(c, former, refused, refused)
	for _, m := range c.others(former) {
		m.stop()
		m.startWith(o, c.join())
	}
	eventuallyFlavor(t, complete, "acknowledged")
	complete.stop()
	wiped.stop()
	require.NoError(t, os.RemoveAll(wiped.dir))
	wiped.startWith(o, nil)
	o.net.heal(c)

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	written := make(chan error, 1)
	go func() { written <- flavor(ctx, former, "lost") }()
	_, err := former.Read(ctx)
	require.Error(t, err, "the former leader has answered a read")
	require.Error(t, <-written, "the former leader has acknowledged a write")
	require.True(t, wiped.node.IsEmpty())

	complete.startWith(o, c.join())
	c.awaitVote(wiped)
	c.requireEqualStates()
	require.NotNil(t, instances.GetFlavor(former.Stale(), "acknowledged"))
}
