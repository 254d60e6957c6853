package network

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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
	require.NoError(t, makeOutside(h.space, &h.cfg, false))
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

// useNAT gives the host NATBridge, and returns an external network on it.
func (h *labHost) useNAT(closed ...Ports) structs.NetworkID {
	const public = "public"
	l := h.lab
	h.restart(func(cfg *Config) {
		cfg.NAT = netip.MustParsePrefix("172.24.4.1/24")
		cfg.BridgeMappings[public] = NATBridge
		cfg.ClusterPorts = closed
	})
	facts := h.agent.Facts()
	facts.HostID, facts.Host = h.id, "h1"
	propose(l, networks.AgentRegister, &networks.AgentRegisterRequest{Agent: facts})
	l.t.Cleanup(func() { // the rules of NATBridge outlast the agent, and the lab expects none
		h.restart(func(cfg *Config) { cfg.NAT = netip.Prefix{} })
		require.NoError(l.t, deleteTables(h.space.ns, NATBridge))
	})
	return l.network(networks.Network{Type: networks.TypeFlat, PhysicalNetwork: public, External: true, MTU: 1500},
		"172.24.4.0/24")
}

// A packet that leaves through NATBridge has the address of a peer, so the other host would accept it
// into a network of another project.
func TestNoTunnelPacketsThroughNAT(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	first, second := l.hosts[0], l.hosts[1]
	own, foreign := l.network(networks.Network{}, "10.0.0.0/24"), l.network(networks.Network{}, "10.0.1.0/24")
	l.gatewayHost(l.router(first.useNAT(), own), first)
	a, b := l.port(first, own, nil), l.port(second, foreign, func(p *networks.Port) { p.NoSecurity = true })
	l.port(first, foreign, nil)
	l.apply()
	sender, receiver := first.boot(a), second.boot(b)
	identifier := uint32(networks.GetNetwork(l.read(), foreign).SegmentationID)
	arrives := func(from *space, text string) bool {
		header := binary.BigEndian.AppendUint32([]byte{8, 0, 0, 0}, identifier<<8)
		inner := frame{b.MAC, a.MAC, etherIPv4, datagram(sender.address, receiver.address, 1, 1, []byte(text))}
		require.NoError(t, from.inside(func() error {
			c, err := net.Dial("udp", netip.AddrPortFrom(second.tunnel, vxlanPort).String())
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.Write(append(header, inner.bytes()...))
			return err
		}))
		from.reaches(l, second.tunnel) // by now the host has the packet
		return receiver.received(func(f []byte) bool { return bytes.Contains(f, []byte(text)) })
	}
	for i := range 3 {
		require.False(t, arrives(sender.space, "from a guest"))
		eventually(t, func() bool { return arrives(first.space, fmt.Sprint("genuine", i)) }, "from a peer")
	}
}

func TestClusterPortsAreClosedBehindNAT(t *testing.T) {
	t.Parallel()
	const api, rpc, volume = 4746, 4747, 20001
	l := newLab(t, 2)
	first, second := l.hosts[0], l.hosts[1]
	outside := l.newWorld()
	n := l.network(networks.Network{}, "10.0.0.0/24")
	l.gatewayHost(l.router(first.useNAT(Ports{true, rpc, rpc}, Ports{true, 20000, 24999}), n), first)
	port := l.port(first, n, nil)
	l.apply()
	g := first.boot(port)
	require.NoError(t, first.space.RouteAdd(&netlink.Route{Gw: outside.address.AsSlice()}))
	for _, h := range l.hosts {
		for _, number := range []int{api, rpc, volume} {
			h.space.listen(l, number)
		}
	}
	for _, to := range []netip.Addr{first.cfg.NAT.Addr(), first.tunnel, second.tunnel} {
		g.connect(l, to, api)
		for _, number := range []int{rpc, volume} {
			first.space.connect(l, to, number)
			require.Nil(t, g.dial(l, to, number, 300*time.Millisecond), "%s port %d", to, number)
		}
	}

	outside.listen(l, volume)
	g.connect(l, outside.beyond, volume) // a machine far away is reachable within the range

	outside.listen(l, nfsPort)
	g.connect(l, outside.address, nfsPort)
	asRoot := net.Dialer{LocalAddr: &net.TCPAddr{Port: 700}, Timeout: 300 * time.Millisecond}
	require.ErrorContains(t, g.inside(func() error {
		_, err := asRoot.Dial("tcp", netip.AddrPortFrom(outside.address, nfsPort).String())
		return err
	}), "timeout")
}

// The ranges are closed at servers and peers with public addresses in other subnets, while they are
// machines of the cluster.
func TestRangesAreClosedAtDistantMachines(t *testing.T) {
	t.Parallel()
	const volume = 20001
	l := newLab(t, 1)
	h, outside := l.hosts[0], l.newWorld()
	var servers []string
	h.cfg.Machines = func() []string { return servers }
	n := l.network(networks.Network{}, "10.0.0.0/24")
	l.gatewayHost(l.router(h.useNAT(Ports{true, 20000, 24999}), n), h)
	port := l.port(h, n, nil)
	l.apply()
	g := h.boot(port)
	require.NoError(t, h.space.RouteAdd(&netlink.Route{Gw: outside.address.AsSlice()}))
	outside.listen(l, volume)
	outside.listen(l, 80)
	requireClosed := func(why string) {
		g.connect(l, outside.beyond, 80)
		h.space.connect(l, outside.beyond, volume)
		require.Nil(t, g.dial(l, outside.beyond, volume, 300*time.Millisecond), why)
	}
	g.connect(l, outside.beyond, volume)

	servers = []string{"[2001:db8::1]:4747", netip.AddrPortFrom(outside.beyond, 4747).String()}
	require.NoError(t, h.agent.Check())
	requireClosed("a server")
	servers = append(servers, "localhost:4747")
	require.NoError(t, h.agent.Check())
	require.Contains(t, h.agent.plane.machines, netip.MustParseAddr("127.0.0.1"), "a server with a name")
	before := generation(h.space.ns)
	require.NoError(t, h.agent.Check())
	require.Equal(t, before+1, generation(h.space.ns), "a comparison loads only the fences again")
	require.NoError(t, deleteTables(h.space.ns, NATBridge))
	require.NoError(t, h.agent.Check())
	requireClosed("after another program has deleted the table")
	h.restart(func(*Config) {})
	requireClosed("before the first view")
	servers = nil
	l.apply()
	g.connect(l, outside.beyond, volume)

	view := networks.ViewOf(l.read(), h.id)
	view.Network(n).Peers = []netip.Addr{outside.beyond}
	require.NoError(t, h.agent.Apply(view))
	requireClosed("a peer")
	l.apply()
	g.connect(l, outside.beyond, volume)
}
