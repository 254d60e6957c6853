package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/gossip"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// sees waits until a member's gossip reports the status of another one.
func (m *member) sees(id structs.ServerID, status string) {
	m.t.Helper()
	require.Eventually(m.t, func() bool {
		return slices.ContainsFunc(m.gossip.Members(), func(x gossip.Member) bool {
			return x.Tags.ID == string(id) && x.Status == status
		})
	}, testwait.Timeout, 5*time.Millisecond, "%s is not %s to %s", id, status, m.id)
}

// reconciled waits until the leader has run reconcileMembers again.
func (m *member) reconciled() {
	m.t.Helper()
	runs := func() uint64 {
		for _, d := range m.duties.Status() {
			if d.Name == "raft-members" {
				return d.Runs
			}
		}
		return 0
	}
	before := runs()
	m.signals.wake("raft-members")
	require.Eventually(m.t, func() bool { return runs() > before }, testwait.Timeout, 5*time.Millisecond,
		"the duty raft-members does not run")
}

func requireKind(t *testing.T, err error, k structs.Kind, says string) {
	t.Helper()
	require.True(t, structs.IsKind(err, k), "%v: %v", structs.KindOf(err), err)
	require.ErrorContains(t, err, says)
}

// A stopped server can be removed through any server, and the others continue to work. A running
// one cannot be removed.
func TestRemovePeer(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	ctx := testContext(t)
	c := newClusterWith(t, 3, options{memory: true})
	l := c.leader()
	rest := c.others(l)
	gone, f := rest[0], rest[1]
	for _, force := range []bool{false, true} {
		requireKind(t, l.RemovePeer(ctx, gone.id, force), structs.KindConflict, "is alive and would be added again")
		requireKind(t, f.RemovePeer(ctx, l.id, force), structs.KindConflict, "leads the cluster")
		requireKind(t, f.RemovePeer(ctx, "nobody", force), structs.KindNotFound, `No Raft peer has the id "nobody"`)
	}
	require.Len(t, peerIDs(t, l), 3, "a refused removal must not change the peers")

	gone.stop()
	l.sees(gone.id, "failed")
	require.NoError(t, f.RemovePeer(ctx, gone.id, false))
	ids := func(m *member) []structs.ServerID { return slices.Sorted(maps.Keys(peerIDs(t, m))) }
	left := []structs.ServerID{l.id, f.id}
	slices.Sort(left)
	require.Equal(t, left, ids(l))
	require.Eventually(t, func() bool { return slices.Equal(left, ids(f)) }, testwait.Timeout, 5*time.Millisecond,
		"the follower counts the removed one")
	requireKind(t, f.RemovePeer(ctx, gone.id, false), structs.KindNotFound, "No Raft peer")
	l.reconciled()
	require.Equal(t, left, ids(l), "a removed server must not be added again")
	unlimited(t, f)
	c.requireEqualStates()
}

// Concurrent removals are executed one after the other, each server is removed once, and the
// cluster continues to work.
func TestRemovePeersAtOnce(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	ctx := testContext(t)
	c := newClusterWith(t, 5, options{memory: true})
	l := c.leader()
	rest := c.others(l)
	gone, left := rest[:2], rest[2:]
	for _, m := range gone {
		m.stop()
	}
	for _, m := range gone {
		l.sees(m.id, "failed")
	}
	var wg sync.WaitGroup
	errs := make([][2]error, len(gone))
	for i, m := range gone {
		for k := range errs[i] {
			wg.Add(1)
			go func() {
				defer wg.Done()
				errs[i][k] = left[k].RemovePeer(ctx, m.id, false)
			}()
		}
	}
	wg.Wait()
	for _, both := range errs {
		require.True(t, (both[0] == nil) != (both[1] == nil), "one of two removals of one server: %v", both)
		for _, err := range both {
			require.True(t, err == nil || structs.IsKind(err, structs.KindNotFound), "%v", err)
		}
	}
	require.Len(t, peerIDs(t, l), 3)
	unlimited(t, left[0])
	c.requireEqualStates()
}

// A removal requires that a majority of the remaining peers is alive.
func TestRemovable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		peers, alive string // a letter each; an upper-case peer has no vote; a leads
		out          structs.ServerID
		force        bool
		kind         structs.Kind
		says         string
	}{
		{name: "one of three", peers: "abc", alive: "ab", out: "c"},
		{name: "one of five, two are dead", peers: "abcde", alive: "abc", out: "e"},
		{name: "one of five, three are dead", peers: "abcde", alive: "ab", out: "e", kind: structs.KindConflict,
			says: "Of the 4 servers that would be left 2 are known to be alive, and 3 are needed"},
		{name: "by force", peers: "abcde", alive: "ab", out: "e", force: true},
		{name: "one of three, two are dead", peers: "abc", alive: "a", out: "c", kind: structs.KindConflict,
			says: "Of the 2 servers that would be left 1 are known to be alive, and 2 are needed"},
		{name: "one of two", peers: "ab", alive: "a", out: "b"},
		{name: "who does not vote does not count", peers: "abCD", alive: "aCD", out: "b"},
		{name: "strangers do not count", peers: "abc", alive: "axyz", out: "c", kind: structs.KindConflict,
			says: "1 are known to be alive"},
		{name: "the leader", peers: "abc", alive: "abc", out: "a", force: true, kind: structs.KindConflict,
			says: "Server a leads"},
		{name: "a living one", peers: "abc", alive: "abc", out: "b", force: true, kind: structs.KindConflict,
			says: "Server b (addr-b) is alive"},
		{name: "nobody", peers: "abc", alive: "abcd", out: "d", force: true, kind: structs.KindNotFound,
			says: "No Raft peer"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var peers []consensus.Peer
			for _, id := range c.peers {
				peers = append(peers, consensus.Peer{ID: structs.ServerID(id), Addr: "addr-" + string(id),
					Voter: id >= 'a'})
			}
			alive := map[structs.ServerID]bool{}
			for _, id := range c.alive {
				alive[structs.ServerID(id)] = true
			}
			err := removable(peers, alive, "a", &structs.RaftRemovePeerRequest{ID: c.out, Force: c.force})
			if c.says == "" {
				require.NoError(t, err)
				return
			}
			requireKind(t, err, c.kind, c.says)
		})
	}
}

