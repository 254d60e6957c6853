package network

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// TestFence moves a gateway and a floating IP away from a host that does not learn of it. The host
// must stop using both addresses, also after a restart, and use them again when they come back.
func TestFence(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	stale, current := l.hosts[0], l.hosts[1]
	w, external := l.newWorld(), l.external()
	n := l.network(networks.Network{}, "10.0.0.0/24")
	router := l.router(external, n)
	l.gatewayHost(router, stale)
	ports := []*networks.Port{l.port(stale, n, nil), l.port(stale, n, nil), l.port(current, n, nil),
		l.port(current, n, nil)}
	floating := l.floatingIP(external, ports[0]).ID
	l.apply()
	behind := []*guest{stale.boot(ports[0]), stale.boot(ports[1])}
	ahead := []*guest{current.boot(ports[2]), current.boot(ports[3])}
	move := func(to *labHost, p *networks.Port) {
		f := *networks.GetFloatingIP(l.read(), floating)
		f.PortID, f.FixedIP = p.ID, netip.Addr{}
		propose(l, networks.FloatingIPUpdate, &networks.FloatingIPUpdateRequest{FloatingIP: f, Now: 2})
		l.gatewayHost(router, to)
		require.NoError(t, to.agent.Apply(networks.ViewOf(l.read(), to.id)))
	}
	check := func(silent, working []*guest) {
		t.Helper()
		for i := range 2 {
			silent[i].misses(l, w.address)
			working[i].reaches(l, w.address)
		}
	}
	for _, g := range behind {
		g.reaches(l, w.address)
	}

	stale.restart(func(*Config) {}) // the new agent has no view and does nothing
	move(current, ports[2])
	stale.awaitFence(current)
	check(behind, ahead)
	require.NoError(t, stale.agent.Restore())
	check(behind, ahead)

	move(stale, ports[0])
	current.awaitFence(stale)
	check(ahead, behind)

	current.reboot()
	require.NotContains(t, current.state(), "veth "+gatewayPrefix, "a rebooted host waits for the servers")
	require.NotContains(t, current.state(), "veth "+floatingPrefix)
}

// awaitFence waits until another host has silenced the gateway, its transit device and the floating
// IP.
func (h *labHost) awaitFence(by *labHost) {
	t := h.lab.t
	eventually(t, func() bool {
		require.NoError(t, by.agent.Check()) // announces again
		return strings.Count(listRules(t, h.cfg.Namespace), " expires ") == 3
	}, "three devices are fenced")
}

// TestFenceIsLiftedAmidAnnouncements moves a gateway back to a host while the previous host still
// announces the gateway's address. The fence must be lifted.
func TestFenceIsLiftedAmidAnnouncements(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	h, w := l.hosts[0], l.newWorld()
	router := l.router(l.external(), l.network(networks.Network{}, "10.0.0.0/24"))
	l.gatewayHost(router, h)
	l.apply()
	eth0, err := w.LinkByName("eth0")
	require.NoError(t, err)
	gateway := networks.GatewayPort(l.read(), router)

	for range 10 {
		l.gatewayHost(router, l.hosts[1])
		last := link{mac: gateway.MAC, addresses: []netip.Prefix{host(gateway.FixedIPs[0].Address)},
			generation: networks.GetRouter(l.read(), router).ModifyIndex}
		burst := &announcement{index: eth0.Attrs().Index, frames: slices.Repeat(last.announcements()[:1], 5000)}
		ctx, stop := context.WithCancel(t.Context())
		var sender sync.WaitGroup
		sender.Go(func() {
			for ctx.Err() == nil {
				assert.NoError(t, w.inside(func() error { return sendFrames([]*announcement{burst}) }))
			}
		})
		t.Cleanup(sender.Wait)
		eventually(t, h.agent.plane.isFenced, "the gateway is fenced")

		l.gatewayHost(router, h)
		err := h.agent.Apply(networks.ViewOf(l.read(), h.id))
		stop()
		sender.Wait()
		require.NoError(t, err)
		require.False(t, h.agent.plane.isFenced())
	}
}

// TestForgedTakeover lets an instance on the external network announce a gateway as its own.
func TestForgedTakeover(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	external := l.external()
	router := l.router(external, l.network(networks.Network{}, "10.0.0.0/24"))
	l.gatewayHost(router, l.hosts[0])
	p := l.port(l.hosts[1], external, func(p *networks.Port) { p.NoSecurity = true })
	l.apply()
	attacker, gateway := l.hosts[1].boot(p), networks.GatewayPort(l.read(), router).FixedIPs[0].Address
	forged := link{mac: p.MAC, addresses: []netip.Prefix{host(gateway)}, generation: 1 << 62}
	for range 3 {
		attacker.reaches(l, gateway)
		attacker.send(forged.announcements()[0])
	}
}
