package network

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// router creates a router with an interface on each subnet of the networks. external may be "".
func (l *lab) router(external structs.NetworkID, inside ...structs.NetworkID) structs.RouterID {
	v := networks.Router{ID: structs.RouterID(uuid.NewV4().String()), ExternalID: external}
	v.ProjectID = project
	propose(l, networks.RouterCreate, &networks.RouterCreateRequest{Now: 1,
		Routers: []networks.RouterSpec{{Router: v}}})
	for _, n := range inside {
		for s := range networks.NetworkSubnets(l.read(), n) {
			propose(l, networks.RouterInterfaceAdd, &networks.RouterInterfaceRequest{
				RouterID: v.ID, SubnetID: s.ID, Now: 1})
		}
	}
	return v.ID
}

// gatewayHost lets a host translate the addresses of a router.
func (l *lab) gatewayHost(id structs.RouterID, h *labHost) {
	generation := networks.GetRouter(l.read(), id).GatewayGeneration
	propose(l, networks.RouterGatewayHost, &networks.RouterGatewayHostRequest{
		ID: id, HostID: h.id, Generation: generation})
}

// world is a machine outside of the cloud: the next hop of the external network, with a second
// address behind it.
type world struct {
	*space
	address, beyond netip.Addr
}

func (l *lab) newWorld() *world {
	w := &world{space: l.newSpace("world"), address: wireAddress(1), beyond: netip.MustParseAddr("198.51.100.1")}
	eth0 := l.plug(w.space, "wire", "eth0")
	lo, err := w.LinkByName("lo")
	require.NoError(l.t, err)
	require.NoError(l.t, w.AddrAdd(eth0, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(w.address, wireNet.Bits()))}))
	require.NoError(l.t, w.AddrAdd(lo, &netlink.Addr{IPNet: ipNet(host(w.beyond))}))
	return w
}

// external creates the external network on the physical network.
func (l *lab) external() structs.NetworkID {
	return l.network(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: physical, External: true, MTU: 1500},
		wireNet.String())
}

// TestRouting sends packets between subnets, on one host and across hosts. Each packet is routed
// on the host of its sender.
func TestRouting(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	red := l.network(networks.Network{}, "10.0.1.0/24", "fd00:1::/64")
	blue := l.network(networks.Network{}, "10.0.2.0/24", "fd00:2::/64")
	router := l.router("", red, blue)
	a, b, c := l.port(l.hosts[0], red, nil), l.port(l.hosts[1], blue, nil), l.port(l.hosts[0], blue, nil)
	l.apply()
	one, two, three := l.hosts[0].boot(a), l.hosts[1].boot(b), l.hosts[0].boot(c)
	for _, from := range []*guest{one, two, three} {
		for _, to := range []*guest{one, two, three} {
			if from != to {
				from.reaches(l, to.address)
				from.reaches(l, to.port.FixedIPs[1].Address)
			}
		}
		gateway := networks.GetSubnet(l.read(), from.port.FixedIPs[0].SubnetID).Gateway
		require.True(t, from.ping(gateway, 5*time.Second), "the gateway answers")
	}
	two.serve(80)
	one.connect(l, two.address, 80)

	r := *networks.GetRouter(l.read(), router)
	r.AdminDown = true
	propose(l, networks.RouterUpdate, &networks.RouterUpdateRequest{RouterSpec: networks.RouterSpec{Router: r}, Now: 2})
	l.apply()
	one.misses(l, two.address)
	two.reaches(l, three.address)
}

// floatingIP leads a new floating IP to a port.
func (l *lab) floatingIP(external structs.NetworkID, p *networks.Port) *networks.FloatingIP {
	f := networks.FloatingIP{ID: structs.FloatingIPID(uuid.NewV4().String()), NetworkID: external, PortID: p.ID}
	f.ProjectID = project
	propose(l, networks.FloatingIPCreate, &networks.FloatingIPCreateRequest{Now: 1,
		FloatingIPs: []networks.FloatingIPSpec{{FloatingIP: f}}})
	for one := range networks.PortFloatingIPs(l.read(), p.ID) {
		return one
	}
	return nil
}

