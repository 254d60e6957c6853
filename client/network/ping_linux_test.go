package network

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func addressesOfPorts(ports ...*networks.Port) (all []networks.PortAddresses) {
	for _, p := range ports {
		all = append(all, networks.PortAddresses{ID: p.ID, Addresses: []netip.Addr{p.FixedIPs[0].Address}})
	}
	return all
}

// TestPing shows that guests answer a ping even if their security group allows no traffic.
func TestPing(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h, closed := l.hosts[0], inGroup(l.group(false))
	n4, n6 := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "fd00:3::/64")
	v4, v6, off, silent := l.port(h, n4, closed), l.port(h, n6, closed), l.port(h, n4, closed), l.port(h, n4, closed)
	l.apply()
	h.boot(v4)
	h.boot(v6)
	g := h.boot(silent)
	eth0, err := g.LinkByName("eth0")
	require.NoError(t, err)
	require.NoError(t, g.AddrDel(eth0, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(g.address, 24))}))
	for range 2 {
		alive, err := h.agent.Ping(t.Context(), append(addressesOfPorts(v4, v6, off, silent),
			networks.PortAddresses{ID: "unknown"}))
		require.NoError(t, err)
		require.Equal(t, []structs.PortID{v4.ID, v6.ID}, alive)
		h.restart(func(*Config) {})
		l.apply()
	}
}

func TestReplug(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h, open := l.hosts[0], func(p *networks.Port) { p.NoSecurity = true }
	n := l.network(networks.Network{}, "10.0.1.0/24")
	p, q := l.port(h, n, open), l.port(h, n, open)
	l.apply()
	one, two := h.boot(p), h.boot(q)
	one.reaches(l, two.address)

	// Only a new port of the bridge loses this flag.
	for _, port := range []*networks.Port{p, q} {
		tap, err := h.space.LinkByName(networks.DeviceName(port.ID))
		require.NoError(t, err)
		require.NoError(t, h.space.LinkSetIsolated(tap, true))
	}
	one.misses(l, two.address)
	require.NoError(t, h.agent.Replug(addressesOfPorts(p)))
	one.reaches(l, two.address)
	require.ErrorContains(t, h.agent.Replug([]networks.PortAddresses{{ID: "unknown"}}), "has not received")
}
