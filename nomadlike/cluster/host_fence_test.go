package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/lease"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestNewLeaderWaitsForTheLongestLease(t *testing.T) {
	t.Parallel()
	var l leases
	l.init(time.Second)
	l.clock, l.table = func() structs.Time { return 1 }, lease.New(l.ttl)
	l.cover(&instances.Host{ID: "h", Epoch: 1, Status: instances.HostUp, LongestLease: time.Minute})
	require.True(t, l.renew("h", 1)) // the answer may be lost
	require.Equal(t, 80*time.Second, l.table.Next().Sub(1))
}

// A host gets no lease that the next leader would not know of.
func TestLongerLeaseIsRecordedFirst(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	l, x := c.leader(), &compute{t: t, c: c, id: "h", session: "a", epoch: 1}
	grant := func(d time.Duration) time.Duration { // as another leader
		req := &instances.HostRegisterRequest{Host: x.hostRecord()}
		req.Host.LongestLease = d
		h, err := commands.HostRegister.Propose(testContext(t), l, req)
		require.NoError(t, err)
		return h.LongestLease
	}
	grant(time.Minute)
	require.False(t, x.beat())
	require.True(t, x.register().beat())
	require.Equal(t, time.Hour, grant(time.Minute))
}

func TestNoLeaseWhileItsEndIsProposed(t *testing.T) {
	t.Parallel()
	var l leases
	l.init(time.Second)
	at := structs.Time(1)
	l.clock, l.table = func() structs.Time { return at }, lease.New(l.ttl)
	h := &instances.Host{ID: "h", Epoch: 1, Status: instances.HostUp}
	l.cover(h)
	at = at.Add(time.Second)
	l.ended(nil, 0)
	l.cover(h) // a registration overtakes the proposal
	require.False(t, l.renew("h", 1))
	l.drop("h")
	require.False(t, l.renew("h", 1))
	l.cover(h)
	require.True(t, l.renew("h", 1))
}

func TestHostsThatMayReturnAreNotEvacuated(t *testing.T) {
	t.Parallel()
	l, at := &lostHosts{s: &Server{cfg: Config{LeaseTTL: 30 * time.Second}}}, time.Now()
	hosts := []*instances.Host{{ID: "a", Status: instances.HostDown}, {ID: "b", Status: instances.HostDown},
		{ID: "left", Status: instances.HostDown, Left: true}, {ID: "up", Status: instances.HostUp}}
	after := func(d time.Duration) []*instances.Host { at = at.Add(d); return l.due(hosts, at) }
	require.Empty(t, after(0))
	require.Empty(t, after(time.Hour), "most hosts are down")
	hosts[1].Status = instances.HostUp
	require.Empty(t, after(time.Second))
	require.Empty(t, after(29*time.Second), "a host has just returned")
	require.Equal(t, hosts[:1], after(time.Second))
	require.Empty(t, after(time.Second))
	require.Equal(t, hosts[:1], after(lostHostRetry))
}

// workUntil reports the success of an instance's steps until it has a state.
func workUntil(t *testing.T, l *member, id structs.InstanceID, vm instances.VMState) {
	require.Eventually(t, func() bool {
		ins := instances.GetInstance(l.Stale(), id)
		if op := instances.GetOperation(l.Stale(), ins.OperationID); ins.VM != vm && op != nil && op.HostID != "" {
			_, _ = commands.OperationReport.Propose(t.Context(), l, &instances.OperationReportRequest{Now: now(),
				Outcomes: []instances.Outcome{{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt,
					Generation: op.Generation}}})
		}
		return ins.VM == vm
	}, testwait.Timeout, time.Millisecond)
}

func TestChangeOfPolicyThatBrokeOffIsWithdrawn(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	l, ctx := c.leader(), testContext(t)
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(1))
	require.NoError(t, err)
	workUntil(t, l, ids[0], instances.VMActive)
	_, err = commands.PartitionSet.Propose(ctx, l, &commands.PartitionRequest{ID: ids[0], Announce: true})
	require.NoError(t, err)
	require.Equal(t, ids, stopList(l.Stale(), x.id, x.epoch).Instances)
	require.NoError(t, l.withdrawStops(ctx))
	require.Empty(t, stopList(l.Stale(), x.id, x.epoch).Instances)
}

func TestOffloadIsRepeatedWhenItsHostIsFenced(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	l, ctx := c.leader(), testContext(t)
	x := (&compute{t: t, c: c, id: "h", session: "a"}).register()
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(1))
	require.NoError(t, err)
	instance := func() *instances.Instance { return instances.GetInstance(l.Stale(), ids[0]) }
	workUntil(t, l, ids[0], instances.VMActive)
	_, err = commands.OperationCreate.Propose(ctx, l, &instances.OperationCreateRequest{Now: now(),
		Image: &images.Image{ID: "disk", Status: images.ImageActive}, Operation: instances.Operation{ID: "shelve",
			InstanceID: ids[0], Kind: instances.OpShelve, Args: instances.OperationArgs{NewImageID: "disk"}}})
	require.NoError(t, err)
	workUntil(t, l, ids[0], instances.VMShelved)

	_, err = commands.HostStatus.Propose(ctx, l, &instances.HostStatusRequest{Now: 1,
		Changes: []instances.HostStatusChange{{HostID: x.id, Epoch: x.epoch, Status: instances.HostDown}}})
	require.NoError(t, err)
	require.NoError(t, l.offloadShelved(ctx))
	require.Equal(t, instances.VMShelved, instance().VM)
	_, err = commands.HostFence.Propose(ctx, l, &instances.HostFenceRequest{HostID: x.id, DownSince: 1})
	require.NoError(t, err)
	require.NoError(t, l.offloadShelved(ctx))
	require.Equal(t, instances.VMShelvedOffloaded, instance().VM)
}