// awaitVote waits until a member may vote, and all running members know that.
func (c *testCluster) awaitVote(voter *member) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		for _, m := range c.members {
			if m.Server == nil {
				continue
			}
			if voters, _ := m.Peers(); !slices.Contains(voters, consensus.Peer{ID: voter.id, Addr: voter.addr,
				Voter: true}) {
				return false
			}
		}
		return !voter.node.Abstains()
	}, 2*testwait.Timeout, 10*time.Millisecond, "%s gets no vote", voter.id)
}

// Members that only claim in gossip to be servers change nothing in Raft.
func TestGossipMakesNoPeers(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	f := c.follower()
	want := peerIDs(t, c.leader())
	proxy, err := o.net.proxy("attacker", f.addr)
	require.NoError(t, err)
	lies := []gossip.Tags{{ID: "unreachable", RPCAddr: "127.0.0.1:1"}, {ID: "successor", RPCAddr: f.addr},
		{ID: string(f.id), RPCAddr: "127.0.0.1:2"}, {ID: string(f.id), RPCAddr: proxy}}
	for i, tags := range lies {
		tags.Role, tags.Region = "server", "RegionOne"
		liar, err := gossip.New(gossip.Config{NodeName: fmt.Sprint("liar-", i), BindAddr: "127.0.0.1:0", Local: true,
			Tags: tags, Logger: testLogger(t)})
		require.NoError(t, err)
		defer liar.Close()
		require.Eventually(t, func() bool {
			l := c.leader()
			_, _ = liar.Join([]string{l.serf()})
			l.signals.wake("raft-members")
			return l == f || strings.Contains(fmt.Sprint(l.duties.Status()), fmt.Sprint("cannot add server liar-", i))
		}, testwait.Timeout, 50*time.Millisecond, "the leader does not report %+v", tags)
		require.Equal(t, want, peerIDs(t, c.leader()))
	}
}

// A second server with the id of a running one does not take its place, also not at the address of a lost server.
func TestServerWithTheIDOfAnother(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{memory: true}
	c := newClusterWith(t, 3, o)
	l := c.leader()
	followers := c.others(l)
	running, lost := followers[0], followers[1]
	want := l.AllPeers()
	lost.stop()
	twin := &member{t: t, id: running.id, name: "twin", addr: lost.addr}
	t.Cleanup(twin.stop)
	twin.startWith(o, []string{l.serf()})
	require.Eventually(t, func() bool {
		l.signals.wake("raft-members")
		return c.leader() != l || strings.Contains(fmt.Sprint(l.duties.Status()), "has the same id")
	}, testwait.Timeout, 50*time.Millisecond)
	require.True(t, slices.EqualFunc(want, l.AllPeers(), func(a, b nomadlike.Peer) bool {
		return a.ID == b.ID && a.Addr == b.Addr
	}), "%v", l.AllPeers())
}

// A new server gets a vote only if it follows the leader.
func TestPromotion(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 1)
	l := c.leader()
	require.NoError(t, l.node.AddServer("gone", "127.0.0.1:1"))
	m := &member{t: t, id: "new"}
	c.members = append(c.members, m)
	m.startWith(options{memory: true}, c.join())
	c.awaitVote(m)
	voters, err := l.Peers()
	require.NoError(t, err)
	require.Len(t, voters, 2, "a server that never answered got a vote")
}

// In a large pool, gossip can take minutes to tell the leader of a new server. To imitate that, the
// new server here joins nobody.
func TestLeaderFindsASuccessorThatGossipHasMissed(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{memory: true}
	c := newClusterWith(t, 3, o)
	lost := c.follower()
	successor := &member{t: t, id: "successor", addr: lost.addr, gossipAddr: lost.serf()}
	// It leaves, because Serf would reconnect to a failed member and so find the successor.
	_ = lost.gossip.Leave() // may time out on a busy machine
	lost.stop()
	c.members = append(c.members, successor)
	successor.startWith(o, nil)
	c.awaitVote(successor)
	require.NotContains(t, peerIDs(t, c.leader()), lost.id)
}
