package network

import (
	"net/netip"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// connectionReview applies the security groups of a view to connections that exist. It computes
// rules only for the ports that have connections.
type connectionReview struct {
	view   *networks.HostView
	rules  ruleset
	owners map[*networks.HostNetwork]*addressOwners
}

// addressOwners finds the ports of one network on this host by address.
type addressOwners struct {
	fixed  map[netip.Addr]*networks.HostPort
	paired []*networks.HostPort // with address pairs
}

func newConnectionReview(view *networks.HostView) *connectionReview {
	return &connectionReview{view: view, rules: newRuleset(&networks.HostView{}),
		owners: map[*networks.HostNetwork]*addressOwners{}}
}

// check reports whether one end of a connection is a port of this host, and whether the connection
// could begin now. first is the packet that began it.
func (c *connectionReview) check(n *networks.HostNetwork, first *packet) (local, allowed bool) {
	if first.source == metadataIPv4 || slices.Contains(serviceAddresses(n), first.source) {
		first.from = deviceName(servicePrefix, n.ID) // conntrack keeps no devices
	}
	from, to := c.portsWith(n, first.source), c.portsWith(n, first.destination)
	return len(from)+len(to) > 0, c.passes(n, from, c.rules.egress, first) && c.passes(n, to, c.rules.ingress, first)
}

// passes reports whether a packet passes the chain of one of the ports, or there are no ports.
func (c *connectionReview) passes(n *networks.HostNetwork, ports []*networks.HostPort, chains map[string]string,
	first *packet) bool {
	for _, p := range ports {
		device := p.Device()
		if c.rules.local[device] == "" {
			for _, g := range p.Groups {
				c.addGroup(c.view.Group(g))
			}
			c.rules.addPort(p, n, c.view)
		}
		if chain := chains[device]; chain == "" || c.rules.allows(chain, first) {
			return true
		}
	}
	return len(ports) == 0
}

// addGroup computes the rules of a group, which may be nil, and the members of those that it names.
func (c *connectionReview) addGroup(g *networks.HostGroup) {
	if g == nil || c.rules.chains[groupEgress+string(g.ID)] != nil {
		return
	}
	c.rules.addGroup(g)
	for _, r := range remoteGroupRules(g) {
		c.addGroup(c.view.Group(r.RemoteGroupID))
	}
}

// portsWith returns the ports of this host that use an address: the one that has it, or those with
// a fitting address pair.
func (c *connectionReview) portsWith(n *networks.HostNetwork, a netip.Addr) []*networks.HostPort {
	if c.owners[n] == nil {
		c.owners[n] = ownersOf(n)
	}
	if p := c.owners[n].fixed[a]; p != nil {
		return []*networks.HostPort{p}
	}
	var ports []*networks.HostPort
	for _, p := range c.owners[n].paired {
		if slices.ContainsFunc(p.AddressPairs, func(v networks.AddressPair) bool { return v.Prefix.Contains(a) }) {
			ports = append(ports, p)
		}
	}
	return ports
}

func ownersOf(n *networks.HostNetwork) *addressOwners {
	owners := &addressOwners{fixed: map[netip.Addr]*networks.HostPort{}}
	for i := range n.Ports {
		p := &n.Ports[i]
		owners.fixed[linkLocal(p.MAC)] = p
		for _, ip := range p.FixedIPs {
			owners.fixed[ip.Address] = p
		}
		if len(p.AddressPairs) > 0 {
			owners.paired = append(owners.paired, p)
		}
	}
	return owners
}

// revokes reports whether next may forbid connections that r allows. New ports, rules and members
// cannot.
func (r *ruleset) revokes(next *ruleset) bool {
	for device := range r.local { // order-free
		if next.local[device] == "" || r.ingress[device] != next.ingress[device] {
			return true
		}
	}
	for name, rules := range r.chains { // order-free
		if !keepsRules(rules, next.chains[name]) {
			return true
		}
	}
	for g, old := range r.members { // order-free
		if len(without(old, next.members[g])) > 0 {
			return true
		}
	}
	return false
}

// keepsRules reports whether next has all rules of old in the same order.
func keepsRules(old, next []rule) bool {
	for i := range next {
		if len(old) > 0 && reflect.DeepEqual(&old[0], &next[i]) {
			old = old[1:]
		}
	}
	return len(old) == 0
}
