package network

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestRulesJudgeLikeTheReference compares the rules of a random port with a direct reading of the
// requirements, packet by packet.
func TestRulesJudgeLikeTheReference(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		groups := []networks.HostGroup{drawGroup(t, "a"), drawGroup(t, "b")}
		port := drawPort(t)
		r := newRuleset(&networks.HostView{Groups: groups, Networks: []networks.HostNetwork{
			{ID: "00000000-0000", Type: networks.TypeVXLAN, Ports: []networks.HostPort{port}}}})
		reference := reference{&port, groups}
		for range 30 {
			p := drawPacket(t)
			for _, c := range []struct {
				name   string
				chains map[string]string
				want   bool
			}{{"source", r.source, reference.maySendFrom(&p)}, {"egress", r.egress, reference.passes(&p, true)},
				{"ingress", r.ingress, reference.passes(&p, false)}} {
				chain := c.chains[port.Device()]
				require.Equal(t, c.want, chain == "" || r.allows(chain, &p), "%s of %+v\nport %+v\nchains %+v", c.name,
					p,
					port, r.chains)
			}
		}
	})
}

// Few different values make matches likely.
var (
	testMACs      = []string{"fa:16:3e:00:00:01", "fa:16:3e:00:00:02"}
	testAddresses = []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"),
		netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("fd00::1"), netip.MustParseAddr("fd00::2"),
		netip.MustParseAddr("0.0.0.0"), netip.MustParseAddr("255.255.255.255"), netip.MustParseAddr("::"),
		linkLocal(testMACs[0]), linkLocal(testMACs[1])}
	testPorts     = []uint16{22, 67, 68, 80, 546, 547}
	testProtocols = []uint8{protoTCP, protoUDP, protoICMP, protoICMPv6}
)

func drawPrefix(t *rapid.T) netip.Prefix {
	a := rapid.SampledFrom(testAddresses[:5]).Draw(t, "address")
	bits := []int{0, 8, 24, 32}
	if a.Is6() {
		bits = []int{0, 64, 128}
	}
	return netip.PrefixFrom(a, rapid.SampledFrom(bits).Draw(t, "bits"))
}

func drawGroup(t *rapid.T, id structs.SecurityGroupID) networks.HostGroup {
	g := networks.HostGroup{ID: id}
	for range rapid.IntRange(0, 3).Draw(t, "members") {
		g.Members = append(g.Members, drawPrefix(t).Masked())
	}
	for range rapid.IntRange(0, 4).Draw(t, "rules") {
		r := networks.SecurityGroupRule{Egress: rapid.Bool().Draw(t, "egress"),
			IPVersion: rapid.SampledFrom([]int{4, 6}).Draw(t, "version"),
			Protocol:  rapid.SampledFrom([]string{"", "tcp", "udp", "icmp", "58", "6"}).Draw(t, "protocol")}
		if slices.Contains([]string{"tcp", "udp", "6"}, r.Protocol) && rapid.Bool().Draw(t, "ports") {
			low := rapid.SampledFrom([]int{22, 67, 80}).Draw(t, "low")
			high := low + rapid.SampledFrom([]int{0, 20}).Draw(t, "range")
			r.PortMin, r.PortMax = &low, &high
		}
		if (r.Protocol == "icmp" || r.Protocol == "58") && rapid.Bool().Draw(t, "type") {
			kind := rapid.SampledFrom([]int{0, 8, 128}).Draw(t, "icmp type")
			r.PortMin = &kind
		}
		switch rapid.IntRange(0, 2).Draw(t, "remote") {
		case 1:
			r.RemotePrefix = drawPrefix(t)
		case 2:
			r.RemoteGroupID = rapid.SampledFrom([]structs.SecurityGroupID{"a", "b"}).Draw(t, "remote group")
		}
		g.Rules = append(g.Rules, r)
	}
	return g
}

