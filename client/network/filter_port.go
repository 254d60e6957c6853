package network

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Chains of a port, with its id.
const (
	sourceChain  = "source-"  // what the port may send from
	addressChain = "address-" // its second part
	egressChain  = "egress-"  // what the security groups let the instance send
	ingressChain = "ingress-" // what they let it receive
)

func newRuleset(view *networks.HostView) ruleset {
	r := ruleset{chains: map[string][]rule{blockedChain: {{verdict: drop}},
		unsecuredChain: {{match: match{etherType: etherTakeover}, verdict: drop}}},
		members: map[structs.SecurityGroupID][]netip.Prefix{},
		local:   map[string]string{}, source: map[string]string{}, egress: map[string]string{},
		ingress: map[string]string{}}
	if len(view.Networks) > 0 {
		r.addProviderRules(view.Networks[0].Drops)
	}
	for i := range view.Groups {
		r.addGroup(&view.Groups[i])
	}
	for i := range view.Networks {
		n := &view.Networks[i]
		r.addUplink(n, view.Routers)
		for j := range n.Ports {
			r.addPort(&n.Ports[j], n, view)
			r.restrictPort(&n.Ports[j])
		}
	}
	for i := range view.Routers {
		if router := &view.Routers[i]; len(router.Egress) > 0 {
			r.transits = append(r.transits, transitMAC(router.ID))
		}
	}
	r.addTunnels(view)
	return r
}

// addPort adds the chains of a port of the view.
func (r *ruleset) addPort(p *networks.HostPort, n *networks.HostNetwork, view *networks.HostView) {
	device, id := p.Device(), string(p.ID)
	r.local[device] = blockedChain
	switch {
	case p.Inactive || p.AdminDown:
		r.source[device], r.ingress[device] = blockedChain, blockedChain
		return
	case p.NoSecurity:
		r.source[device] = unsecuredChain
		return
	}
	stateless := false
	for _, group := range p.Groups {
		if g := view.Group(group); g != nil {
			stateless = stateless || g.Stateless
		} else {
			r.addGroup(&networks.HostGroup{ID: group})
		}
	}
	r.source[device], r.egress[device], r.ingress[device] = sourceChain+id, egressChain+id, ingressChain+id
	r.chains[sourceChain+id], r.chains[addressChain+id] = sourceRules(p, addressChain+id)
	r.chains[egressChain+id] = egressRules(p, n, stateless)
	r.chains[ingressChain+id] = ingressRules(p, n, stateless)
	if p.Balancer != nil {
		r.addBalancerRules(p, n)
	}
}

// allowedPair is a source that a port may use.
type allowedPair struct {
	mac    string
	prefix netip.Prefix
}

func allowedPairs(p *networks.HostPort) []allowedPair {
	var pairs []allowedPair
	for _, ip := range p.FixedIPs {
		pairs = append(pairs, allowedPair{p.MAC, host(ip.Address)})
	}
	for _, a := range p.AddressPairs {
		mac := a.MAC
		if mac == "" {
			mac = p.MAC
		}
		pairs = append(pairs, allowedPair{mac, a.Prefix.Masked()})
	}
	return pairs
}

// sourceRules returns the rules against spoofing. The second list checks the source address; the
// first sends everything there that it does not decide itself.
func sourceRules(p *networks.HostPort, second string) (rules, addresses []rule) {
	pairs := allowedPairs(p)
	macs := []string{p.MAC}
	for _, pair := range pairs {
		if !slices.Contains(macs, pair.mac) {
			macs = append(macs, pair.mac)
		}
	}
	rules = []rule{
		{match: match{protocol: protoTCP}, verdict: jumpFor, chain: second}, // a short way for most packets
		{match: match{etherType: etherIPv4, protocol: protoUDP, sourcePort: 67, ports: &portRange{68, 68}},
			verdict: drop},
		{match: match{etherType: etherIPv6, protocol: protoUDP, sourcePort: 547, ports: &portRange{546, 546}},
			verdict: drop},
		{match: icmpv6(routerAdvertisement), verdict: drop},
	}
	advert := func(target netip.Prefix) rule {
		m := icmpv6(neighbourAdvert)
		m.ndTarget = target
		return rule{match: m, verdict: jumpFor, chain: second}
	}
	for _, pair := range pairs {
		if pair.prefix.Addr().Is4() {
			addresses = append(addresses,
				rule{match: match{etherType: etherARP, sourceMAC: pair.mac, arpSender: pair.prefix}, verdict: accept})
		} else {
			rules = append(rules, advert(pair.prefix))
		}
		addresses = append(addresses, rule{match: match{sourceMAC: pair.mac, source: pair.prefix}, verdict: accept})
	}
	for _, mac := range macs {
		own := host(linkLocal(mac))
		rules = append(rules, advert(own))
		addresses = append(addresses, rule{match: match{sourceMAC: mac, source: own}, verdict: accept},
			rule{match: match{sourceMAC: mac, etherType: etherRARP}, verdict: accept},
			rule{match: match{sourceMAC: mac, protocol: protoUDP, sourcePort: 68, ports: &portRange{67, 67},
				source:      host(netip.IPv4Unspecified()),
				destination: host(netip.AddrFrom4([4]byte{255, 255, 255, 255}))}, verdict: accept})
		for _, kind := range []uint8{listenerReport, neighbourSolicitation, listenerReport2} {
			m := icmpv6(kind)
			m.sourceMAC, m.source = mac, host(netip.IPv6Unspecified())
			addresses = append(addresses, rule{match: m, verdict: accept})
		}
	}
	rules = append(rules, rule{match: icmpv6(neighbourAdvert), verdict: drop}, rule{verdict: jumpFor, chain: second})
	return rules, append(addresses, rule{verdict: drop})
}

