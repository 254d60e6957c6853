package network

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// Chains with the provider rules. They exist only while there are such rules.
const (
	providerEgress  = "provider-egress"
	providerIngress = "provider-ingress"
)

// dropTagged drops frames with a VLAN tag, in which rules do not find the IP packet.
var dropTagged = []rule{{match: match{etherType: 0x8100}, verdict: drop},
	{match: match{etherType: 0x88a8}, verdict: drop}}

// addProviderRules adds the chains of the provider rules.
func (r *ruleset) addProviderRules(drops []networks.Drop) {
	chains := map[string][]rule{}
	for _, d := range drops {
		for _, version := range []int{4, 6} {
			m, ok := groupMatch(&networks.SecurityGroupRule{IPVersion: version, Protocol: d.Protocol,
				RemotePrefix: d.Remote})
			if !ok {
				continue
			}
			if d.Ports.First != 0 {
				m.ports = &portRange{d.Ports.First, d.Ports.Last}
			}
			name := providerIngress
			if d.Egress {
				name, m.destination = providerEgress, d.Remote
			} else {
				m.source = d.Remote
			}
			chains[name] = append(chains[name], rule{match: m, verdict: drop})
		}
	}
	for name, rules := range chains { // order-free
		r.chains[name] = append(rules, dropTagged...)
	}
}

// restrictPort puts the rules that do not depend on port security before the other chains of a port.
func (r *ruleset) restrictPort(p *networks.HostPort) {
	if p.Inactive || p.AdminDown {
		return
	}
	var out, in []rule
	if r.chains[providerEgress] != nil {
		out = append(out, rule{verdict: jump, chain: providerEgress})
	}
	if r.chains[providerIngress] != nil {
		in = append(in, rule{verdict: jump, chain: providerIngress})
	}
	if p.Trunk && p.NoSecurity { // the guest would take tagged frames of this network for those of a subport
		in = append(in, dropTagged...)
	}
	r.prepend(r.egress, p, "first-"+egressChain, out)
	r.prepend(r.ingress, p, "first-"+ingressChain, in)
	sent, received := limitRules(p.Limits)
	r.prepend(r.source, p, "qos-"+sourceChain, sent) // a broadcast passes the egress chain once for each receiver
	r.prepend(r.ingress, p, "qos-"+ingressChain, received)
}

// prepend leads the entry of a port in a map to a new chain, which ends in the former one. Without rules it
// changes nothing.
func (r *ruleset) prepend(chains map[string]string, p *networks.HostPort, prefix string, rules []rule) {
	if len(rules) == 0 {
		return
	}
	name, device := prefix+string(p.ID), p.Device()
	if next := chains[device]; next != "" {
		rules = append(rules, rule{verdict: jumpFor, chain: next})
	}
	r.chains[name], chains[device] = rules, name
}