func drawPort(t *rapid.T) networks.HostPort {
	p := networks.HostPort{ID: "00000000-0001", MAC: testMACs[0], NoSecurity: rapid.IntRange(0, 9).Draw(t, "open") == 0,
		Inactive: rapid.IntRange(0, 9).Draw(t, "inactive") == 0}
	for _, a := range []netip.Addr{testAddresses[0], testAddresses[3]} {
		if rapid.Bool().Draw(t, "fixed") {
			p.FixedIPs = append(p.FixedIPs, networks.FixedIP{Address: a})
		}
	}
	for range rapid.IntRange(0, 2).Draw(t, "pairs") {
		p.AddressPairs = append(p.AddressPairs, networks.AddressPair{Prefix: drawPrefix(t),
			MAC: rapid.SampledFrom([]string{"", testMACs[1]}).Draw(t, "pair's mac")})
	}
	for _, g := range []structs.SecurityGroupID{"a", "b"} {
		if rapid.Bool().Draw(t, "member") {
			p.Groups = append(p.Groups, g)
		}
	}
	return p
}

func drawPacket(t *rapid.T) packet {
	p := packet{sourceMAC: rapid.SampledFrom(testMACs).Draw(t, "from"),
		etherType: rapid.SampledFrom([]uint16{etherIPv4, etherIPv4, etherIPv6, etherIPv6, etherARP, 0x88cc}).
			Draw(t, "ether")}
	address := func(ipv6 bool, name string) netip.Addr {
		fitting := slices.DeleteFunc(slices.Clone(testAddresses), func(a netip.Addr) bool { return a.Is6() != ipv6 })
		return rapid.SampledFrom(fitting).Draw(t, name)
	}
	switch p.etherType {
	case etherARP:
		p.arpSender = address(false, "sender")
		return p
	case etherIPv4, etherIPv6:
	default:
		return p
	}
	ipv6 := p.etherType == etherIPv6
	p.source, p.destination = address(ipv6, "source"), address(ipv6, "destination")
	p.protocol = rapid.SampledFrom(testProtocols).Draw(t, "protocol")
	p.state = rapid.SampledFrom([]connState{"", "", established, invalid}).Draw(t, "state")
	switch p.protocol {
	case protoTCP, protoUDP:
		p.sourcePort = rapid.SampledFrom(testPorts).Draw(t, "source port")
		p.port = rapid.SampledFrom(testPorts).Draw(t, "port")
	case protoICMPv6:
		p.icmpType = rapid.SampledFrom([]uint8{128, 130, 131, 133, 134, 135, 136, 143}).Draw(t, "type")
		if p.icmpType == neighbourAdvert || p.icmpType == neighbourSolicitation {
			p.ndTarget = address(true, "target")
		}
	case protoICMP:
		p.icmpType = rapid.SampledFrom([]uint8{0, 8}).Draw(t, "type")
	}
	return p
}

// reference decides what a port may send and receive.
type reference struct {
	port   *networks.HostPort
	groups []networks.HostGroup
}

// uses reports whether the port may use an address with a MAC address.
func (r *reference) uses(mac string, a netip.Addr) bool {
	for _, ip := range r.port.FixedIPs {
		if mac == r.port.MAC && ip.Address == a {
			return true
		}
	}
	for _, pair := range r.port.AddressPairs {
		if (pair.MAC == mac || pair.MAC == "" && mac == r.port.MAC) && pair.Prefix.Contains(a) {
			return true
		}
	}
	return r.usesMAC(mac) && a == linkLocal(mac)
}

func (r *reference) usesMAC(mac string) bool {
	return mac == r.port.MAC ||
		slices.ContainsFunc(r.port.AddressPairs, func(p networks.AddressPair) bool { return p.MAC == mac })
}

func (r *reference) maySendFrom(p *packet) bool {
	if r.port.Inactive || r.port.NoSecurity {
		return !r.port.Inactive
	}
	icmp6 := p.etherType == etherIPv6 && p.protocol == protoICMPv6
	switch {
	case p.etherType == etherARP:
		return r.uses(p.sourceMAC, p.arpSender)
	case p.etherType != etherIPv4 && p.etherType != etherIPv6:
		return false
	case p.protocol == protoUDP && (p.etherType == etherIPv4 && p.sourcePort == 67 && p.port == 68 ||
		p.etherType == etherIPv6 && p.sourcePort == 547 && p.port == 546):
		return false // a DHCP server
	case icmp6 && p.icmpType == routerAdvertisement:
		return false
	case icmp6 && p.icmpType == neighbourAdvert && !r.uses(r.port.MAC, p.ndTarget) && !r.uses(testMACs[1], p.ndTarget):
		return false
	case r.uses(p.sourceMAC, p.source):
		return true
	case !r.usesMAC(p.sourceMAC):
		return false
	case p.source == netip.IPv6Unspecified():
		return icmp6 && slices.Contains([]uint8{131, 135, 143}, p.icmpType)
	}
	return p.source == netip.IPv4Unspecified() && p.destination == netip.MustParseAddr("255.255.255.255") &&
		p.protocol == protoUDP && p.sourcePort == 68 && p.port == 67
}

