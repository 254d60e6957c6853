package network

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// A machine behind NATBridge reaches the physical network with the host's address, also after another
// program has removed the rule and turned forwarding off.
func TestOutside(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	h, other := l.hosts[0], l.hosts[1]
	gateway := netip.MustParsePrefix("198.51.100.1/24")
	h.restart(func(cfg *Config) { cfg.NAT = gateway })
	l.apply()

	behind := l.newSpace("behind")
	require.NoError(t, h.space.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "port"}, PeerName: "eth0",
		PeerNamespace: netlink.NsFd(behind.ns)}))
	port, err := h.space.LinkByName("port")
	require.NoError(t, err)
	require.NoError(t, h.space.joinBridge(port, NATBridge))
	require.NoError(t, h.space.LinkSetUp(port))
	card, err := behind.LinkByName("eth0")
	require.NoError(t, err)
	require.NoError(t, behind.AddrAdd(card, &netlink.Addr{IPNet: ipNet(netip.MustParsePrefix("198.51.100.2/24"))}))
	require.NoError(t, behind.LinkSetUp(card))
	require.NoError(t, behind.RouteAdd(&netlink.Route{Gw: gateway.Addr().AsSlice()}))

	sources := other.space.listen(l, 80)
	requireTranslated := func() {
		behind.reaches(l, other.tunnel)
		require.NotNil(t, behind.connect(l, other.tunnel, 80))
		require.Equal(t, h.tunnel, testwait.Receive(t, sources))
	}
	requireTranslated()

	before := generation(h.space.ns)
	require.NoError(t, makeOutside(h.space, gateway, false))
	require.Equal(t, before, generation(h.space.ns), "a comparison rewrites the rule")

	c, err := connect(h.space.ns)
	require.NoError(t, err)
	c.FlushRuleset()
	require.NoError(t, c.Flush())
	require.NoError(t, h.space.sysctls(map[string]int{"ipv4/ip_forward": 0}))
	require.NoError(t, h.agent.Check())
	requireTranslated()

	h.restart(func(cfg *Config) { cfg.NAT = netip.Prefix{} })
	c.FlushRuleset()
	require.NoError(t, c.Flush())
}
