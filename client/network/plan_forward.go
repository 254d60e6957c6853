package network

import (
	"cmp"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// forward is a port forwarding of a router. Its connections get the number of the floating IP's routing table
// as their mark, so that replies leave by the link of that address.
type forward struct {
	networks.Forward
	address netip.Addr
	table   int
}

// addForwarded connects the floating IPs with port forwardings to the external network s.
func (b *planner) addForwarded(space *namespace, r *networks.HostRouter, s *segment) {
	for _, f := range r.Forwarded {
		table := b.addFloatingLink(space, r, s, &f.HostFloatingIP)
		space.policies = append(space.policies, policy{priority: floatingPriority, mark: uint32(table), table: table})
		space.nat.forwarded = append(space.nat.forwarded, f.Address)
		for _, one := range f.Forwards {
			space.nat.forwards = append(space.nat.forwards, forward{one, f.Address, table})
		}
	}
}

func (f *forward) protocol() uint8 { return uint8(networks.ProtocolNumber(f.Protocol)) }

// target returns where the router sends a new connection.
func (n *nat) target(protocol uint8, to netip.AddrPort) netip.AddrPort {
	for i := range n.forwards {
		f, port := &n.forwards[i], to.Port()
		if f.address == to.Addr() && f.protocol() == protocol && f.External.First <= port && port <= f.External.Last {
			return netip.AddrPortFrom(f.FixedIP, f.Target(port))
		}
	}
	return netip.AddrPortFrom(cmp.Or(n.floating[to.Addr()], to.Addr()), to.Port())
}
