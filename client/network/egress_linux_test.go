package network

import (
	"bytes"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// restrict gives a router egress modes and extra routes, and the hosts their views.
func (l *lab) restrict(id structs.RouterID, routes []networks.Route, egress ...networks.Egress) {
	l.m.Write(func(tx *state.Txn) {
		require.NoError(l.t, networks.SetRouting(tx, networks.GetRouter(tx, id), egress, routes, 2))
	})
	l.apply()
}

// openGroup returns a change that puts a port into a group which allows everything.
func (l *lab) openGroup() func(*networks.Port) {
	open := l.group(false)
	for _, version := range []int{4, 6} {
		l.rule(networks.SecurityGroupRule{GroupID: open, IPVersion: version})
		l.rule(networks.SecurityGroupRule{GroupID: open, IPVersion: version, Egress: true})
	}
	return inGroup(open)
}

// hears reports whether one of some datagrams from a source reaches the world. Unlike ping, it needs no answer.
func (w *world) hears(l *lab, g *guest, source netip.Addr) bool {
	in, out := w.udp(l, netip.AddrPortFrom(w.beyond, 7)), g.udp(l, netip.AddrPortFrom(source, 0))
	defer func() { _, _ = in.Close(), out.Close() }()
	for range 3 {
		_, _ = out.WriteToUDPAddrPort([]byte("out"), netip.AddrPortFrom(w.beyond, 7))
		_ = in.SetReadDeadline(time.Now().Add(150 * time.Millisecond))
		if _, err := in.Read(make([]byte, 8)); err == nil {
			return true
		}
	}
	return false
}

func (s *space) udp(l *lab, at netip.AddrPort) (c *net.UDPConn) {
	require.NoError(l.t, s.inside(func() (err error) {
		c, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
		return err
	}))
	return c
}

// TestEgressModes takes a subnet through all modes, with guests on the gateway host and on another one.
func TestEgressModes(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, external, open := l.newWorld(), l.external(), l.openGroup()
	public, private := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "10.0.2.0/24")
	router := l.router(external, public, private)
	l.gatewayHost(router, l.hosts[1])
	natPort := l.port(&labHost{}, public, nil)
	nat := l.floatingIP(external, natPort)
	var web, plain, floating []*guest // by host
	var webIPs, floatingIPs []netip.Addr
	for _, h := range l.hosts {
		a, b, c := l.port(h, public, open), l.port(h, private, open), l.port(h, private, open)
		webIPs = append(webIPs, l.floatingIP(external, a).Address)
		floatingIPs = append(floatingIPs, l.floatingIP(external, c).Address)
		l.apply()
		web, plain, floating = append(web, h.boot(a)), append(plain, h.boot(b)), append(floating, h.boot(c))
	}
	sees := w.listen(l, 80)
	seenAs := func(want netip.Addr, g *guest) net.Conn {
		t.Helper()
		c := g.connect(l, w.beyond, 80)
		require.Equal(t, want, <-sees)
		return c
	}
	closed := func(i int, g *guest) {
		t.Helper()
		g.reaches(l, web[1-i].address)
		require.False(t, w.hears(l, g, g.address))
		g.misses(l, webIPs[i]) // a floating IP of the same router is outside, too
	}
	set := func(e networks.Egress) {
		e.SubnetID = plain[0].port.FixedIPs[0].SubnetID
		l.restrict(router, nil, networks.Egress{Mode: networks.EgressFloating}, e)
	}
	gateway := networks.GatewayPort(l.read(), router).FixedIPs[0].Address
	before := []net.Conn{seenAs(gateway, plain[0]), seenAs(gateway, plain[1]), seenAs(floatingIPs[0], floating[0])}
	require.True(t, w.hears(l, plain[0], plain[0].address))

	set(networks.Egress{Mode: networks.EgressNone})
	for _, c := range before {
		require.False(t, echoes(c, 200*time.Millisecond), "a connection outlives its route")
	}
	for i := range l.hosts {
		closed(i, plain[i])
		closed(i, floating[i])
		w.misses(l, floatingIPs[i])
		w.reaches(l, webIPs[i])
	}

	set(networks.Egress{Mode: networks.EgressFloating})
	for i := range l.hosts {
		closed(i, plain[i])
		seenAs(floatingIPs[i], floating[i])
		w.reaches(l, floatingIPs[i])
		floating[i].reaches(l, webIPs[0])
		floating[i].reaches(l, webIPs[1])
	}

	set(networks.Egress{Mode: networks.EgressNAT, NATPort: natPort.ID})
	for i := range l.hosts {
		seenAs(nat.Address, floating[i])
		c := seenAs(nat.Address, plain[i])
		require.NoError(t, l.hosts[1].agent.Check())
		require.True(t, echoes(c, 5*time.Second), "a check keeps the connection")
		w.misses(l, floatingIPs[i])
		plain[i].reaches(l, webIPs[0])
		plain[i].reaches(l, webIPs[1])
	}

	l.restrict(router, nil, networks.Egress{Mode: networks.EgressNAT, NATPort: natPort.ID})
	require.False(t, w.hears(l, plain[1], plain[1].address), "the NAT gateway's own subnet is not public")

	l.restrict(router, nil)
	seenAs(gateway, plain[0])
}

