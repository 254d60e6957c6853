package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestOneServer(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	l := c.leader()
	c.host("a")
	require.Eventually(t, func() bool { return instances.HostByName(l.Stale(), "a") != nil }, testwait.Timeout,
		5*time.Millisecond)
	ids, err := commands.InstanceCreate.Propose(testContext(t), l, createRequest(3))
	require.NoError(t, err)
	c.waitActive(ids)
	require.NotEmpty(t, l.Cluster().Peers)
	require.True(t, settings.HasClusterSettings(l.Stale()))
	var keys int
	for range identities.TokenKeys(l.Stale()) {
		keys++
	}
	require.Equal(t, 1, keys)
}

// Every server returns a write that was acknowledged by any server.
func TestReadYourWritesAnywhere(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 3)
	c.leader()
	ctx, acked := testContext(t), 0
	for i := range 60 {
		f := instances.Flavor{ID: structs.FlavorID(fmt.Sprint(i)), Name: fmt.Sprint("f", i)}
		_, err := instances.FlavorCreate.Propose(ctx, c.members[i%3], &instances.FlavorCreateRequest{Flavor: f})
		// The leader was lost during the write, which was not acknowledged.
		if structs.IsKind(err, structs.KindUnavailable) {
			continue
		}
		require.NoError(t, err)
		acked++
		r, err := c.members[(i+1)%3].Read(ctx)
		require.NoError(t, err)
		require.NotNil(t, instances.GetFlavor(r, f.ID),
			"an acknowledged write is missing from a read on another server")
	}
	require.Greater(t, acked, 30)
	require.Eventually(t, func() bool {
		return instances.GetFlavor(c.follower().Stale(), "59") != nil || flavor(ctx, c.leader(), "59") == nil
	}, testwait.Timeout, 10*time.Millisecond)
	_, err := instances.FlavorCreate.Propose(ctx, c.follower(), &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "59", Name: "x"}})
	require.True(t, structs.IsKind(err, structs.KindConflict), "an error keeps its kind across forwarding: %v", err)
}

// A follower with a newer version may propose commands that the leader does not know. The leader
// refuses them, and all servers continue to work.
func TestUnknownTypeFromFollowerIsRefused(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 3)
	ctx := testContext(t)
	require.Eventually(t, func() bool { // the leader may change
		l, f := c.leader(), c.follower()
		_, _, forwarded := f.Propose(ctx, 9999, nil)
		_, direct := rpc.Call[structs.ProposeResponse](ctx, f.pool, l.addr, "Raft.Propose", &structs.ProposeRequest{
			Type: 9999})
		return structs.IsKind(forwarded, structs.KindNotSupported) && structs.IsKind(direct, structs.KindNotSupported)
	}, testwait.Timeout, 10*time.Millisecond)
	require.NoError(t, flavor(ctx, c.follower(), "after"))
}

// The leader is stopped while instances are being created. Every acknowledged instance becomes
// active, none is created twice, and the claims match the instances.
func TestLeaderDiesUnderLoad(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	c := newTestCluster(t, 3)
	l := c.leader()
	unlimited(t, l)
	c.host("a")
	c.host("b")
	f := c.follower()
	require.Eventually(t, func() bool {
		return instances.HostByName(f.Stale(), "a") != nil && instances.HostByName(f.Stale(), "b") != nil
	}, testwait.Timeout, 5*time.Millisecond)
	var mu sync.Mutex
	var acked []structs.InstanceID
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Add(1)
		go func() {
			defer wg.Done()
			ids, err := commands.InstanceCreate.Propose(testContext(t), f, createRequest(1))
			if err == nil {
				mu.Lock()
				acked = append(acked, ids...)
				mu.Unlock()
			}
		}()
		if i == 25 {
			l.stop()
		}
	}
	wg.Wait()
	require.NotEmpty(t, acked)
	c.waitActive(acked)
	for ins := range instances.AllInstances(c.leader().Stale()) { // also those whose answer was lost
		c.waitActive([]structs.InstanceID{ins.ID})
	}
	r := c.leader().Stale()
	claims, live := map[structs.InstanceID]int{}, 0
	for cl := range instances.AllClaims(r) {
		claims[cl.InstanceID]++
	}
	for ins := range instances.AllInstances(r) {
		live++
		require.Equal(t, 1, claims[ins.ID])
	}
	require.Len(t, claims, live)
	require.GreaterOrEqual(t, live, len(acked))
}