func icmpv6(kind uint8) match {
	return match{etherType: etherIPv6, protocol: protoICMPv6, icmpType: &kind}
}

// egressRules returns what an instance may send: what it needs to get addresses, replies, and what
// its groups allow.
func egressRules(p *networks.HostPort, n *networks.HostNetwork, stateless bool) []rule {
	rules := []rule{
		{match: match{etherType: etherARP}, verdict: accept},
		{match: match{etherType: etherRARP}, verdict: accept},
		{match: match{etherType: etherIPv4, protocol: protoUDP, sourcePort: 68, ports: &portRange{67, 67}},
			verdict: accept},
		{match: match{etherType: etherIPv6, protocol: protoUDP, sourcePort: 546, ports: &portRange{547, 547}},
			verdict: accept},
	}
	for _, kind := range []uint8{listenerReport, routerSolicitation, neighbourSolicitation, neighbourAdvert,
		listenerReport2} {
		rules = append(rules, rule{match: icmpv6(kind), verdict: accept})
	}
	for _, port := range dialedPorts(p, n) {
		if stateless {
			rules = append(rules, rule{match: match{targetMAC: n.ServiceMAC, protocol: protoTCP, sourcePort: port},
				verdict: accept})
		}
	}
	for _, a := range cmp.Or(p.Member, &networks.Member{}).Admits {
		if stateless {
			rules = append(rules, rule{verdict: accept,
				match: match{destination: host(a.From), protocol: protoTCP, sourcePort: uint16(a.Port)}})
		}
	}
	return withGroups(rules, p, groupEgress, stateless)
}

// ingressRules returns what an instance may receive.
func ingressRules(p *networks.HostPort, n *networks.HostNetwork, stateless bool) []rule {
	rules := []rule{{match: match{etherType: etherARP}, verdict: accept}}
	kinds := []uint8{listenerQuery, neighbourSolicitation, neighbourAdvert}
	dhcp := func(own netip.Prefix, from, to uint16) rule {
		return rule{match: match{protocol: protoUDP, sourcePort: from, ports: &portRange{to, to}, destination: own},
			verdict: accept}
	}
	for _, ip := range p.FixedIPs {
		if ip.Address.Is4() {
			rules = append(rules, dhcp(host(ip.Address), 67, 68))
		} else if !slices.Contains(kinds, routerAdvertisement) {
			kinds = append(kinds, routerAdvertisement)
		}
	}
	rules = append(rules, dhcp(netip.MustParsePrefix("255.255.255.255/32"), 67, 68),
		dhcp(netip.MustParsePrefix("fe80::/64"), 547, 546))
	for _, kind := range kinds {
		rules = append(rules, rule{match: icmpv6(kind), verdict: accept})
	}
	for _, port := range dialedPorts(p, n) { // by device, because a port without security can use any address
		rules = append(rules, rule{verdict: accept,
			match: match{from: deviceName(servicePrefix, n.ID), protocol: protoTCP, ports: &portRange{port, port}}})
	}
	for _, a := range cmp.Or(p.Member, &networks.Member{}).Admits {
		ports := &portRange{uint16(a.Port), uint16(a.Port)}
		rules = append(rules,
			rule{match: match{source: host(a.From), protocol: protoTCP, ports: ports}, verdict: accept})
	}
	return withGroups(rules, p, groupIngress, stateless)
}

// SSHPort is the port to which a host relays the ssh of users.
const SSHPort = 22

// dialedPorts returns the TCP ports of an instance that its host connects to, from the services of the
// network: for ssh through the API, and for checks.
func dialedPorts(p *networks.HostPort, n *networks.HostNetwork) []uint16 {
	if n.ServiceMAC == "" || p.Balancer != nil {
		return nil
	}
	ports := []uint16{SSHPort}
	for _, c := range cmp.Or(p.Member, &networks.Member{}).Checks {
		if c.Program == "" && c.Port != SSHPort {
			ports = append(ports, uint16(c.Port))
		}
	}
	return ports
}

// withGroups completes a chain of a port with its security groups. What none of them accepts is
// dropped. Most packets belong to established connections, so their rule comes first.
func withGroups(rules []rule, p *networks.HostPort, prefix string, stateless bool) []rule {
	if !stateless {
		rules = slices.Concat([]rule{{match: match{state: established}, verdict: accept}}, rules,
			[]rule{{match: match{state: invalid}, verdict: drop}})
	}
	for _, g := range p.Groups {
		rules = append(rules, rule{verdict: jump, chain: prefix + string(g)})
	}
	return append(rules, rule{verdict: drop})
}
