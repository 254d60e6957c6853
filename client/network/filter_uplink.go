package network

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// Chains of an uplink, with the id of the network.
const (
	uplinkChain   = "uplink-"   // to other hosts
	physicalChain = "physical-" // from a physical network
)

// addTunnels lists the VXLAN networks and the hosts that may send into them. A packet is routed on
// the host of its sender, so these include the hosts of all networks behind routers, and the gateway
// hosts.
func (r *ruleset) addTunnels(view *networks.HostView) {
	for i := range view.Networks {
		n := &view.Networks[i]
		r.peers = append(r.peers, n.Peers...)
		if n.Type == networks.TypeVXLAN {
			r.tunnels = append(r.tunnels, n.SegmentationID)
		}
	}
	for _, router := range view.Routers {
		if e := router.External; e != nil && e.Tunnel.IsValid() {
			r.peers = append(r.peers, e.Tunnel)
		}
	}
	slices.Sort(r.tunnels)
	slices.SortFunc(r.peers, netip.Addr.Compare)
	r.peers = slices.Compact(r.peers)
}

// addUplink keeps the frames of the services and routers on the host. Every host has the same
// services and routers with the same addresses, so requests to them must not reach other hosts, and
// their own broadcasts must neither.
func (r *ruleset) addUplink(n *networks.HostNetwork, routers []networks.HostRouter) {
	device := (&planner{cfg: &Config{}}).newUplink(n).device
	if device == "" {
		return
	}
	var rules []rule
	if n.ServiceMAC != "" {
		rules = append(rules, rule{match: match{sourceMAC: n.ServiceMAC}, verdict: drop},
			rule{match: match{protocol: protoTCP, unicast: true}, verdict: accept}, // a short way for most packets
			rule{match: match{etherType: etherIPv4, protocol: protoUDP, sourcePort: 68, ports: &portRange{67, 67}},
				verdict: drop},
			rule{match: match{etherType: etherIPv6, protocol: protoUDP, sourcePort: 546, ports: &portRange{547, 547}},
				verdict: drop})
		for _, a := range append(serviceAddresses(n), metadataIPv4, metadataIPv6) {
			rules = append(rules, solicitation(a))
		}
	}
	for i := range routers {
		for _, one := range routers[i].Interfaces {
			if one.NetworkID != n.ID || routers[i].AdminDown {
				continue
			}
			for _, a := range one.Addresses {
				rules = append(rules, solicitation(a.Addr()))
			}
			rules = append(append(rules, solicitation(linkLocal(one.MAC))), routerBroadcasts(one.MAC)...)
			if n.FloodNeighbours {
				r.gateways = append(r.gateways, one.MAC)
			}
		}
	}
	if n.Type != networks.TypeVXLAN {
		r.addPhysical(n, routers, device)
	}
	if len(rules) > 0 {
		r.chains[uplinkChain+string(n.ID)] = rules
		r.ingress[device] = uplinkChain + string(n.ID)
	}
}

// routerBroadcasts returns the rules for frames that a router sends to everybody: it may ask other
// hosts for a neighbour, and nothing else.
func routerBroadcasts(mac string) []rule {
	ask := icmpv6(neighbourSolicitation)
	ask.sourceMAC = mac
	return []rule{
		{match: match{etherType: etherARP, sourceMAC: mac, arpRequest: true}, verdict: accept},
		{match: ask, verdict: accept},
		{match: match{sourceMAC: mac, broadcast: true}, verdict: drop},
	}
}

// addPhysical keeps frames of a physical network from the routers. A switch that does not know the
// MAC address of a router sends such frames to all hosts, and each would forward them. Answers of
// neighbours are welcome on all hosts.
func (r *ruleset) addPhysical(n *networks.HostNetwork, routers []networks.HostRouter, device string) {
	var rules []rule
	for i := range routers {
		for _, one := range routers[i].Interfaces {
			if one.NetworkID != n.ID || routers[i].AdminDown {
				continue
			}
			r.routers = append(r.routers, one.MAC)
			answer := icmpv6(neighbourAdvert)
			answer.targetMAC = one.MAC
			rules = append(rules, rule{match: match{etherType: etherARP, targetMAC: one.MAC}, verdict: accept},
				rule{match: answer, verdict: accept}, rule{match: match{targetMAC: one.MAC}, verdict: drop})
			for _, a := range one.Addresses {
				rules = append(rules, solicitation(a.Addr()))
			}
			rules = append(rules, solicitation(linkLocal(one.MAC)))
		}
	}
	if len(rules) > 0 {
		r.chains[physicalChain+string(n.ID)], r.source[device] = rules, physicalChain+string(n.ID)
	}
}

// solicitation returns a rule that drops requests for the MAC address of an IP address.
func solicitation(a netip.Addr) rule {
	if a.Is4() {
		return rule{match: match{etherType: etherARP, arpRequest: true, arpTarget: a}, verdict: drop}
	}
	m := icmpv6(neighbourSolicitation)
	m.ndTarget = host(a)
	return rule{match: m, verdict: drop}
}
