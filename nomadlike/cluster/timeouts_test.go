package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// The times are in the state, so a new leader ends what has begun under another.
func TestResizesAndRescuesTimeOut(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true})
	l, ctx := c.leader(), testContext(t)
	unlimited(t, l)
	c.host("a")
	c.host("b")
	require.Eventually(t, func() bool { return instances.CountHosts(l.Stale()) == 2 }, testwait.Timeout,
		5*time.Millisecond)
	ids, err := commands.InstanceCreate.Propose(ctx, l, createRequest(2))
	require.NoError(t, err)
	c.waitActive(ids)
	resized, rescued := ids[0], ids[1]
	idleIn := func(id structs.InstanceID, vm instances.VMState) bool {
		ins := instances.GetInstance(l.Stale(), id)
		return ins.OperationID == "" && ins.VM == vm
	}
	for _, op := range []instances.Operation{{ID: "move", InstanceID: resized, Kind: instances.OpMigrate},
		{ID: "rescue", InstanceID: rescued, Kind: instances.OpRescue}} {
		_, err := commands.OperationCreate.Propose(ctx, l,
			&instances.OperationCreateRequest{Now: now(), Operation: op, Migration: structs.MigrationID(op.ID)})
		require.NoError(t, err)
	}
	waiting := func() bool { return idleIn(resized, instances.VMResized) && idleIn(rescued, instances.VMRescued) }
	require.Eventually(t, waiting, testwait.Timeout, 5*time.Millisecond)
	// Neither a lock nor a later change extends the rescue.
	_, err = commands.InstanceLock.Propose(ctx, l, &instances.InstanceLockRequest{ID: rescued, Lock: true,
		Now: now().Add(time.Hour), Action: instances.Operation{ID: "lock", InstanceID: rescued}})
	require.NoError(t, err)
	for _, limit := range []time.Duration{0, time.Hour} {
		require.NoError(t, l.confirmResizes(ctx, limit))
		require.NoError(t, l.endRescues(ctx, limit))
		require.True(t, waiting(), limit)
	}

	others := c.others(l)
	l.stop()
	l = c.leaderAmong(others)
	require.Eventually(t, func() bool {
		return l.confirmResizes(ctx, time.Millisecond) == nil && l.endRescues(ctx, time.Millisecond) == nil &&
			idleIn(resized, instances.VMActive) && idleIn(rescued, instances.VMActive)
	}, testwait.Timeout, 20*time.Millisecond)
	reasons := map[instances.OperationKind]string{}
	for op := range instances.Actions(l.Stale()) {
		reasons[op.Kind] = op.Args.Reason
	}
	require.Equal(t, "The resize was neither confirmed nor reverted within 1ms.", reasons[instances.OpConfirmResize])
	require.Equal(t, "The rescue has lasted for longer than 1ms.", reasons[instances.OpUnrescue])
	require.Zero(t, instances.GetInstance(l.Stale(), rescued).RescuedAt)
}

func TestVerdictsExpireWithoutAVerifier(t *testing.T) {
	t.Parallel()
	l := newClusterWith(t, 1, options{memory: true}).leader()
	h, err := commands.HostRegister.Propose(testContext(t), l,
		&instances.HostRegisterRequest{Host: instances.Host{ID: "h", Name: "h"}, Now: now()})
	require.NoError(t, err)
	_, err = commands.HostAttest.Propose(testContext(t), l, &instances.HostAttestRequest{
		Attempts: []instances.HostAttempt{{HostID: h.ID, Epoch: h.Epoch,
			Attestation: instances.Attestation{Verdict: instances.Trusted, AskedAt: now(), Expires: now()}}}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return instances.GetHost(l.Stale(), h.ID).Verdict() == instances.Unknown },
		testwait.Timeout, 5*time.Millisecond)
	h = instances.GetHost(l.Stale(), h.ID)
	require.Equal(t, "the verdict trusted has expired", h.Attestation.Reason)
	require.Empty(t, h.Traits)
}
