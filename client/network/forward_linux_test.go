package network

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// forward leads ports of a floating IP to a port.
func (l *lab) forward(f structs.FloatingIPID, p *networks.Port, protocol string,
	ports [4]uint16) structs.PortForwardingID {
	v := networks.PortForwarding{ID: structs.PortForwardingID(uuid.NewV4().String()), FloatingIPID: f, PortID: p.ID,
		Forward: networks.Forward{Protocol: protocol, FixedIP: p.FixedIPs[0].Address,
			External: networks.PortRange{First: ports[0], Last: ports[1]},
			Internal: networks.PortRange{First: ports[2], Last: ports[3]}}}
	propose(l, networks.PortForwardingPut, &networks.PortForwardingPutRequest{Now: 1,
		Forwardings: []networks.PortForwarding{v}})
	return v.ID
}

// restartAll replaces the agents, which compare their last view with the kernel.
func (l *lab) restartAll() {
	for _, h := range l.hosts {
		h.restart(func(*Config) {})
		require.NoError(l.t, h.agent.Restore())
	}
}

// bindUDP opens a socket in a namespace. Port 0 is any.
func (s *space) bindUDP(l *lab, port int) (c *net.UDPConn) {
	require.NoError(l.t, s.inside(func() (err error) {
		c, err = net.ListenUDP("udp4", &net.UDPAddr{Port: port})
		return err
	}))
	l.t.Cleanup(func() { _ = c.Close() })
	return c
}

// exchange sends a datagram until it arrives, and returns its source.
func exchange(l *lab, from, at *net.UDPConn, to netip.AddrPort) (source netip.AddrPort) {
	eventually(l.t, func() bool {
		_, err := from.WriteToUDPAddrPort([]byte("hello"), to)
		require.NoError(l.t, errors.Join(err, at.SetReadDeadline(time.Now().Add(time.Second))))
		_, source, err = at.ReadFromUDPAddrPort(make([]byte, 16))
		return err == nil
	}, "no datagram to %s", to)
	return source
}

func TestPortForwarding(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	w, external := l.newWorld(), l.external()
	n := l.network(networks.Network{}, "10.0.0.0/24")
	router := l.router(external, n)
	l.gatewayHost(router, l.hosts[0])
	open := func(p *networks.Port) { p.NoSecurity = true }
	a, b := l.port(l.hosts[0], n, open), l.port(l.hosts[1], n, open)
	id := structs.FloatingIPID(uuid.NewV4().String())
	propose(l, networks.FloatingIPCreate, &networks.FloatingIPCreateRequest{Now: 1,
		FloatingIPs: []networks.FloatingIPSpec{{FloatingIP: networks.FloatingIP{ID: id, NetworkID: external}}}})
	address := networks.GetFloatingIP(l.read(), id).Address
	l.apply()
	ssh := l.forward(id, b, "tcp", [4]uint16{2222, 2222, 22, 22})
	l.forward(id, b, "tcp", [4]uint16{8000, 8009, 9000, 9009})
	l.forward(id, a, "tcp", [4]uint16{100, 199, 100, 199})
	l.forward(id, a, "tcp", [4]uint16{300, 399, 80, 80})
	l.forward(id, b, "udp", [4]uint16{1000, 1000, 1194, 1194})
	l.apply()
	one, two := l.hosts[0].boot(a), l.hosts[1].boot(b)
	for outer, inner := range map[int]<-chan netip.Addr{2222: two.listen(l, 22), 8007: two.listen(l, 9007),
		150: one.listen(l, 150), 350: one.listen(l, 80)} {
		require.True(t, echoes(w.connect(l, address, outer), 20*time.Second), outer)
		require.Equal(t, w.address, <-inner, "the guest sees the client")
	}
	client, server, vpn := w.bindUDP(l, 0), two.bindUDP(l, 1194), netip.AddrPortFrom(address, 1000)
	require.Equal(t, vpn, exchange(l, server, client, exchange(l, client, server, vpn)))
	require.Nil(t, w.dial(l, address, 22, 300*time.Millisecond), "other ports lead nowhere")
	w.reaches(l, address)
	one.connect(l, address, 2222)
	two.connect(l, address, 150)

	kept, cut := w.connect(l, address, 8007), w.connect(l, address, 2222)
	l.restartAll()
	require.True(t, echoes(cut, 20*time.Second), "a restart keeps connections")
	propose(l, networks.PortForwardingDelete, &networks.DeleteRequest[structs.PortForwardingID]{ID: ssh})
	l.apply()
	require.False(t, echoes(cut, 300*time.Millisecond))
	require.True(t, echoes(kept, 20*time.Second))

	for _, mode := range []networks.EgressMode{networks.EgressFloating, networks.EgressNone} {
		v := *networks.GetRouter(l.read(), router)
		v.Egress = []networks.Egress{{Mode: mode}}
		propose(l, networks.RouterUpdate, &networks.RouterUpdateRequest{RouterSpec: networks.RouterSpec{Router: v}})
		l.apply()
		two.misses(l, w.address)
		if mode == networks.EgressFloating {
			require.True(t, echoes(kept, 20*time.Second))
			w.connect(l, address, 150)
		}
	}
	require.False(t, echoes(kept, 300*time.Millisecond))
	require.Nil(t, w.dial(l, address, 150, 300*time.Millisecond))
}
