package network

import (
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// egress says which packets of a router's subnets may go to the external network. It is zero for a router
// without restrictions.
type egress struct {
	subnets []egressSubnet // all of the router on this host, also the open ones
	// inside has the destinations that are not beyond the external network.
	inside []destination
	// last is set on the gateway host. The other hosts do not know all floating IPs, and leave the decision to it.
	last bool
	// forwards is set if this host has port forwardings, which work where floating IPs do.
	forwards bool
}

// egressSubnet is a subnet with the device of its interface.
type egressSubnet struct {
	networks.HostEgress
	device string
}

// destination is a prefix that is routed for packets from a device, or from any if that is "".
type destination struct {
	prefix netip.Prefix
	from   string
}

// addEgress plans the restrictions of a router that has its links and routes.
func (b *planner) addEgress(space *namespace, r *networks.HostRouter) {
	if len(r.Egress) == 0 {
		return
	}
	e := &space.nat.egress
	e.last, e.forwards = r.External.Here, len(space.nat.forwards) > 0
	for _, i := range r.Interfaces {
		connected := b.segments[i.NetworkID] != nil
		for _, a := range i.Addresses {
			if connected || !e.last { // the gateway host may reach a network that this host does not
				e.inside = append(e.inside, destination{prefix: a.Masked()})
			}
			s := egressSubnet{networks.HostEgress{Subnet: a.Masked()}, deviceName(routerPrefix, i.PortID)}
			if at := slices.IndexFunc(r.Egress,
				func(o networks.HostEgress) bool { return o.Subnet == s.Subnet }); at >= 0 {
				s.HostEgress = r.Egress[at]
			}
			if s.Mode == networks.EgressNAT && e.last {
				addNATRoute(space, r, &s)
			}
			e.subnets = append(e.subnets, s)
		}
	}
	for _, route := range space.routes {
		if route.table == mainTable {
			e.inside = append(e.inside, destination{prefix: route.destination})
		}
	}
	for _, p := range space.policies {
		if p.priority == metadataPriority {
			e.inside = append(e.inside, destination{p.to, p.incoming})
		}
	}
}

// addNATRoute sends the packets of a subnet out by the link of its floating IP. Without that link, the subnet
// is closed.
func addNATRoute(space *namespace, r *networks.HostRouter, s *egressSubnet) {
	i := slices.IndexFunc(r.FloatingIPs, func(f networks.HostFloatingIP) bool { return f.Address == s.Address })
	if i < 0 || space.nat.floating == nil {
		s.Mode, s.Address = networks.EgressNone, netip.Addr{}
		return
	}
	space.policies = append(space.policies, policy{priority: natPriority, from: s.Subnet,
		table: tableOf(r.FloatingIPs[i].ID)})
}

// translated returns the subnets whose sources this host replaces by their Address.
func (e *egress) translated() []egressSubnet {
	return slices.DeleteFunc(slices.Clone(e.subnets), func(s egressSubnet) bool {
		return !e.last || s.Mode != networks.EgressNAT
	})
}

// routeVerdict says whether the packets for a destination are dropped or routed.
type routeVerdict struct {
	destination
	drop bool
}

// routeVerdicts returns the blackholes of a router among its other destinations. The first one that matches a
// packet decides: the longest prefix, and of equal ones the blackhole.
func routeVerdicts(r *networks.HostRouter) []routeVerdict {
	if len(r.Blackholes) == 0 {
		return nil
	}
	var all []routeVerdict
	for _, b := range r.Blackholes {
		all = append(all, routeVerdict{destination{b.Destination, deviceName(routerPrefix, b.PortID)}, true})
	}
	routed := []netip.Prefix{host(metadataIPv4)}
	for _, i := range r.Interfaces {
		routed = append(routed, i.Addresses...)
	}
	for _, extra := range r.Routes {
		routed = append(routed, extra.Destination)
	}
	for _, p := range routed {
		all = append(all, routeVerdict{destination: destination{prefix: p.Masked()}})
	}
	slices.SortStableFunc(all, func(a, b routeVerdict) int { return b.prefix.Bits() - a.prefix.Bits() })
	return all
}
