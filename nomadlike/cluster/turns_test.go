package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestCallWaitsForItsTurnHalfOfItsTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		one := make(turns, 1)
		release, err := one.take(t.Context())
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		began := time.Now()
		_, err = one.take(ctx)
		require.True(t, structs.IsKind(err, structs.KindUnavailable), "the host must try again: %v", err)
		require.Equal(t, 10*time.Second, time.Since(began))

		release()
		_, err = one.take(ctx)
		require.NoError(t, err)
		release()
		require.Len(t, one, 1, "a repeated release must not end another call's turn")
	})
}

func TestRegistrationAndHeartbeatNeedNoTurn(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	ctx, l := testContext(t), c.leader()
	for range cap(l.turns) {
		release, err := l.turns.take(ctx)
		require.NoError(t, err)
		defer release()
	}
	c.host("host-1")
	var h *instances.Host
	require.Eventually(t, func() bool {
		h = instances.HostByName(l.Stale(), "host-1")
		return h != nil
	}, testwait.Timeout, time.Millisecond)
	_, err := l.hostHeartbeat(ctx, &instances.HostHeartbeatRequest{
		Beats: []instances.HostBeat{{HostID: h.ID, Epoch: h.Epoch}}})
	require.NoError(t, err)

	short, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	_, err = l.hostReconcile(short, &instances.HostReconcileRequest{HostID: h.ID, Epoch: h.Epoch})
	require.ErrorContains(t, err, "busy with other hosts", "a reconciliation needs one")
}
