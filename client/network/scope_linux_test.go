package network

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestAddressScopes puts one of two subnets of a router into the scope of its external network, and takes it out.
func TestAddressScopes(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, external, open := l.newWorld(), l.external(), l.openGroup()
	routed, hidden := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "10.0.2.0/24")
	router := l.router(external, routed, hidden)
	l.gatewayHost(router, l.hosts[1])
	propose(l, networks.AddressScopePut, &networks.AddressScopePutRequest{
		Scopes: []networks.AddressScope{{ID: "scope", IPVersion: 4}}})
	propose(l, networks.SubnetPoolPut, &networks.SubnetPoolPutRequest{
		Pools: []networks.SubnetPool{{ID: "pool", Prefixes: []netip.Prefix{wireNet}}}})
	for _, n := range []structs.NetworkID{external, routed} {
		propose(l, networks.SubnetOnboard, &networks.SubnetOnboardRequest{ID: "pool", NetworkID: n})
	}
	setScope := func(id structs.AddressScopeID) {
		p := *networks.GetSubnetPool(l.read(), "pool")
		p.ScopeID = id
		propose(l, networks.SubnetPoolPut, &networks.SubnetPoolPutRequest{Pools: []networks.SubnetPool{p}})
		l.apply()
	}
	a, b, c := l.port(l.hosts[0], routed, open), l.port(l.hosts[1], routed, open), l.port(l.hosts[0], hidden, open)
	floating := l.port(l.hosts[0], routed, open)
	floatingIP := l.floatingIP(external, floating).Address
	l.apply()
	guests, private := []*guest{l.hosts[0].boot(a), l.hosts[1].boot(b)}, l.hosts[0].boot(c)
	withFloating := l.hosts[0].boot(floating)
	gateway := networks.GatewayPort(l.read(), router).FixedIPs[0].Address
	require.NoError(t, w.RouteAdd(&netlink.Route{Dst: ipNet(netip.MustParsePrefix("10.0.0.0/16")),
		Gw: gateway.AsSlice()}))
	sees := w.listen(l, 80)
	translated := guests[0].connect(l, w.beyond, 80)
	require.Equal(t, gateway, <-sees)

	setScope("scope")
	require.False(t, echoes(translated, 200*time.Millisecond), "a connection keeps its translation")
	l.hosts[1].restart(func(*Config) {})
	l.apply()
	for _, g := range guests {
		g.connect(l, w.beyond, 80)
		require.Equal(t, g.address, <-sees)
		w.reaches(l, g.address)
		g.reaches(l, floatingIP)
	}
	withFloating.connect(l, w.beyond, 80)
	require.Equal(t, floatingIP, <-sees)
	private.connect(l, w.beyond, 80)
	require.Equal(t, gateway, <-sees)
	w.misses(l, private.address)
	kept := guests[0].connect(l, w.beyond, 80)
	<-sees
	require.NoError(t, l.hosts[1].agent.Check())
	require.True(t, echoes(kept, 5*time.Second), "a check keeps the connection")

	setScope("")
	w.misses(l, guests[0].address)
	guests[0].connect(l, w.beyond, 80)
	require.Equal(t, gateway, <-sees)
}

func TestRouterKeepsScopesApart(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	external, open := l.external(), l.openGroup()
	red := l.network(networks.Network{}, "10.0.1.0/24", "fd00:1::/64")
	blue := l.network(networks.Network{}, "10.0.2.0/24", "fd00:2::/64")
	l.gatewayHost(l.router(external, red, blue), l.hosts[1])
	a, b := l.port(l.hosts[0], red, open), l.port(l.hosts[1], blue, open)
	floating := l.floatingIP(external, b).Address
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	for i, version := range []int{4, 6} {
		target := b.FixedIPs[i].Address
		require.Equal(t, version == 4, target.Is4())
		one.reaches(l, target)
		put := func(n structs.NetworkID, scope string) {
			id := structs.AddressScopeID(fmt.Sprint(scope, version))
			if networks.GetAddressScope(l.read(), id) == nil {
				propose(l, networks.AddressScopePut, &networks.AddressScopePutRequest{
					Scopes: []networks.AddressScope{{ID: id, IPVersion: version}}})
			}
			pool := networks.SubnetPool{ID: structs.SubnetPoolID(fmt.Sprint(n, version))}
			if old := networks.GetSubnetPool(l.read(), pool.ID); old != nil {
				pool = *old
			}
			pool.ScopeID = id
			for s := range networks.NetworkSubnets(l.read(), n) {
				if s.IPVersion() == version {
					pool.Prefixes = []netip.Prefix{s.CIDR}
				}
			}
			propose(l, networks.SubnetPoolPut, &networks.SubnetPoolPutRequest{Pools: []networks.SubnetPool{pool}})
			if networks.NetworkScope(l.read(), n, version) == "" {
				propose(l, networks.SubnetOnboard, &networks.SubnetOnboardRequest{ID: pool.ID, NetworkID: n})
			}
			l.apply()
		}
		put(red, "red")
		one.misses(l, target)
		put(blue, "blue")
		one.misses(l, target)
		two.misses(l, a.FixedIPs[i].Address)
		one.reaches(l, floating)
		put(blue, "red")
		one.reaches(l, target)
	}
}