// TestSourceTranslation checks that instances without a floating IP reach the world by the address
// of their router, from the gateway host and from another host. Any host can be the gateway host,
// also one without ports.
func TestSourceTranslation(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	w, external := l.newWorld(), l.external()
	n := l.network(networks.Network{}, "10.0.0.0/24")
	router := l.router(external, n)
	l.gatewayHost(router, l.hosts[1])
	a, b := l.port(l.hosts[0], n, nil), l.port(l.hosts[1], n, nil)
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	gateway := networks.GatewayPort(l.read(), router).FixedIPs[0].Address
	sees := w.listen(l, 80)
	for _, g := range []*guest{two, one} {
		g.reaches(l, w.address)
		g.reaches(l, w.beyond)
		g.connect(l, w.beyond, 80)
		require.Equal(t, gateway, <-sees, "the world sees the router's address")
	}
	require.True(t, w.ping(gateway, 5*time.Second), "the router's external address answers")

	for _, h := range []*labHost{l.hosts[0], l.hosts[2]} {
		l.gatewayHost(router, h)
		l.apply()
		one.reaches(l, w.beyond)
		two.reaches(l, w.beyond)
	}
}

// TestFloatingIPs checks floating IPs in both directions, between instances, and from an instance
// to itself. The floating IPs are on the host of their instance.
func TestFloatingIPs(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	w, external := l.newWorld(), l.external()
	n := l.network(networks.Network{}, "10.0.0.0/24")
	l.gatewayHost(l.router(external, n), l.hosts[1])
	open := l.group(false)
	l.rule(networks.SecurityGroupRule{GroupID: open})
	l.rule(networks.SecurityGroupRule{GroupID: open, Egress: true})
	a, b, c, d := l.port(l.hosts[0], n, inGroup(open)), l.port(l.hosts[1], n, inGroup(open)),
		l.port(l.hosts[0], n, inGroup(open)), l.port(l.hosts[1], n, inGroup(open))
	fa, fb := l.floatingIP(external, a), l.floatingIP(external, b)
	l.apply()
	one, two, three := l.hosts[0].boot(a), l.hosts[1].boot(b), l.hosts[0].boot(c)
	sees := w.listen(l, 80)
	for g, f := range map[*guest]*networks.FloatingIP{one: fa, two: fb} {
		w.reaches(l, f.Address)
		g.reaches(l, w.beyond)
		g.connect(l, w.beyond, 80)
		require.Equal(t, f.Address, <-sees, "the world sees the floating IP")
		g.reaches(l, f.Address) // itself
	}
	seen := one.listen(l, 80)
	w.connect(l, fa.Address, 80)
	require.Equal(t, w.address, <-seen, "the instance sees the sender")
	one.reaches(l, fb.Address)
	two.reaches(l, fa.Address)
	three.reaches(l, fa.Address) // on the same host, without a floating IP
	three.reaches(l, fb.Address)

	// A check keeps the connections that a router translates.
	hairpin := one.connect(l, fa.Address, 80)
	require.NoError(t, l.hosts[0].agent.Check())
	require.Contains(t, l.hosts[0].connections(fa.RouterID), hairpin.LocalAddr().String())

	two.serve(81)
	connection := w.connect(l, fb.Address, 81)
	f := *fb
	f.PortID, f.FixedIP = d.ID, netip.Addr{}
	propose(l, networks.FloatingIPUpdate, &networks.FloatingIPUpdateRequest{FloatingIP: f, Now: 2})
	l.apply()
	four := l.hosts[1].boot(d)
	four.serve(82)
	w.connect(l, fb.Address, 82)
	require.False(t, echoes(connection, 500*time.Millisecond), "the old connection ends")
}

// connections returns the sources of the connections that a router knows.
func (h *labHost) connections(router structs.RouterID) (sources []string) {
	path := filepath.Join(h.cfg.NamespaceDir, routerNamespace+string(router))
	require.NoError(h.lab.t, nsthread.Inside(path, func() error {
		flows, err := netlink.ConntrackTableList(netlink.ConntrackTable, unix.AF_INET)
		for _, f := range flows {
			sources = append(sources, netip.AddrPortFrom(addressOf(f.Forward.SrcIP), f.Forward.SrcPort).String())
		}
		return err
	}))
	return sources
}

