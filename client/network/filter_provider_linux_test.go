package network

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestProviderRules(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	l := newLab(t, 2)
	n := l.network(networks.Network{}, "10.0.0.0/24", "fd00:1::/64")
	a, b := l.port(l.hosts[0], n, nil), l.port(l.hosts[1], n, nil)
	c := l.port(l.hosts[0], n, func(p *networks.Port) { p.NoSecurity = true })
	l.rule(networks.SecurityGroupRule{GroupID: b.Groups[0], IPVersion: 4})
	l.rule(networks.SecurityGroupRule{GroupID: b.Groups[0], IPVersion: 6})
	l.apply()
	secured, server, open := l.hosts[0].boot(a), l.hosts[1].boot(b), l.hosts[0].boot(c)
	server.serve(25)
	server.serve(26)
	var mails []net.Conn
	for _, g := range []*guest{secured, open} {
		for _, ip := range b.FixedIPs {
			mails = append(mails, g.connect(l, ip.Address, 25))
		}
	}
	before := l.hosts[0].kernel()

	propose(l, networks.ProviderRulePut, &networks.ProviderRule{Name: "smtp",
		Drop: networks.Drop{Egress: true, Protocol: "tcp", Ports: networks.PortRange{First: 25, Last: 25}}})
	l.apply()
	for _, mail := range mails {
		require.False(t, echoes(mail, 100*time.Millisecond), "%s to %s", mail.LocalAddr(), mail.RemoteAddr())
	}
	l.restartAll()
	for _, g := range []*guest{secured, open} {
		g.connect(l, server.address, 26)
		require.Nil(t, g.dial(l, server.address, 25, 200*time.Millisecond))
	}
	second := l.port(l.hosts[0], n, func(p *networks.Port) { p.NoSecurity = true })
	l.apply()
	late := l.hosts[0].boot(second)
	open.reaches(l, late.address)
	open.send(withVLAN(0, textFrame(second.MAC, c.MAC, "hidden")))
	open.send(textFrame(second.MAC, c.MAC, "plain"))
	late.awaits(textFrame(second.MAC, c.MAC, "plain"))
	require.False(t, late.received(containing("hidden")), "a tag would hide packets from the rules")
	require.Nil(t, late.dial(l, server.address, 25, 200*time.Millisecond), "a new port has the rules")
	propose(l, networks.PortDelete, &networks.PortDeleteRequest{ID: second.ID})

	propose(l, networks.ProviderRulePut, &networks.ProviderRule{Name: "smtp",
		Drop: networks.Drop{Remote: host(open.address)}})
	l.apply()
	secured.connect(l, server.address, 25)
	open.misses(l, server.address)

	propose(l, networks.ProviderRuleDelete, &networks.ProviderRuleDeleteRequest{Name: "smtp"})
	l.apply()
	open.reaches(l, server.address)
	require.Equal(t, before, l.hosts[0].kernel())
}

// kernel describes the rules, devices and qdiscs in the namespace of a host.
func (h *labHost) kernel() []string {
	all, err := readTables(h.space.ns, tableName)
	require.NoError(h.lab.t, err)
	qdiscs, err := h.space.QdiscList(nil)
	require.NoError(h.lab.t, err)
	for _, q := range qdiscs {
		if q.Attrs().Handle != 0 { // not the kernel's default
			all = append(all, fmt.Sprint("qdisc ", q.Type(), " on ", q.Attrs().LinkIndex))
		}
	}
	return append(all, h.leftovers()...)
}

// textFrame returns a frame of an experimental type.
func textFrame(to, from, text string) []byte {
	return slices.Concat(macBytes(to), macBytes(from), []byte{0x88, 0xb6}, []byte(text))
}

// withVLAN returns a frame with a VLAN tag.
func withVLAN(vlan uint16, frame []byte) []byte {
	return slices.Concat(frame[:12], []byte{0x81, 0, byte(vlan >> 8), byte(vlan)}, frame[12:])
}

func containing(text string) func([]byte) bool {
	return func(frame []byte) bool { return bytes.Contains(frame, []byte(text)) }
}

// awaits waits for a frame.
func (g *guest) awaits(frame []byte) {
	g.lab.t.Helper()
	eventually(g.lab.t, func() bool { return g.received(containing(string(frame))) }, "no frame %x", frame)
}