// TestEgressWithForgedSources sends from a closed subnet with the addresses of an open one, and of none. Extra routes
// stay open.
func TestEgressWithForgedSources(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, external, open := l.newWorld(), l.external(), l.openGroup()
	public, private := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "10.0.2.0/24")
	router := l.router(external, public, private)
	l.gatewayHost(router, l.hosts[1])
	anySource := func(p *networks.Port) {
		open(p)
		p.AddressPairs = []networks.AddressPair{{Prefix: everyIPv4, NotMember: true}}
	}
	vpn, behind := l.port(l.hosts[0], public, anySource), netip.MustParseAddr("192.168.7.1")
	l.apply()
	l.hosts[0].boot(vpn).addAddress(host(behind))
	forged := []netip.Addr{netip.MustParseAddr("10.0.1.200"), netip.MustParseAddr("172.16.0.1")}
	for _, h := range l.hosts {
		p := l.port(h, private, anySource)
		l.restrict(router, nil)
		g := h.boot(p)
		g.reaches(l, w.beyond)
		for _, a := range forged {
			g.addAddress(host(a))
			require.True(t, w.hears(l, g, a))
		}
		l.restrict(router, []networks.Route{{Destination: host(behind), NextHop: vpn.FixedIPs[0].Address}},
			networks.Egress{SubnetID: p.FixedIPs[0].SubnetID, Mode: networks.EgressNone})
		g.reaches(l, behind)
		for _, a := range forged {
			require.False(t, w.hears(l, g, a), a)
		}
	}
}

// TestGuestsCannotUseTheTransit sends to the MAC address at which the gateway host trusts the other hosts, with a
// source in an open subnet. Either network may be the one that has this address.
func TestGuestsCannotUseTheTransit(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, external, open := l.newWorld(), l.external(), l.openGroup()
	nets := []structs.NetworkID{l.network(networks.Network{}, "10.0.1.0/24"),
		l.network(networks.Network{}, "10.0.2.0/24")}
	router := l.router(external, nets...)
	l.gatewayHost(router, l.hosts[1])
	anySource := func(p *networks.Port) {
		open(p)
		p.AddressPairs = []networks.AddressPair{{Prefix: everyIPv4, NotMember: true}}
	}
	for n, id := range nets {
		forged := netip.AddrFrom4([4]byte{10, 0, byte(2 - n), 200})
		for i, change := range []func(*networks.Port){anySource, func(p *networks.Port) { p.NoSecurity = true }} {
			p := l.port(l.hosts[i], id, change)
			l.restrict(router, nil, networks.Egress{SubnetID: p.FixedIPs[0].SubnetID, Mode: networks.EgressNone})
			g, hop := l.hosts[i].boot(p), netip.AddrFrom4([4]byte{10, 0, byte(1 + n), 250})
			eth0, err := g.LinkByName("eth0")
			require.NoError(t, err)
			require.NoError(t, g.NeighSet(&netlink.Neigh{LinkIndex: eth0.Attrs().Index, IP: hop.AsSlice(),
				HardwareAddr: macBytes(transitMAC(router)), State: netlink.NUD_PERMANENT}))
			g.route(w.beyond, hop)
			g.addAddress(host(forged))
			assert.False(t, w.hears(l, g, forged), "network %d, host %d", n, i)
		}
	}
}