// TestVirtualAddress lets an instance take an address that the servers do not know to be its own,
// as VRRP does. Instances on other hosts reach it, in the network and by the router, and the world
// by a floating IP.
func TestVirtualAddress(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 3)
	w, external := l.newWorld(), l.external()
	red, blue := l.network(networks.Network{}, "10.0.1.0/24", "fd00:1::/64"),
		l.network(networks.Network{}, "10.0.2.0/24", "fd00:2::/64")
	l.gatewayHost(l.router(external, red, blue), l.hosts[2])
	virtual, virtual6 := netip.MustParseAddr("10.0.1.200"), netip.MustParseAddr("fd00:1::200")
	paired := func(p *networks.Port) {
		p.AddressPairs = []networks.AddressPair{{Prefix: host(virtual)}, {Prefix: host(virtual6)}}
	}
	a, b := l.port(l.hosts[0], red, paired), l.port(l.hosts[1], red, paired)
	c, d := l.port(l.hosts[0], red, nil), l.port(l.hosts[0], blue, nil)
	l.apply()
	one, two, near, far := l.hosts[0].boot(a), l.hosts[1].boot(b), l.hosts[0].boot(c), l.hosts[0].boot(d)
	two.addAddress(host(virtual))
	two.addAddress(host(virtual6))
	for _, g := range []*guest{one, near, far} {
		g.reaches(l, virtual)
		g.reaches(l, virtual6)
	}
	open := l.group(false)
	l.rule(networks.SecurityGroupRule{GroupID: open})
	l.regroup(b.ID, append(b.Groups, open)...)
	unbound := l.port(&labHost{}, red, func(p *networks.Port) { p.FixedIPs = []networks.FixedIP{{Address: virtual}} })
	f := l.floatingIP(external, unbound)
	l.apply()
	w.reaches(l, f.Address)
}

// TestPhysicalNetwork connects instances on two hosts and a machine by a physical network, with a
// router on each host. The only way to the gateway host is the physical network.
func TestPhysicalNetwork(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	w, external := l.newWorld(), l.external()
	flat := l.network(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: inner, MTU: 1500}, "10.0.1.0/24")
	router := l.router(external, flat)
	l.gatewayHost(router, l.hosts[1])
	a, b := l.port(l.hosts[0], flat, nil), l.port(l.hosts[1], flat, nil)
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	machine := l.newSpace("machine")
	eth0 := l.plug(machine, "inner", "eth0")
	address := netip.MustParseAddr("10.0.1.200")
	require.NoError(t, machine.AddrAdd(eth0, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(address, 24))}))
	for range 3 {
		one.reaches(l, two.address)
		two.reaches(l, one.address)
		one.reaches(l, address)
		two.reaches(l, w.beyond)
		one.reaches(l, w.beyond)
		for _, g := range []*guest{one, two} {
			require.True(t, g.ping(netip.MustParseAddr("10.0.1.1"), 5*time.Second), "its own router answers")
		}
	}
	learned, err := l.wire.NeighList(0, unix.AF_BRIDGE)
	require.NoError(t, err)
	for _, p := range networks.RouterInterfaces(l.read(), router) {
		for _, e := range learned {
			require.NotEqual(t, p.MAC, e.HardwareAddr.String(), "the switch would see it at several ports")
		}
	}
}

