package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestOutagePausesGrowAndVary(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var o outage
		require.Equal(t, minRetry, o.pause(minRetry))
		pauses := map[time.Duration]bool{}
		time.Sleep(time.Hour)
		for range 20 {
			d := o.pause(minRetry)
			require.InDelta(t, longestOutagePause, d, float64(longestOutagePause/2))
			pauses[d] = true
		}
		require.Greater(t, len(pauses), 10)
	})
}

func TestQuickStepsShareAReport(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &outbox{wake: make(chan struct{}, 1)}
		b.putSoon(instances.Outcome{Step: instances.StepImage})
		require.Empty(t, b.wake)
		b.put(instances.Outcome{Step: instances.StepSpawn})
		<-b.wake
		outcomes, _ := b.oldest()
		require.Len(t, outcomes, 2)

		b.putSoon(instances.Outcome{Step: instances.StepImage})
		<-b.wake // a slow step must not keep the one before it from being reported
	})
}

func TestPatienceFollowsHeartbeatsAndGossip(t *testing.T) {
	t.Parallel()
	c := &Client{cfg: Config{Gossiped: func() []string { return []string{"alive"} }}, beat: time.Minute}
	require.Greater(t, c.patience("alive"), time.Minute)
	require.Zero(t, c.patience("failed"))
}

// Without a leader all servers refuse at once. A call that has no retries of its own must outlast that.
func TestCallWaitsForStalledServers(t *testing.T) {
	t.Parallel()
	server, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	defer server.Close()
	var calls atomic.Int64
	rpc.Handle(server, "Test", rpc.AnyAgent, func(context.Context, *structs.Ack) (*structs.Ack, error) {
		if calls.Add(1) < 3 {
			return nil, rpc.ErrStalled
		}
		return &structs.Ack{}, nil
	})
	go server.Serve()
	servers := func() []string { return []string{server.Addr().String()} }
	c := &Client{cfg: Config{Pool: rpc.NewPool(nil), Servers: servers}}
	defer c.cfg.Pool.Close()
	_, err = call[structs.Ack](t.Context(), c, "Test", &structs.Ack{})
	require.NoError(t, err)
}
