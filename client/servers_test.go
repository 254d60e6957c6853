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

	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// testServers are three servers whose method "Test" returns their address. The broken one fails.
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

func TestRefusedStreamWaitsForTheRegistration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := &Host{c: &Client{logger: hclog.NewNullLogger(), cfg: Config{Pool: rpc.NewPool(nil),
			Servers: func() []string { return []string{"a"} }}}}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		attempts := 0
		h.follow(ctx, "work", func(string) error {
			attempts++
			return structs.Errorf(structs.KindConflict, "newer session")
		})
		require.True(t, h.register)
		require.Equal(t, 1, attempts)
	})
}

func TestHostReturnsToItsFirstServer(t *testing.T) {
	t.Parallel()
	w, n := steadyWorld(t), newNode(t, "a")
	w.second = newWire(t, w.wire.to)
	a := w.agent(n)
	h, first, other := a.hosts[n.id], w.wire, w.second
	if a.pool.FirstChoice([]string{first.addr, other.addr}) != first.addr {
		first, other = other, first
	}
	follows := func(x *wire) bool {
		addr, _ := h.followed.Load("work")
		return addr == x.addr
	}
	first.cut()
	w.active(1)
	require.True(t, follows(other))
	a.c.rebalance(t.Context())
	require.Equal(t, other.addr, a.c.servers()[0], "the first server is still away")

	first.heal()
	eventually(t, "the host returns", func() bool {
		a.c.rebalance(t.Context())
		return follows(first)
	})
	w.active(1)
	require.EqualValues(t, 1, w.host(n).Epoch)
}
