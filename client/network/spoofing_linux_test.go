package network

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// frame builds Ethernet frames that the kernel of a guest would not send.
type frame struct {
	to, from string // MAC addresses
	kind     uint16
	payload  []byte
}

func (f *frame) bytes() []byte {
	b := append(append([]byte{}, macBytes(f.to)...), macBytes(f.from)...)
	return append(binary.BigEndian.AppendUint16(b, f.kind), f.payload...)
}

// arp returns a reply that claims the address for a MAC address.
func arp(mac string, claimed, to netip.Addr) []byte {
	b := []byte{0, 1, 8, 0, 6, 4, 0, 2}
	b = append(append(b, macBytes(mac)...), claimed.AsSlice()...)
	return append(append(b, macBytes("ff:ff:ff:ff:ff:ff")...), to.AsSlice()...)
}

// datagram returns a UDP packet.
func datagram(from, to netip.Addr, fromPort, toPort uint16, data []byte) []byte {
	udp := binary.BigEndian.AppendUint16(nil, fromPort)
	udp = binary.BigEndian.AppendUint16(udp, toPort)
	udp = binary.BigEndian.AppendUint16(udp, uint16(8+len(data)))
	udp = append(append(udp, 0, 0), data...)
	if from.Is6() {
		return ipv6(from, to, protoUDP, udp)
	}
	b := []byte{0x45, 0, 0, 0, 0, 0, 0, 0, 64, protoUDP, 0, 0}
	b = append(append(b, from.AsSlice()...), to.AsSlice()...)
	binary.BigEndian.PutUint16(b[2:], uint16(20+len(udp)))
	binary.BigEndian.PutUint16(b[10:], checksum(b))
	return append(b, udp...)
}

func ipv6(from, to netip.Addr, protocol byte, data []byte) []byte {
	b := binary.BigEndian.AppendUint16([]byte{0x60, 0, 0, 0}, uint16(len(data)))
	b = append(append(append(b, protocol, 255), from.AsSlice()...), to.AsSlice()...)
	return append(b, data...)
}

// TestSpoofing sends frames that a port may not send. An honest frame after each shows that the way
// was open, and a port without security that the frames themselves are good.
func TestSpoofing(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	n := l.network(networks.Network{}, "10.0.0.0/24", "fd00::/64")
	open := func(p *networks.Port) { p.NoSecurity = true }
	a, b, c := l.port(l.hosts[0], n, nil), l.port(l.hosts[1], n, open), l.port(l.hosts[0], n, open)
	l.apply()
	one, two, free := l.hosts[0].boot(a), l.hosts[1].boot(b), l.hosts[0].boot(c)
	one.reaches(l, two.address)

	own6, foreign6 := a.FixedIPs[1].Address, netip.MustParseAddr("fd00::99")
	foreign, other := netip.MustParseAddr("10.0.0.99"), "fa:16:3e:00:00:99"
	all6 := netip.MustParseAddr("ff02::1")
	icmp := func(kind byte, target netip.Addr, data []byte) []byte {
		b := append([]byte{kind, 0, 0, 0, 0, 0, 0, 0}, target.AsSlice()...)
		return append(b, data...)
	}
	for name, build := range map[string]func(data []byte) frame{
		"MAC address": func(d []byte) frame {
			return frame{b.MAC, other, etherIPv4, datagram(one.address, two.address, 9, 9, d)}
		},
		"IPv4 address": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherIPv4, datagram(foreign, two.address, 9, 9, d)}
		},
		"IPv6 address": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherIPv6, datagram(foreign6, b.FixedIPs[1].Address, 9, 9, d)}
		},
		"ARP": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherARP, append(arp(a.MAC, foreign, two.address), d...)}
		},
		"DHCP answer": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherIPv4, datagram(one.address, two.address, 67, 68, d)}
		},
		"DHCPv6 answer": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherIPv6, datagram(linkLocal(a.MAC), linkLocal(b.MAC), 547, 546, d)}
		},
		"router advertisement": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherIPv6,
				ipv6(linkLocal(a.MAC), all6, protoICMPv6, icmp(routerAdvertisement, all6, d))}
		},
		"neighbour advertisement": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherIPv6, ipv6(own6, all6, protoICMPv6, icmp(neighbourAdvert, foreign6, d))}
		},
		"unspecified address": func(d []byte) frame {
			return frame{b.MAC, a.MAC, etherIPv6, ipv6(netip.IPv6Unspecified(), all6, protoICMPv6, icmp(128, all6, d))}
		},
		"VLAN tag": func(d []byte) frame {
			return frame{b.MAC, a.MAC, 0x8100,
				append([]byte{0, 5, 8, 0}, datagram(one.address, two.address, 9, 9, d)...)}
		},
		"unknown protocol": func(d []byte) frame { return frame{b.MAC, a.MAC, 0x88cc, d} },
	} {
		token := []byte(uuid.NewV4().String())
		f := build(token)
		one.send(f.bytes())
		honest := []byte(uuid.NewV4().String())
		one.send((&frame{b.MAC, a.MAC, etherIPv4, datagram(one.address, two.address, 9, 9, honest)}).bytes())
		arrived := func(token []byte) bool {
			return two.received(func(f []byte) bool { return bytes.Contains(f, token) })
		}
		eventually(t, func() bool { return arrived(honest) }, "an honest frame")
		require.False(t, arrived(token), "spoofed %s", name)
		free.send(f.bytes())
		eventually(t, func() bool { return arrived(token) }, "the same frame from a free port: %s", name)
	}
	require.True(t, one.ping(two.address, 5*time.Second))
}

