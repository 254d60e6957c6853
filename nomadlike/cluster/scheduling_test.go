package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/broker"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Evaluations that the old leader had committed, but not given to a worker, are processed once by
// the next leader.
func TestPendingEvaluationsOutliveTheLeader(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, options{})
	l := c.leader()
	unlimited(t, l)
	c.host("a")
	require.Eventually(t, func() bool { return instances.HostByName(l.Stale(), "a") != nil }, testwait.Timeout,
		5*time.Millisecond)
	l.broker.SetEnabled(false) // no worker gets an evaluation before the leader is stopped
	ids, err := commands.InstanceCreate.Propose(testContext(t), l, createRequest(40))
	require.NoError(t, err)
	pending := 0
	for range instances.PendingEvaluations(l.Stale()) {
		pending++
	}
	require.Equal(t, 40, pending)
	l.stop()
	c.leader()
	c.waitActive(ids)
	r := c.leader().Stale()
	claims := map[structs.InstanceID]int{}
	for cl := range instances.AllClaims(r) {
		claims[cl.InstanceID]++
	}
	require.Len(t, claims, 40)
	for id, n := range claims {
		require.Equal(t, 1, n, "%s", id)
	}
	for range instances.PendingEvaluations(r) {
		t.Fatal("an evaluation is left")
	}
}

// Workers on followers place instances, too, over RPC.
func TestFollowersSchedule(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	l := c.leader()
	unlimited(t, l)
	c.host("a")
	require.Eventually(t, func() bool { return instances.HostByName(l.Stale(), "a") != nil }, testwait.Timeout,
		5*time.Millisecond)
	followers := c.others(l)
	require.Eventually(t, func() bool {
		return o.net.calls(string(followers[0].id), "Evaluation.Dequeue") > 0 && o.net.calls(string(followers[1].id),
			"Evaluation.Dequeue") > 0
	}, testwait.Timeout, 5*time.Millisecond, "followers' workers do not ask for work")
	var all []structs.InstanceID
	require.Eventually(t, func() bool {
		for range 5 {
			ids, err := commands.InstanceCreate.Propose(testContext(t), l, createRequest(2))
			require.NoError(t, err)
			all = append(all, ids...)
		}
		return o.net.calls(string(followers[0].id), "Plan.Submit") > 0 && o.net.calls(string(followers[1].id),
			"Plan.Submit") > 0
	}, testwait.Timeout, 5*time.Millisecond, "followers' workers submit no plans")
	c.waitActive(all)
	t.Logf("%d instances; plans of %s: %d, of %s: %d", len(all), followers[0].id,
		o.net.calls(string(followers[0].id), "Plan.Submit"),
		followers[1].id, o.net.calls(string(followers[1].id), "Plan.Submit"))
}

// Evaluations that were sent to a server that is then lost go to another worker.
func TestEvaluationsOfALostFollower(t *testing.T) {
	t.Parallel()
	ctx, b := testContext(t), broker.New(broker.Config{DeliveryLimit: 1, RemoteTimeout: time.Millisecond})
	b.SetEnabled(true)
	defer b.SetEnabled(false)
	b.Enqueue(&instances.Evaluation{ID: "e", InstanceID: "i", Status: instances.EvalPending})
	for range 3 { // more often than DeliveryLimit
		lost, err := (&Server{broker: b}).rpcDequeue(ctx, &dequeueRequest{1})
		require.NoError(t, err)
		require.Len(t, lost.Leases, 1)
	}
	leases, err := b.Dequeue(ctx, 1)
	require.NoError(t, err)
	require.NoError(t, b.Ack(leases[0].Token))
}

func TestWorkerGivesUpOnALostLeader(t *testing.T) {
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	l, f := c.leader(), c.follower()
	f.awaitHealth()
	o.net.isolate(c, l, held, held)
	_, err := callLeader[broker.PlanResult](testContext(t), f.Server, l.addr, "Plan.Submit", &planRequest{})
	require.ErrorIs(t, err, context.Canceled)
}

