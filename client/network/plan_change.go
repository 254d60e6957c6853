package network

import (
	"net/netip"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// planChange returns two plans that differ exactly as those of two views do. c turns old into next.
//
// Each port adds devices, entries and chains of its own to a plan, whatever the other ports are. So
// the plans leave out the ports that the change does not concern, and their size does not grow with
// the number of ports. Such plans can be compared with each other, but not with the kernel. The
// exception is a network whose settings or routers change: it keeps all its ports.
func planChange(old, next *networks.HostView, c *networks.HostViewChange, cfg *Config) (before, after *plan) {
	from, to := old.Copy(), next.Copy()
	if !changesStatefulness(old, c) {
		trimPorts(from, to, c)
		trimGroups(from, to, c)
	}
	before, after = newPlan(from, cfg), newPlan(to, cfg)
	before.view, after.view = old, next
	return before, after
}

// changesStatefulness reports whether a group becomes stateful or stateless, which changes the
// chains of its ports.
func changesStatefulness(old *networks.HostView, c *networks.HostViewChange) bool {
	return slices.ContainsFunc(c.Groups, func(g networks.HostGroup) bool {
		before := old.Group(g.ID)
		return before != nil && before.Stateless != g.Stateless
	})
}

// trimPorts removes the ports that the change does not concern from both views.
func trimPorts(from, to *networks.HostView, c *networks.HostViewChange) {
	whole := reconfiguredNetworks(from, c)
	edits := map[structs.NetworkID]networks.NetworkEdit{}
	for _, e := range c.NetworkEdits {
		edits[e.ID] = e
	}
	for i := range to.Networks {
		next := &to.Networks[i]
		if whole[next.ID] {
			continue
		}
		old, e := from.Network(next.ID), edits[next.ID]
		kept := keptPorts(next.Ports, e.Ports.Added)
		old.Ports, next.Ports = slices.Concat(kept, e.Ports.Removed), slices.Concat(kept, e.Ports.Added)
		old.Remote, next.Remote = e.Remote.Removed, e.Remote.Added
	}
}

// keptPorts returns the unchanged ports that a plan needs for its namespaces and fences: the first one, because only a
// network with ports has services, and those of balancers. Both lists have the same order.
func keptPorts(ports, added []networks.HostPort) (kept []networks.HostPort) {
	for i := range ports {
		switch {
		case len(added) > 0 && ports[i].ID == added[0].ID:
			added = added[1:]
		case len(kept) == 0 || ports[i].Balancer != nil:
			kept = append(kept, ports[i])
		}
	}
	return kept
}

// reconfiguredNetworks returns the networks that are new, or whose settings or routers change.
func reconfiguredNetworks(old *networks.HostView, c *networks.HostViewChange) map[structs.NetworkID]bool {
	ids := map[structs.NetworkID]bool{}
	for i := range c.Networks {
		ids[c.Networks[i].ID] = true
	}
	for _, r := range c.Routers {
		if before := old.Router(r.ID); before == nil || before.AdminDown != r.AdminDown ||
			!reflect.DeepEqual(before.Interfaces, r.Interfaces) {
			for _, i := range r.Interfaces {
				ids[i.NetworkID] = true
			}
		}
	}
	return ids
}

// trimGroups removes the members and rules that the change does not concern from both views.
func trimGroups(from, to *networks.HostView, c *networks.HostViewChange) {
	edits := map[structs.SecurityGroupID]networks.GroupEdit{}
	for _, e := range c.GroupEdits {
		edits[e.ID] = e
	}
	for i := range to.Groups {
		next := &to.Groups[i]
		if slices.ContainsFunc(c.Groups, func(g networks.HostGroup) bool { return g.ID == next.ID }) {
			continue // replaced as a whole
		}
		old, e := from.Group(next.ID), edits[next.ID]
		changed := disjoint(slices.Concat(e.Members.Removed, e.Members.Added))
		old.Members, next.Members = overlapping(old.Members, changed), overlapping(next.Members, changed)
		if !e.NewRules {
			next.Rules = remoteGroupRules(next) // the sets of members exist for these
			old.Rules = next.Rules
		}
	}
}

// remoteGroupRules returns the rules of a group that name a remote group.
func remoteGroupRules(g *networks.HostGroup) (rules []networks.SecurityGroupRule) {
	for i := range g.Rules {
		if g.Rules[i].RemoteGroupID != "" {
			rules = append(rules, g.Rules[i])
		}
	}
	return rules
}

// overlapping returns the members that share an address with one of the prefixes. Both lists are
// sorted, and the prefixes are disjoint.
func overlapping(members, prefixes []netip.Prefix) []netip.Prefix {
	var found []netip.Prefix
	for len(members) > 0 && len(prefixes) > 0 {
		switch m := members[0]; {
		case m.Overlaps(prefixes[0]):
			found, members = append(found, m), members[1:]
		case m.Addr().Less(prefixes[0].Addr()):
			members = members[1:]
		default:
			prefixes = prefixes[1:]
		}
	}
	return found
}
