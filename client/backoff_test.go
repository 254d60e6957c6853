package client

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestOutagePausesGrowAndVary(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var o outage
		require.Equal(t, minRetry, o.pause(minRetry))
		pauses := map[time.Duration]bool{}
		<-time.After(time.Hour)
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

// testServers answer the method "Test" with their address, unless they are the one that is broken.
type testServers struct {
	addrs   []string
	broken  atomic.Value // an address
	refused atomic.Int64
}

func newTestServers(t *testing.T, failure structs.Kind) *testServers {
	s := &testServers{}
	for range 3 {
		server, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
		require.NoError(t, err)
		t.Cleanup(server.Close)
		addr := server.Addr().String()
		rpc.Handle(server, "Test", rpc.AnyAgent, func(context.Context, *structs.Ack) (*string, error) {
			if s.broken.Load() == addr {
				s.refused.Add(1)
				return nil, structs.Errorf(failure, "broken")
			}
			return &addr, nil
		})
		go server.Serve()
		s.addrs = append(s.addrs, addr)
	}
	return s
}

// rotated returns the addresses in another order each time, as gossip does.
func (s *testServers) rotated() []string {
	s.addrs = slices.Concat(s.addrs[1:], s.addrs[:1])
	return s.addrs
}

func TestClientStaysWithOneServerUntilItFails(t *testing.T) {
	t.Parallel()
	servers := newTestServers(t, structs.KindTimeout)
	c := &Client{cfg: Config{Pool: rpc.NewPool(nil), Servers: servers.rotated}}
	defer c.cfg.Pool.Close()
	for failures := range 3 {
		var answered []string
		for range 10 {
			addr, err := call[string](t.Context(), c, "Test", &structs.Ack{})
			require.NoError(t, err)
			answered = append(answered, *addr)
		}
		require.Len(t, slices.Compact(answered), 1)
		require.EqualValues(t, failures, servers.refused.Load(), "a failed server was asked again")
		servers.broken.Store(answered[0])
	}
}

func TestClientLeavesAServerWithInternalErrors(t *testing.T) {
	t.Parallel()
	servers := newTestServers(t, structs.KindInternal)
	c := &Client{cfg: Config{Pool: rpc.NewPool(nil), Servers: servers.rotated}}
	defer c.cfg.Pool.Close()
	servers.broken.Store(c.servers()[0])
	_, err := call[string](t.Context(), c, "Test", &structs.Ack{})
	require.Error(t, err)
	_, err = call[string](t.Context(), c, "Test", &structs.Ack{})
	require.NoError(t, err)
}

func TestServerThatGossipHasLostIsCalledLast(t *testing.T) {
	t.Parallel()
	c := &Client{cfg: Config{Pool: rpc.NewPool(nil), Advertise: "own",
		Servers:  func() []string { return []string{"lost", "alive", "own"} },
		Gossiped: func() []string { return []string{"alive"} }}}
	c.cfg.Pool.Avoid("alive")
	require.Equal(t, []string{"own", "alive", "lost"}, c.servers())
}

func TestStreamTriesEachServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		servers := []string{"a", "b", "c"}
		h := &Host{c: &Client{logger: hclog.NewNullLogger(), cfg: Config{Pool: rpc.NewPool(nil),
			Servers: func() []string { return servers }, Gossiped: func() []string { return servers[:1] }}}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var tried []string
		h.follow(ctx, "work", func(addr string) error {
			if tried = append(tried, addr); len(tried) == 1 {
				return context.Canceled
			}
			return rpc.ErrStalled
		})
		require.Equal(t, tried[0], tried[1], "the host has ended the first stream itself")
		require.ElementsMatch(t, servers, tried[1:4])
	})
}