func (r *reference) passes(p *packet, egress bool) bool {
	if r.port.NoSecurity || r.port.Inactive {
		return !r.port.Inactive || egress // source rules block the egress of an inactive port
	}
	if p.etherType == etherARP {
		return true
	}
	if p.etherType != etherIPv4 && p.etherType != etherIPv6 {
		return false
	}
	always := r.alwaysReceives
	if egress {
		always = alwaysSends
	}
	if always(p) || p.state == established {
		return true
	}
	if p.state == invalid {
		return false
	}
	for _, g := range r.groups {
		for i := range g.Rules {
			if slices.Contains(r.port.Groups, g.ID) && r.fits(&g.Rules[i], p, egress) {
				return true
			}
		}
	}
	return false
}

func alwaysSends(p *packet) bool {
	if p.etherType == etherIPv4 {
		return p.protocol == protoUDP && p.sourcePort == 68 && p.port == 67
	}
	return p.protocol == protoUDP && p.sourcePort == 546 && p.port == 547 ||
		p.protocol == protoICMPv6 && slices.Contains([]uint8{131, 133, 135, 136, 143}, p.icmpType)
}

func (r *reference) alwaysReceives(p *packet) bool {
	own := func(a netip.Addr) bool {
		return slices.ContainsFunc(r.port.FixedIPs, func(ip networks.FixedIP) bool { return ip.Address == a })
	}
	if p.etherType == etherIPv4 {
		return p.protocol == protoUDP && p.sourcePort == 67 && p.port == 68 &&
			(own(p.destination) || p.destination == netip.MustParseAddr("255.255.255.255"))
	}
	hasIPv6 := slices.ContainsFunc(r.port.FixedIPs, func(ip networks.FixedIP) bool { return ip.Address.Is6() })
	return p.protocol == protoUDP && p.sourcePort == 547 && p.port == 546 && p.destination.IsLinkLocalUnicast() ||
		p.protocol == protoICMPv6 && (slices.Contains([]uint8{130, 135, 136}, p.icmpType) ||
			p.icmpType == routerAdvertisement && hasIPv6)
}

func (r *reference) fits(rule *networks.SecurityGroupRule, p *packet, egress bool) bool {
	remote := p.source
	if egress {
		remote = p.destination
	}
	if rule.Egress != egress || (rule.IPVersion == 4) != remote.Is4() {
		return false
	}
	if rule.RemotePrefix.IsValid() && !rule.RemotePrefix.Contains(remote) {
		return false
	}
	if rule.RemoteGroupID != "" {
		i := slices.IndexFunc(r.groups, func(g networks.HostGroup) bool { return g.ID == rule.RemoteGroupID })
		if !slices.ContainsFunc(r.groups[i].Members, func(m netip.Prefix) bool { return m.Contains(remote) }) {
			return false
		}
	}
	value := int(p.port)
	switch rule.Protocol {
	case "":
		return true
	case "tcp", "6":
		if p.protocol != protoTCP {
			return false
		}
	case "udp":
		if p.protocol != protoUDP {
			return false
		}
	default:
		if p.protocol == protoICMP && (rule.Protocol != "icmp" || rule.IPVersion != 4) ||
			p.protocol == protoICMPv6 && rule.Protocol == "icmp" && rule.IPVersion != 6 ||
			p.protocol != protoICMP && p.protocol != protoICMPv6 {
			return false
		}
		return rule.PortMin == nil || *rule.PortMin == int(p.icmpType)
	}
	return rule.PortMin == nil || *rule.PortMin <= value && value <= *rule.PortMax
}
