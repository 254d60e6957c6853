package network

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// addBalancer plans the namespace of a load balancer behind its port.
func (b *planner) addBalancer(s *segment, p *networks.HostPort) {
	vip := p.Balancer.VIP
	l := link{device: p.Device(), bridge: s.bridge, mac: p.MAC, mtu: s.mtu, balances: true,
		bandwidth: bandwidthOf(p.Limits)}
	space := namespace{name: balancerNamespace + string(p.ID), balancer: p.Balancer}
	if i := slices.IndexFunc(s.network.Subnets, func(o networks.Subnet) bool { return o.ID == vip.SubnetID }); i >= 0 {
		subnet := &s.network.Subnets[i]
		l.addresses = withLinkLocal([]netip.Prefix{netip.PrefixFrom(vip.Address, subnet.CIDR.Bits())}, p.MAC)
		if subnet.CIDR.Contains(subnet.Gateway) {
			every := netip.PrefixFrom(vip.Address, 0).Masked()
			space.routes = []route{{destination: every, via: subnet.Gateway, device: l.device, table: mainTable}}
		}
	}
	// In a tunnel, each host sends to one place. On a physical network, the balancer's former host would answer too.
	if kind := s.uplink.kind; kind == networks.TypeFlat || kind == networks.TypeVLAN {
		l.announce, l.generation = true, p.Balancer.Generation
		b.addFence(s, vip.Address, l.generation, p.MAC)
	}
	space.links = []link{l}
	b.spaces = append(b.spaces, space)
}

// addBalancerRules completes the chains of a balancer's port. Without security groups it accepts the ports of its
// listeners, and connects where its configuration says.
func (r *ruleset) addBalancerRules(p *networks.HostPort, n *networks.HostNetwork) {
	id := string(p.ID)
	announces := rule{match: match{etherType: etherTakeover, sourceMAC: p.MAC}, verdict: accept}
	out := []rule{announces, {match: match{destination: host(metadataIPv4)}, verdict: drop}}
	if n.ServiceMAC != "" {
		out = append(out, rule{match: match{targetMAC: n.ServiceMAC, protocol: protoTCP}, verdict: drop})
	}
	var in []rule
	if len(p.Groups) == 0 {
		out = append(out, rule{match: match{protocol: protoTCP}, verdict: accept})
		for _, l := range p.Balancer.Listeners {
			port := uint16(l.Listener.Port)
			in = append(in, rule{match: match{protocol: protoTCP, ports: &portRange{port, port}}, verdict: accept})
		}
	}
	r.chains[sourceChain+id] = append([]rule{announces}, r.chains[sourceChain+id]...)
	r.chains[egressChain+id] = append(out, r.chains[egressChain+id]...)
	r.chains[ingressChain+id] = append(in, r.chains[ingressChain+id]...)
}
