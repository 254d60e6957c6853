package service

import (
	"net/netip"
	"testing"
	"time"

	"github.com/mdlayher/ndp"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// received returns an advertisement as an instance reads it.
func received(t *testing.T, f *frame) *ndp.RouterAdvertisement {
	t.Helper()
	parsed, ok := parseFrame(f.bytes())
	require.True(t, ok)
	m, err := ndp.ParseMessage(parsed.payload)
	require.NoError(t, err)
	return m.(*ndp.RouterAdvertisement)
}

func TestAdvertisement(t *testing.T) {
	t.Parallel()
	all := newSample(t, nil).advertisements()
	require.Len(t, all, 1)
	f := all[0].frame(allNodesMAC, allNodes)
	require.Equal(t, routerMAC, f.source.String())
	require.Equal(t, addr("fe80::f816:3eff:fe00:1"), f.from.Addr(), "the router's link-local address")
	a := received(t, f)
	require.True(t, a.ManagedConfiguration)
	require.False(t, a.OtherConfiguration)
	require.Equal(t, routerLifetime, a.RouterLifetime)
	require.Equal(t, []ndp.Option{
		&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: hw(routerMAC)},
		&ndp.MTU{MTU: 1450},
		&ndp.PrefixInformation{Prefix: addr("fd00:1::"), PrefixLength: 64, OnLink: true,
			AutonomousAddressConfiguration: true, ValidLifetime: 24 * time.Hour, PreferredLifetime: 24 * time.Hour},
		&ndp.PrefixInformation{Prefix: addr("fd00:2::"), PrefixLength: 64, OnLink: true, ValidLifetime: 24 * time.Hour,
			PreferredLifetime: 24 * time.Hour},
		&ndp.RecursiveDNSServer{Lifetime: routerLifetime, Servers: []netip.Addr{addr("fd00:1::2"), addr("fd00:2::2")}},
		&ndp.DNSSearchList{Lifetime: routerLifetime, DomainNames: []string{"openstacklocal"}},
	}, a.Options)
}

func TestWhoAdvertises(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*networks.HostNetwork, *networks.HostRouter)
		want   int
	}{
		"a router":              {func(*networks.HostNetwork, *networks.HostRouter) {}, 1},
		"a router that is down": {func(_ *networks.HostNetwork, r *networks.HostRouter) { r.AdminDown = true }, 0},
		"on another network": {func(_ *networks.HostNetwork, r *networks.HostRouter) {
			r.Interfaces[0].NetworkID = "x"
		}, 0},
		"no interface in subnets": {func(_ *networks.HostNetwork, r *networks.HostRouter) {
			r.Interfaces[0].Addresses = nil
		}, 0},
		"gateway of another project": {func(_ *networks.HostNetwork, r *networks.HostRouter) { r.ProjectID = "x" }, 1},
		"port of another project": {func(_ *networks.HostNetwork, r *networks.HostRouter) {
			r.ProjectID, r.Interfaces[0].Addresses = "x", []netip.Prefix{prefix("fd00:2::99/64")}
		}, 0},
		"other routers advertise": {func(n *networks.HostNetwork, _ *networks.HostRouter) {
			n.Subnets[2].RAMode, n.Subnets[3].RAMode = "", ""
		}, 0},
	} {
		n, routers := sample(), sampleRouters()
		c.change(n, &routers[0])
		made, err := newNetwork(n, routers, DefaultDomain)
		require.NoError(t, err)
		require.Len(t, made.advertisements(), c.want, name)
	}
}

func TestSolicitation(t *testing.T) {
	t.Parallel()
	message, err := ndp.MarshalMessage(&ndp.RouterSolicitation{})
	require.NoError(t, err)
	for from, to := range map[netip.Addr]netip.Addr{linkLocal(webMAC): linkLocal(webMAC), addr("::"): allNodes} {
		f := frame{source: hw(webMAC), target: hw("33:33:00:00:00:02"), protocol: protoICMPv6,
			from: netip.AddrPortFrom(from, 0), to: netip.AddrPortFrom(addr("ff02::2"), 0), payload: message}
		replies := newSample(t, nil).answer(f.bytes())
		require.Len(t, replies, 1)
		require.Equal(t, webMAC, replies[0].target.String(), "only the sender receives it")
		require.Equal(t, to, replies[0].to.Addr())
	}
}

func TestWithdrawn(t *testing.T) {
	t.Parallel()
	all := newSample(t, nil).advertisements()
	require.Empty(t, withdrawn(all, all))
	gone := withdrawn(all, nil)
	require.Len(t, gone, 1)
	require.Zero(t, received(t, gone[0].frame(allNodesMAC, allNodes)).RouterLifetime)
	require.NotZero(t, all[0].message.RouterLifetime, "the old one is not changed")
}