// TestOverlappingNetworks checks that networks with equal addresses are isolated, on one host and
// across hosts.
func TestOverlappingNetworks(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	var pairs [2][2]*guest
	var ports [2][2]*networks.Port
	for i := range pairs {
		n := l.network(networks.Network{}, "10.0.0.0/24")
		for j, h := range l.hosts {
			ports[i][j] = l.port(h, n, func(p *networks.Port) {
				p.FixedIPs = []networks.FixedIP{{Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(20 + j)})}}
			})
		}
	}
	l.apply()
	for i := range pairs {
		for j, h := range l.hosts {
			pairs[i][j] = h.boot(ports[i][j])
		}
	}
	for i := range pairs {
		pairs[i][0].serve(80)
		token := []byte(uuid.NewV4().String())
		_, err := pairs[i][1].connect(l, pairs[i][0].address, 80).Write(token)
		require.NoError(t, err)
		eventually(t, func() bool {
			return pairs[i][0].received(func(f []byte) bool { return bytes.Contains(f, token) })
		}, "packet in network %d", i)
		require.False(t, pairs[1-i][0].received(func(f []byte) bool { return bytes.Contains(f, token) }))
	}
}

// TestForgedTunnelPackets lets an instance send VXLAN packets for another network to a host, through
// its router. They must not arrive. The same packets from a host of that network do.
func TestForgedTunnelPackets(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	own, foreign := l.network(networks.Network{}, "10.0.0.0/24"), l.network(networks.Network{}, "10.0.1.0/24")
	l.gatewayHost(l.router(l.external(), own), l.hosts[0])
	a, b := l.port(l.hosts[0], own, nil), l.port(l.hosts[1], foreign, func(p *networks.Port) { p.NoSecurity = true })
	l.port(l.hosts[0], foreign, nil)
	l.apply()
	attacker, victim, target := l.hosts[0].boot(a), l.hosts[1].boot(b), l.hosts[1].tunnel
	identifier := uint32(networks.GetNetwork(l.read(), foreign).SegmentationID)
	arrives := func(from *space, reserved byte, text string) bool {
		header := binary.BigEndian.AppendUint32([]byte{8, 0, 0, reserved}, identifier<<8)
		inner := frame{b.MAC, a.MAC, etherIPv4, datagram(attacker.address, victim.address, 1, 1, []byte(text))}
		require.NoError(t, from.inside(func() error {
			c, err := net.Dial("udp", netip.AddrPortFrom(target, vxlanPort).String())
			if err != nil {
				return err
			}
			_, err = c.Write(append(header, inner.bytes()...))
			return errors.Join(err, c.Close())
		}))
		from.reaches(l, target) // by now the host has the packet
		return victim.received(func(f []byte) bool { return bytes.Contains(f, []byte(text)) })
	}
	for i := range 4 {
		require.False(t, arrives(attacker.space, byte(i%2), "forged"))
		eventually(t, func() bool { return arrives(l.hosts[0].space, 0, fmt.Sprint("genuine", i)) }, "from a peer")
	}
}