// A slow worker's plan may come together with that of the worker that got its evaluation next, or after it.
func TestOnlyOnePlacementOfAnEvaluationCounts(t *testing.T) {
	t.Parallel()
	ctx, l := testContext(t), newClusterWith(t, 1, options{memory: true}).leader()
	unlimited(t, l)
	l.broker.SetEnabled(false)
	req := createRequest(2)
	_, err := commands.InstanceCreate.Propose(ctx, l, req)
	require.NoError(t, err)
	noHost := func(i, hosts int) instances.Placement {
		e := &req.Evaluations[i]
		return instances.Placement{EvaluationID: e.ID, InstanceID: e.InstanceID, OperationID: e.OperationID,
			Explanation: &instances.Explanation{Hosts: hosts}}
	}
	got, err := l.plans.Submit(ctx, []instances.Placement{noHost(0, 1), noHost(0, 2), noHost(1, 1)})
	require.NoError(t, err)
	require.Equal(t, []instances.PlacementResult{{Applied: true}, {Reason: "another worker has planned the evaluation"},
		{Applied: true}}, got.Results)
	got, err = l.plans.Submit(ctx, []instances.Placement{noHost(0, 3)})
	require.NoError(t, err)
	require.True(t, got.Results[0].Stale)
	require.Equal(t, 1, instances.GetEvaluation(l.Stale(), req.Evaluations[0].ID).Result.Hosts)
}

// The leader permanently deletes instances that were soft-deleted long enough ago, and no others.
func TestReclaim(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, reclaim: 200 * time.Millisecond})
	l := c.leader()
	unlimited(t, l)
	c.host("a")
	require.Eventually(t, func() bool { return instances.HostByName(l.Stale(), "a") != nil }, testwait.Timeout,
		5*time.Millisecond)
	ctx := testContext(t)
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(2))
	require.NoError(t, err)
	c.waitActive(ids)
	_, err = commands.OperationCreate.Propose(ctx, l, &instances.OperationCreateRequest{
		Now: now(), Operation: instances.Operation{ID: "soft", InstanceID: ids[0], Kind: instances.OpSoftDelete}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return instances.GetInstance(l.Stale(), ids[0]).VM == instances.VMSoftDeleted },
		testwait.Timeout, 5*time.Millisecond)
	require.Eventually(t, func() bool {
		require.NoError(t, l.reclaim(ctx))
		return instances.GetInstance(l.Stale(), ids[0]).Deleted()
	}, testwait.Timeout, 20*time.Millisecond)
	require.Equal(t, instances.VMActive, instances.GetInstance(l.Stale(), ids[1]).VM)
}

// The leader offloads instances that were shelved long enough ago, and no others.
func TestOffloadShelved(t *testing.T) {
	t.Parallel()
	var inGlance atomic.Bool
	c := newClusterWith(t, 1, options{memory: true, offload: time.Millisecond,
		checkImage: func(context.Context, structs.ImageID) error {
			if !inGlance.Load() {
				return errors.New("not found")
			}
			return nil
		}})
	l := c.leader()
	unlimited(t, l)
	c.host("a")
	require.Eventually(t, func() bool { return instances.HostByName(l.Stale(), "a") != nil }, testwait.Timeout,
		5*time.Millisecond)
	ctx := testContext(t)
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(3))
	require.NoError(t, err)
	c.waitActive(ids)
	shelve := func(id structs.InstanceID, after time.Duration) {
		op := instances.Operation{ID: structs.OperationID("shelve-" + id), InstanceID: id, Kind: instances.OpShelve}
		op.Args.OffloadAfter, op.Args.NewImageID = after, structs.ImageID("image-"+id)
		_, err := commands.OperationCreate.Propose(ctx, l, &instances.OperationCreateRequest{Now: now(), Operation: op,
			Image: &images.Image{ID: op.Args.NewImageID, Status: images.ImageActive, External: true}})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			ins := instances.GetInstance(l.Stale(), id)
			return ins.OperationID == "" && ins.VM == instances.VMShelved
		}, testwait.Timeout, 5*time.Millisecond)
	}
	for _, id := range ids[:2] {
		shelve(id, time.Hour) // of the configuration of who asked; the leader's decides
	}
	for _, after := range []time.Duration{time.Hour, 0, -time.Second} {
		require.NoError(t, l.offloadAfter(ctx, after))
	}
	require.ErrorContains(t, l.offloadAfter(ctx, time.Nanosecond), "stays on its host")
	for _, id := range ids {
		require.Empty(t, instances.GetInstance(l.Stale(), id).OperationID, "the instance was offloaded too early")
	}
	inGlance.Store(true)
	require.Eventually(t, func() bool {
		require.NoError(t, l.offloadShelved(ctx))
		one, two := instances.GetInstance(l.Stale(), ids[0]), instances.GetInstance(l.Stale(), ids[1])
		return one.VM == instances.VMShelvedOffloaded && two.VM == instances.VMShelvedOffloaded && one.HostID == "" &&
			one.ShelvedAt.IsZero()
	}, testwait.Timeout, 20*time.Millisecond)
	require.Equal(t, instances.VMActive, instances.GetInstance(l.Stale(), ids[2]).VM)
}