// After a restart of all servers, the bytes of a snapshot are the same as before.
func TestAllServersRestart(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	unlimited(t, c.leader())
	h := c.host("a")
	require.Eventually(t, func() bool { return instances.HostByName(c.leader().Stale(), "a") != nil }, testwait.Timeout,
		5*time.Millisecond)
	ids, err := commands.InstanceCreate.Propose(testContext(t), c.leader(), createRequest(20))
	require.NoError(t, err)
	c.waitActive(ids)
	h.stop()
	require.NoError(t, c.leader().node.Snapshot())
	_, err = instances.FlavorCreate.Propose(testContext(t), c.leader(), &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "after", Name: "after the snapshot"}})
	require.NoError(t, err)
	instances := func(m *member) []byte {
		r, err := m.Read(testContext(t))
		require.NoError(t, err)
		encoded, err := structs.Encode([]any{slices.Collect(instances.AllInstances(r)),
			slices.Collect(instances.Flavors(r)), slices.Collect(instances.AllClaims(r))})
		require.NoError(t, err)
		return encoded
	}
	want := instances(c.leader())
	for _, m := range c.members {
		m.stop()
	}
	var join []string
	for _, m := range c.members {
		m.startWith(options{}, join)
		join = []string{m.serf()}
	}
	c.leader()
	for _, m := range c.members {
		require.Equal(t, want, instances(m), "%s", m.id)
	}
	// The same index gives the same bytes on every server.
	var snaps [][]byte
	require.Eventually(t, func() bool {
		snaps = nil
		for _, m := range c.members {
			var b bytes.Buffer
			if m.Stale().Persist(&b) != nil {
				return false
			}
			snaps = append(snaps, b.Bytes())
		}
		return bytes.Equal(snaps[0], snaps[1]) && bytes.Equal(snaps[1], snaps[2])
	}, testwait.Timeout, 20*time.Millisecond)
}

// A host without heartbeats is down at the end of its lease, and not before. When its client
// returns, it is up.
func TestLeaseEnds(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 1)
	h := c.host("a")
	status := func() instances.HostStatus {
		if x := instances.HostByName(c.leader().Stale(), "a"); x != nil {
			return x.Status
		}
		return ""
	}
	require.Eventually(t, func() bool { return status() == instances.HostUp }, testwait.Timeout, 5*time.Millisecond)
	ids, err := commands.InstanceCreate.Propose(testContext(t), c.leader(), createRequest(1))
	require.NoError(t, err)
	c.waitActive(ids)
	h.stop()
	require.Eventually(t, func() bool { return status() == instances.HostDown }, testwait.Timeout, 5*time.Millisecond)
	x := instances.HostByName(c.leader().Stale(), "a")
	require.Contains(t, x.StatusReason, "lease")
	c.host("a")
	require.Eventually(t, func() bool { return status() == instances.HostUp }, testwait.Timeout, 5*time.Millisecond)
	require.Equal(t, x.Epoch+1, instances.HostByName(c.leader().Stale(), "a").Epoch,
		"a new life of the client is a new epoch")
}

// After Spread, a majority of the servers has the data of an image, and every server can read it.
func TestBlobsSpread(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 3)
	l := c.leader()
	c.requireEqualStates() // every server knows its peers
	ctx := testContext(t)
	w, err := l.Blobs().Create(ctx)
	require.NoError(t, err)
	data := bytes.Repeat([]byte("kilonova "), 200000)
	_, err = w.Write(data)
	require.NoError(t, err)
	sums, err := w.Commit()
	require.NoError(t, err)
	have, err := l.Blobs().Spread(ctx, sums.SHA512)
	require.NoError(t, err)
	require.Len(t, have, 2)
	for _, m := range c.members {
		r, size, err := m.Blobs().Open(ctx, sums.SHA512)
		require.NoError(t, err)
		require.EqualValues(t, len(data), size)
		var got bytes.Buffer
		_, err = got.ReadFrom(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.True(t, bytes.Equal(data, got.Bytes()))
	}
	_, _, err = c.follower().Blobs().Open(ctx, "00"+sums.SHA512[2:])
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}