// TestExternalIPv6 routes IPv6 between instances and the world by the gateway host, without
// translation.
func TestExternalIPv6(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	w := l.newWorld()
	external := l.network(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: physical, External: true,
		MTU: 1500},
		wireNet.String(), "2001:db8::/64")
	n := l.network(networks.Network{}, "10.0.0.0/24", "2001:db8:1::/64")
	router := l.router(external, n)
	l.gatewayHost(router, l.hosts[1])
	open := l.group(false)
	l.rule(networks.SecurityGroupRule{GroupID: open, IPVersion: 6})
	l.rule(networks.SecurityGroupRule{GroupID: open, IPVersion: 6, Egress: true})
	a, b := l.port(l.hosts[0], n, inGroup(open)), l.port(l.hosts[1], n, inGroup(open))
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	eth0, err := w.LinkByName("eth0")
	require.NoError(t, err)
	address := netip.MustParseAddr("2001:db8::1")
	require.NoError(t, w.AddrAdd(eth0, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(address, 64)),
		Flags: unix.IFA_F_NODAD}))
	gateway := networks.GatewayPort(l.read(), router).FixedIPs[1].Address
	require.NoError(t, w.RouteAdd(&netlink.Route{LinkIndex: eth0.Attrs().Index, Gw: gateway.AsSlice(),
		Dst: ipNet(netip.MustParsePrefix("2001:db8:1::/64"))}))
	for _, g := range []*guest{one, two} {
		g.reaches(l, address)
		w.reaches(l, g.port.FixedIPs[1].Address)
	}

	forged := netip.MustParseAddr("2001:db8:1::999")
	(&guest{lab: l, space: w.space}).addAddress(host(forged))
	w.misses(l, b.FixedIPs[1].Address) // the kernel chooses the source that is closest to the target
	require.False(t, two.received(func(f []byte) bool { return bytes.Contains(f, forged.AsSlice()) }),
		"a packet from outside has a source in the router's own subnet")
}

// TestPathMTU sends datagrams from the world that are too large for the instance's network. The
// router tells the sender, who accepts packets from addresses of the external network only.
func TestPathMTU(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	w, external := l.newWorld(), l.external()
	require.NoError(t, w.sysctls(map[string]int{"ipv4/conf/all/rp_filter": 1}))
	n := l.network(networks.Network{}, "10.0.0.0/24")
	l.gatewayHost(l.router(external, n), l.hosts[1])
	open := l.group(false)
	l.rule(networks.SecurityGroupRule{GroupID: open})
	a, b := l.port(l.hosts[0], n, inGroup(open)), l.port(l.hosts[1], n, inGroup(open))
	floating := []*networks.FloatingIP{l.floatingIP(external, a), l.floatingIP(external, b)}
	l.apply()
	for i, p := range []*networks.Port{a, b} {
		l.hosts[i].boot(p)
		w.reaches(l, floating[i].Address)
		var c net.Conn
		require.NoError(t, w.inside(func() (err error) {
			c, err = net.Dial("udp", netip.AddrPortFrom(floating[i].Address, 9).String())
			return err
		}))
		raw, err := c.(*net.UDPConn).SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) {
			require.NoError(t, unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO))
		}))
		eventually(t, func() bool {
			_, err := c.Write(make([]byte, 1460))
			return errors.Is(err, unix.EMSGSIZE)
		}, "the sender learns the MTU")
		require.NoError(t, c.Close())
	}
}

// TestRoutedFloatingIPs uses instances with floating IPs behind a router without SNAT, which has an
// extra route over the external network.
func TestRoutedFloatingIPs(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	external, n := l.external(), l.network(networks.Network{}, "10.0.0.0/24")
	id := l.router(external, n)
	l.gatewayHost(id, l.hosts[0])
	open := func(p *networks.Port) { p.NoSecurity = true }
	neighbour, behind := l.port(l.hosts[0], external, open), netip.MustParseAddr("198.51.100.7")
	r := *networks.GetRouter(l.read(), id)
	r.NoSNAT, r.Routes = true, []networks.Route{{Destination: host(behind), NextHop: neighbour.FixedIPs[0].Address}}
	propose(l, networks.RouterUpdate, &networks.RouterUpdateRequest{RouterSpec: networks.RouterSpec{Router: r}})
	l.apply()
	outside := l.hosts[0].boot(neighbour)
	outside.addAddress(host(behind))
	for _, h := range l.hosts {
		p := l.port(h, n, open)
		l.floatingIP(external, p)
		l.apply()
		g := h.boot(p)
		g.reaches(l, behind)
		outside.route(g.address, networks.GatewayPort(l.read(), id).FixedIPs[0].Address)
		outside.reaches(l, g.address)
	}
}