// TestEgressOfIPv6 closes IPv6 in both directions, and keeps it inside the router.
func TestEgressOfIPv6(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, open := l.newWorld(), l.openGroup()
	external := l.network(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: physical, External: true,
		MTU: 1500},
		wireNet.String(), "2001:db8::/64")
	red := l.network(networks.Network{}, "10.0.1.0/24", "2001:db8:1:1::/64")
	blue := l.network(networks.Network{}, "10.0.2.0/24", "2001:db8:1:2::/64")
	router := l.router(external, red, blue)
	l.gatewayHost(router, l.hosts[1])
	a, b := l.port(l.hosts[0], red, open), l.port(l.hosts[1], blue, open)
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	eth0, err := w.LinkByName("eth0")
	require.NoError(t, err)
	address := netip.MustParseAddr("2001:db8::1")
	require.NoError(t, w.AddrAdd(eth0, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(address, 64)),
		Flags: unix.IFA_F_NODAD}))
	require.NoError(t, w.RouteAdd(&netlink.Route{LinkIndex: eth0.Attrs().Index,
		Gw:  networks.GatewayPort(l.read(), router).FixedIPs[1].Address.AsSlice(),
		Dst: ipNet(netip.MustParsePrefix("2001:db8:1::/48"))}))

	l.restrict(router, nil, networks.Egress{Mode: networks.EgressNone},
		networks.Egress{SubnetID: a.FixedIPs[0].SubnetID, NoIPv6: true})
	two.reaches(l, address)
	w.reaches(l, b.FixedIPs[1].Address)
	one.reaches(l, b.FixedIPs[1].Address)
	one.reaches(l, w.beyond)
	two.misses(l, w.beyond)
	w.misses(l, a.FixedIPs[1].Address)
	require.False(t, one.received(func(f []byte) bool { return bytes.Contains(f, address.AsSlice()) }))
	w.beyond = address
	require.True(t, w.hears(l, two, b.FixedIPs[1].Address))
	require.False(t, w.hears(l, one, a.FixedIPs[1].Address))
}

// TestBlackhole takes the target from a route of one subnet, whose packets must not take the default route instead.
func TestBlackhole(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, external, open := l.newWorld(), l.external(), l.openGroup()
	red, blue := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "10.0.2.0/24")
	router := l.router(external, red, blue)
	l.gatewayHost(router, l.hosts[1])
	for _, h := range l.hosts {
		a, b := l.port(h, red, open), l.port(h, blue, open)
		l.restrict(router, nil)
		relying, other := h.boot(a), h.boot(b)
		for _, destination := range []netip.Prefix{host(w.beyond), everyIPv4} {
			relying.reaches(l, w.beyond)
			l.restrict(router, nil, networks.Egress{SubnetID: a.FixedIPs[0].SubnetID,
				Routes: []networks.Route{{Destination: destination}}})
			require.False(t, w.hears(l, relying, relying.address))
			relying.reaches(l, other.address)
			other.reaches(l, w.beyond)
			l.restrict(router, nil)
		}
	}
}
