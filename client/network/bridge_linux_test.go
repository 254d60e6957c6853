package network

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// TestNetworkAcrossHosts connects two instances on two hosts, and removes everything afterwards.
func TestNetworkAcrossHosts(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	n := l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(l.hosts[0], n, nil), l.port(l.hosts[1], n, nil)
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	one.reaches(l, two.address)
	two.reaches(l, one.address)

	for _, p := range []*networks.Port{a, b} {
		propose(l, networks.PortDelete, &networks.PortDeleteRequest{ID: p.ID, Now: 2})
	}
	l.apply()
	for _, h := range l.hosts {
		require.Empty(t, h.leftovers())
	}
}

// TestHostWithoutIPv6 connects instances by IPv6 on hosts that use none themselves.
func TestHostWithoutIPv6(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	for _, h := range l.hosts {
		require.NoError(t, h.space.sysctls(map[string]int{"ipv6/conf/all/disable_ipv6": 1,
			"ipv6/conf/default/disable_ipv6": 1}))
	}
	n := l.network(networks.Network{}, "10.0.0.0/24", "fd00::/64")
	a, b := l.port(l.hosts[0], n, nil), l.port(l.hosts[1], n, nil)
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	one.reaches(l, two.port.FixedIPs[1].Address)
}

// TestHostBridgeStays checks that a flat network changes neither the MAC address nor the MTU of the
// host's own bridge.
func TestHostBridgeStays(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	card, err := h.space.LinkByName("eth0")
	require.NoError(t, err)
	const high = "fe:fe:00:00:00:01"
	require.NoError(t, h.space.LinkSetHardwareAddr(card, macBytes(high)))
	flat := networks.Network{Type: networks.TypeFlat, PhysicalNetwork: physical, MTU: 1300}
	l.port(h, l.network(flat, "10.0.0.0/24"), nil)
	l.apply()
	bridge, err := h.space.LinkByName("br-ex")
	require.NoError(t, err)
	require.Equal(t, high, bridge.Attrs().HardwareAddr.String())
	require.Equal(t, 1500, bridge.Attrs().MTU)
}
