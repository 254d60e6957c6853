package network

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// Chains of a security group, with its id. All ports of the group use them.
const (
	groupEgress  = "group-egress-"
	groupIngress = "group-ingress-"
)

// addGroup adds the chains of a security group, and its members.
func (r *ruleset) addGroup(g *networks.HostGroup) {
	if g.Members != nil {
		r.members[g.ID] = disjoint(g.Members)
	}
	egress, ingress := []rule{}, []rule{}
	for i := range g.Rules {
		one := &g.Rules[i]
		if one.RemoteGroupID != "" && r.members[one.RemoteGroupID] == nil {
			r.members[one.RemoteGroupID] = nil // a group without members has a set, too
		}
		m, ok := groupMatch(one)
		switch {
		case !ok: // matches no packet
		case one.Egress:
			m.destination, m.destinationGroup = one.RemotePrefix.Masked(), one.RemoteGroupID
			egress = append(egress, rule{match: m, verdict: accept})
		default:
			m.source, m.sourceGroup = one.RemotePrefix.Masked(), one.RemoteGroupID
			ingress = append(ingress, rule{match: m, verdict: accept})
		}
	}
	r.chains[groupEgress+string(g.ID)], r.chains[groupIngress+string(g.ID)] = egress, ingress
}

// groupMatch returns the conditions of a rule except for the remote side. ok is false if no packet
// can meet them.
func groupMatch(one *networks.SecurityGroupRule) (m match, ok bool) {
	m.etherType = etherIPv4
	if one.IPVersion == 6 {
		m.etherType = etherIPv6
	}
	if one.RemotePrefix.IsValid() && one.RemotePrefix.Addr().Is4() != (m.etherType == etherIPv4) {
		return m, false
	}
	if m.protocol, ok = protocolNumber(one.Protocol, one.IPVersion); !ok {
		return m, false
	}
	switch {
	case m.protocol == protoICMP || m.protocol == protoICMPv6:
		m.icmpType, m.icmpCode = octet(one.PortMin), octet(one.PortMax)
	case one.PortMin != nil || one.PortMax != nil:
		m.ports = &portRange{0, 65535}
		if one.PortMin != nil {
			m.ports.first = uint16(*one.PortMin)
		}
		if one.PortMax != nil {
			m.ports.last = uint16(*one.PortMax)
		}
	}
	return m, true
}

func octet(v *int) *uint8 {
	if v == nil {
		return nil
	}
	b := uint8(*v)
	return &b
}

// protocolNumber returns the number of a protocol, 0 for any. "icmp" means ICMPv6 in rules for
// IPv6.
func protocolNumber(name string, version int) (uint8, bool) {
	number := networks.ProtocolNumber(name)
	if number == protoICMP && version == 6 {
		number = protoICMPv6
	}
	return uint8(max(number, 0)), name == "" || number >= 0
}

// disjoint returns the prefixes without those that others contain. nftables refuses overlaps.
func disjoint(prefixes []netip.Prefix) []netip.Prefix {
	sorted := slices.Clone(prefixes)
	slices.SortFunc(sorted, func(a, b netip.Prefix) int {
		if c := a.Masked().Addr().Compare(b.Masked().Addr()); c != 0 {
			return c
		}
		return a.Bits() - b.Bits()
	})
	var kept []netip.Prefix
	for _, p := range sorted {
		if n := len(kept); n == 0 || !kept[n-1].Contains(p.Addr()) {
			kept = append(kept, p.Masked())
		}
	}
	return kept
}
