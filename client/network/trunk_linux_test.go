package network

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestTrunk sends raw tagged frames, which needs no VLAN devices in the guest.
func TestTrunk(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	here, there := l.hosts[0], l.hosts[1]
	red, blue := l.network(networks.Network{}, "10.0.1.0/24"), l.network(networks.Network{}, "10.0.2.0/24")
	open := func(p *networks.Port) { p.NoSecurity = true }
	free := func(p *networks.Port) { p.DeviceID, p.DeviceOwner, p.Binding = "", "", networks.Binding{} }
	parent := l.port(here, red, func(p *networks.Port) { free(p); open(p) })
	sub := l.port(here, blue, free)
	a, b := l.port(here, red, open), l.port(there, blue, open)
	l.rule(networks.SecurityGroupRule{GroupID: sub.Groups[0], IPVersion: 4, Protocol: "udp", PortMin: new(7),
		PortMax: new(7)})
	id, instance := structs.TrunkID(uuid.NewV4().String()), structs.InstanceID(uuid.NewV4().String())
	propose(l, networks.TrunkPut, &networks.TrunkPutRequest{Trunks: []networks.Trunk{{ID: id, PortID: parent.ID,
		Subports: []networks.Subport{{PortID: sub.ID, VLAN: 100}}}}})
	l.changePort(parent.ID, func(p *networks.Port) { p.DeviceID, p.Binding.HostID = string(instance), here.id })
	l.apply()
	g, neighbour, peer := here.boot(parent), here.boot(a), there.boot(b)
	own := sub.FixedIPs[0].Address
	// Frames arrive in order: a frame that passed by mistake would be seen before the expected one.
	check := func(g *guest, round string) {
		t.Helper()
		eventually(t, func() bool { // a new device needs a moment
			g.send(withVLAN(100, udpFrameTo(b, sub.MAC, own, 9, "ready "+round)))
			peer.send(udpFrameTo(sub, b.MAC, peer.address, 7, "ready "+round))
			return peer.received(containing("ready "+round)) && g.received(containing("ready "+round))
		}, "the subport passes no frames")
		g.send(withVLAN(100, udpFrameTo(b, sub.MAC, peer.address.Next(), 9, "spoofed")))
		g.send(withVLAN(101, udpFrameTo(b, sub.MAC, own, 9, "other tag")))
		out := udpFrameTo(b, sub.MAC, own, 9, "out "+round)
		g.send(withVLAN(5<<13|100, out))
		peer.awaits(out)
		peer.send(udpFrameTo(sub, b.MAC, peer.address, 8, "closed port"))
		in := udpFrameTo(sub, b.MAC, peer.address, 7, "in "+round)
		peer.send(in)
		g.awaits(withVLAN(100, in))
		require.False(t, peer.received(containing("spoofed")) || peer.received(containing("other tag")))
		require.False(t, g.received(containing("closed port")), "the subport has its own security groups")
	}
	check(g, "first")
	neighbour.reaches(l, g.address)
	neighbour.send(withVLAN(100, textFrame(parent.MAC, a.MAC, "injected")))
	neighbour.reaches(l, g.address)
	require.False(t, g.received(containing("injected")), "the parent's network cannot send into a subport")
	l.restartAll()
	check(g, "restarted")
	policy := l.qosPolicy(tenMbit(false))
	for _, id := range []structs.QoSPolicyID{policy, ""} {
		l.changePort(parent.ID, func(p *networks.Port) { p.QoSPolicyID = id })
		l.apply()
		check(g, "policy "+string(id))
	}

	propose(l, networks.BindingCreate, &networks.BindingCreateRequest{PortID: parent.ID, HostID: there.id})
	l.apply()
	moved := there.boot(parent)
	propose(l, networks.BindingActivate, &networks.BindingActivateRequest{PortID: parent.ID, HostID: there.id})
	propose(l, networks.BindingDelete, &networks.BindingDeleteRequest{PortID: parent.ID, HostID: here.id})
	l.apply()
	check(moved, "moved")

	v := *networks.GetTrunk(l.read(), id)
	v.Subports = nil
	propose(l, networks.TrunkPut, &networks.TrunkPutRequest{Trunks: []networks.Trunk{v}})
	l.apply()
	for _, h := range l.hosts {
		require.NotRegexp(t, "qdisc|"+string(sub.ID[:11]), strings.Join(h.kernel(), " "))
	}
}

// The filter of a subport would come before the one with which libvirt limits what a guest sends.
func TestSubportDoesNotPassTheLimitOfAFlavor(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h, n := l.hosts[0], l.network(networks.Network{}, "10.0.1.0/24")
	free := func(p *networks.Port) { p.DeviceID, p.DeviceOwner, p.Binding = "", "", networks.Binding{} }
	parent, sub := l.port(h, n, free), l.port(h, n, free)
	v := networks.Trunk{ID: structs.TrunkID(uuid.NewV4().String()), PortID: parent.ID}
	propose(l, networks.TrunkPut, &networks.TrunkPutRequest{Trunks: []networks.Trunk{v}})
	l.changePort(parent.ID, func(p *networks.Port) { p.DeviceID, p.Binding.HostID = uuid.NewV4().String(), h.id })
	l.apply()
	tap, err := h.space.LinkByName(networks.DeviceName(parent.ID))
	require.NoError(t, err)
	require.NoError(t, h.space.QdiscAdd(&netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: tap.Attrs().Index,
		Parent: netlink.HANDLE_INGRESS}}))
	v = *networks.GetTrunk(l.read(), v.ID)
	v.Subports = []networks.Subport{{PortID: sub.ID, VLAN: 100}}
	propose(l, networks.TrunkPut, &networks.TrunkPutRequest{Trunks: []networks.Trunk{v}})
	require.ErrorContains(t, h.agent.Apply(networks.ViewOf(l.read(), h.id)), "the flavor limits")
	filters, err := h.space.FilterList(tap, netlink.HANDLE_MIN_INGRESS)
	require.NoError(t, err)
	require.Empty(t, filters)

	require.NoError(t, h.space.QdiscDel(&netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: tap.Attrs().Index,
		Parent: netlink.HANDLE_INGRESS}}))
	require.NoError(t, h.agent.Check())
	require.NoError(t, h.agent.SetTapMode([]PortBinding{{PortID: parent.ID}}, TapMode{LimitedEgress: true}))
	require.ErrorContains(t, h.agent.Check(), "the flavor limits", "before the guest starts")
	require.NoError(t, h.space.QdiscAdd(&netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: tap.Attrs().Index,
		Parent: netlink.HANDLE_INGRESS}}))
}

// udpFrameTo returns a frame with a UDP packet for a port.
func udpFrameTo(to *networks.Port, mac string, from netip.Addr, port byte, text string) []byte {
	udp := append([]byte{0x10, 0, 0, port, 0, byte(8 + len(text)), 0, 0}, text...)
	ip := slices.Concat([]byte{0x45, 0, 0, byte(20 + len(udp)), 0, 0, 0, 0, 64, protoUDP, 0, 0}, from.AsSlice(),
		to.FixedIPs[0].Address.AsSlice())
	binary.BigEndian.PutUint16(ip[10:], checksum(ip))
	return slices.Concat(macBytes(to.MAC), macBytes(mac), []byte{0x08, 0x00}, ip, udp)
}
