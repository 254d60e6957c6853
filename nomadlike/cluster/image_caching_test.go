package cluster

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// cachingHost simulates a client that caches images while its gate is open.
type cachingHost struct {
	id   structs.HostID
	gate chan struct{}

	mu    sync.Mutex
	asked int
}

func (h *cachingHost) times() int { h.mu.Lock(); defer h.mu.Unlock(); return h.asked }

func newCachingHost(t *testing.T, c *testCluster, name string) *cachingHost {
	h := &cachingHost{id: structs.HostID("id-" + name), gate: make(chan struct{})}
	r, err := rpc.NewServer("127.0.0.1:0", nil, testLogger(t))
	require.NoError(t, err)
	rpc.Handle(r, "Client.CacheImage", rpc.ServerOnly,
		func(ctx context.Context, _ *instances.CacheImageRequest) (*instances.CacheImageResponse, error) {
			h.mu.Lock()
			h.asked++
			h.mu.Unlock()
			select {
			case <-h.gate:
				return &instances.CacheImageResponse{}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
	go r.Serve()
	t.Cleanup(r.Close)
	_, err = commands.HostRegister.Propose(testContext(t), c.leader(), &instances.HostRegisterRequest{
		Now: now(), Host: instances.Host{ID: h.id, Name: name, Zone: "nova", Session: "s",
			DriverHealthy: true, RPCAddr: r.Addr().String()}})
	require.NoError(t, err)
	return h
}

// The server that executes the task is stopped when one of two hosts has cached the image. Another
// server continues with the other host only. At the end, the records are deleted.
func TestImageCachingSurvivesItsServer(t *testing.T) {
	t.Parallel()
	o := options{ttl: time.Hour}
	c := newClusterWith(t, 3, o)
	quick, slow := newCachingHost(t, c, "quick"), newCachingHost(t, c, "slow")
	close(quick.gate)
	l := c.leader()
	_, err := images.ImageUpsert.Propose(testContext(t), l, &images.ImageUpsertRequest{
		Create: true, Image: images.Image{ID: "img", Status: images.ImageActive}})
	require.NoError(t, err)
	agg, err := instances.AggregateCreate.Propose(testContext(t), l, &instances.AggregateCreateRequest{
		UUID: "u", Name: "a", Now: now()})
	require.NoError(t, err)
	for _, h := range []*cachingHost{slow, quick} {
		_, err = instances.AggregateAddHost.Propose(testContext(t), l, &instances.AggregateHostRequest{
			ID: agg.ID, HostID: h.id})
		require.NoError(t, err)
	}
	_, err = commands.ImageCachingBegin.Propose(testContext(t), c.follower(), &instances.ImageCachingBeginRequest{
		ID: "c", AggregateID: agg.ID, Images: []structs.ImageID{"img"}, Now: now()})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		caching := instances.GetImageCaching(l.Stale(), "c")
		return slow.times() == 1 && caching != nil && caching.IsDone(quick.id)
	}, testwait.Timeout, 5*time.Millisecond, "one is done, the other at it")
	task := tasks.Get(l.Stale(), commands.ImageCachingTask.Name, "c")
	dies := c.members[slices.IndexFunc(c.members, func(m *member) bool { return m.id == task.ServerID })]
	dies.stop()
	next := c.leader()
	require.Eventually(t, func() bool { return slow.times() >= 2 }, testwait.Timeout, 5*time.Millisecond,
		"another server asks again")
	require.Equal(t, []instances.ImageCachingHost{{HostID: quick.id, Cached: []structs.ImageID{"img"}}},
		instances.GetImageCaching(next.Stale(), "c").Done)
	close(slow.gate)
	require.Eventually(t, func() bool { return instances.GetImageCaching(next.Stale(), "c") == nil }, testwait.Timeout,
		5*time.Millisecond, "its end")
	require.Equal(t, 1, quick.times())
	require.Eventually(t, func() bool { return tasks.Get(next.Stale(), task.Kind, "c") == nil }, testwait.Timeout,
		5*time.Millisecond, "the end of its task")
	dies.startWith(o, c.join())
	c.requireEqualStates()
}

// A host stops caching an image that is deleted.
func TestDeletedImageEndsItsCaching(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	h, l := newCachingHost(t, c, "h"), c.leader()
	_, err := images.ImageUpsert.Propose(testContext(t), l, &images.ImageUpsertRequest{
		Create: true, Image: images.Image{ID: "img", Status: images.ImageActive}})
	require.NoError(t, err)
	agg, err := instances.AggregateCreate.Propose(testContext(t), l, &instances.AggregateCreateRequest{
		UUID: "u", Name: "a", Now: now()})
	require.NoError(t, err)
	_, err = instances.AggregateAddHost.Propose(testContext(t), l, &instances.AggregateHostRequest{
		ID: agg.ID, HostID: h.id})
	require.NoError(t, err)
	_, err = commands.ImageCachingBegin.Propose(testContext(t), l, &instances.ImageCachingBeginRequest{
		ID: "c", AggregateID: agg.ID, Images: []structs.ImageID{"img"}, Now: now()})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return h.times() == 1 }, testwait.Timeout, 2*time.Millisecond)
	_, err = images.ImageDelete.Propose(testContext(t), l, &images.ImageDeleteRequest{ID: "img"})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return instances.GetImageCaching(l.Stale(), "c") == nil }, testwait.Timeout,
		2*time.Millisecond)
}

// The reaper keeps deleted instances that the usage audit has not reported yet.
func TestReaperKeepsUnreportedInstances(t *testing.T) {
	t.Parallel()
	var since atomic.Int64
	c := newClusterWith(t, 1, options{memory: true, keep: time.Nanosecond,
		keepDeleted: func(state.Reader, structs.Time) structs.Time { return structs.Time(since.Load()) }})
	l := c.leader()
	unlimited(t, l)
	h := c.host("h")
	require.Eventually(t, func() bool { return instances.GetHost(l.Stale(), h.id) != nil }, testwait.Timeout,
		2*time.Millisecond, "the host does not register")
	ids, err := commands.InstanceCreate.Propose(testContext(t), l, createRequest(1))
	require.NoError(t, err)
	c.waitActive(ids)
	_, err = commands.OperationCreate.Propose(testContext(t), l, &instances.OperationCreateRequest{
		Now: now(), Operation: instances.Operation{ID: "del", InstanceID: ids[0], Kind: instances.OpDelete}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return instances.GetInstance(l.Stale(), ids[0]).Deleted() }, testwait.Timeout,
		5*time.Millisecond)
	runs := func() uint64 {
		for _, d := range l.Cluster().Duties {
			if d.Name == "reaper" {
				return d.Runs
			}
		}
		return 0
	}
	for range 2 { // the first may have begun before the deletion
		before := runs()
		l.signals.wake("reaper")
		require.Eventually(t, func() bool { return runs() > before }, testwait.Timeout, 2*time.Millisecond)
	}
	require.NotNil(t, instances.GetInstance(l.Stale(), ids[0]), "the instance was deleted before it was reported")
	since.Store(int64(now()))
	l.signals.wake("reaper")
	require.Eventually(t, func() bool { return instances.GetInstance(l.Stale(), ids[0]) == nil }, testwait.Timeout,
		2*time.Millisecond, "it was told")
}