// TestForgedSource lets an instance without port security send a packet with a foreign source to the
// external network, as the reply of a connection that it has made up. The router must drop it.
func TestForgedSource(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		noSNAT bool
		port   uint16
		leaves bool
	}{"SNAT": {false, 53, false}, "no SNAT": {true, 53, true}, "no SNAT, VXLAN": {true, vxlanPort, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, 1)
			h, external, n := l.hosts[0], l.external(), l.network(networks.Network{}, "10.0.0.0/24")
			id := l.router(external, n)
			l.gatewayHost(id, h)
			open := func(p *networks.Port) { p.NoSecurity = true }
			a, b, forged := l.port(h, n, open), l.port(h, external, open), wireAddress(200)
			r := *networks.GetRouter(l.read(), id)
			r.NoSNAT, r.Routes = c.noSNAT, []networks.Route{{Destination: host(forged), NextHop: a.FixedIPs[0].Address}}
			propose(l, networks.RouterUpdate, &networks.RouterUpdateRequest{RouterSpec: networks.RouterSpec{Router: r}})
			l.apply()
			attacker, outside := h.boot(a), h.boot(b)
			router := networks.RouterInterfaces(l.read(), id)[0].MAC
			arrives := func(at *guest, from, to netip.Addr, text string) bool {
				data := datagram(from, to, c.port, c.port, []byte(text))
				attacker.send((&frame{router, a.MAC, etherIPv4, data}).bytes())
				return at.received(func(f []byte) bool { return bytes.Contains(f, []byte(text)) })
			}
			eventually(t, func() bool { return arrives(attacker, outside.address, forged, "request") }, "the request")
			leaves := func() bool { return arrives(outside, forged, outside.address, "forged reply") }
			if c.leaves {
				eventually(t, leaves, "the packet is good")
			}
			for range 3 {
				outside.reaches(l, networks.GatewayPort(l.read(), id).FixedIPs[0].Address)
				require.Equal(t, c.leaves, leaves())
			}
		})
	}
}

// TestHostIsUnreachable sends IP packets to all MAC addresses that could lead to the host.
func TestHostIsUnreachable(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(h, n, nil), l.port(h, n, func(p *networks.Port) { p.NoSecurity = true })
	l.apply()
	secured, open := h.boot(a), h.boot(b)
	secured.reaches(l, open.address)
	var socket net.PacketConn
	require.NoError(t, h.space.inside(func() (err error) {
		socket, err = net.ListenPacket("udp4", ":999")
		return err
	}))
	defer socket.Close()
	targets := []string{"ff:ff:ff:ff:ff:ff"}
	for i := range 16 {
		targets = append(targets, fmt.Sprintf("01:80:c2:00:00:%02x", i))
	}
	devices, err := h.space.links()
	require.NoError(t, err)
	for _, device := range devices {
		targets = append(targets, device.Attrs().HardwareAddr.String())
	}
	sendAll := func() {
		for _, g := range []*guest{secured, open} {
			for _, mac := range targets {
				data := datagram(g.address, h.tunnel, 1, 999, []byte(mac))
				g.send((&frame{mac, g.port.MAC, etherIPv4, data}).bytes())
			}
		}
	}
	sendAll()
	require.NoError(t, h.space.LinkDel(devices[deviceName(bridgePrefix, n)]))
	sendAll()
	data := make([]byte, 100)
	require.NoError(t, socket.SetDeadline(time.Now().Add(300*time.Millisecond)))
	length, _, err := socket.ReadFrom(data)
	require.Error(t, err, "the host received a packet for %s", data[:length])
}

// TestArrivals sends packets from the external network to a router with SNAT.
func TestArrivals(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h, external, n := l.hosts[0], l.external(), l.network(networks.Network{}, "10.0.0.0/24", "fd00::/64")
	router := l.router(external, n)
	l.gatewayHost(router, h)
	open := func(p *networks.Port) { p.NoSecurity = true }
	a, b := l.port(h, n, open), l.port(h, external, open)
	floating := l.floatingIP(external, a).Address
	l.apply()
	inside, outside := h.boot(a), h.boot(b)
	for p := range networks.NetworkPorts(l.read(), external) {
		if !p.ServesDevice() {
			continue
		}
		from := outside.address
		arrives := func(to netip.Addr, port uint16) bool {
			text := fmt.Append(nil, p.MAC, to, port)
			f := frame{p.MAC, b.MAC, etherIPv4, datagram(from, to, 67, port, text)}
			if to.Is6() {
				f.kind = etherIPv6
			}
			outside.send(f.bytes())
			outside.reaches(l, floating) // by now the packet has arrived
			return inside.received(func(f []byte) bool { return bytes.Contains(f, text) })
		}
		eventually(t, func() bool { return arrives(floating, 1) }, "to the floating IP")
		require.False(t, arrives(inside.address, 2), "to the private address")
		require.False(t, arrives(floating, 68), "a DHCP answer")
		from = netip.MustParseAddr("10.0.0.200")
		require.False(t, arrives(floating, 3), "from a private address")
		from = netip.MustParseAddr("fd00::200")
		require.False(t, arrives(a.FixedIPs[1].Address, 4), "from an IPv6 address of the subnet")
	}
}
