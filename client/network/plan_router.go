package network

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Routing tables of routers, and the order in which policies select them. The main table has the
// subnets of the router and its extra routes.
const (
	mainTable     = 254
	externalTable = 100 // the way out for packets without a floating IP

	metadataPriority = 50
	mainPriority     = 100
	floatingPriority = 200
	natPriority      = 250
	externalPriority = 300
)

// nat is the translation of IPv4 addresses by a router.
type nat struct {
	// floating has the fixed IP for each floating IP.
	floating map[netip.Addr]netip.Addr
	// forwarded has the floating IPs with port forwardings.
	forwarded []netip.Addr
	forwards  []forward
	// external replaces the source address of other packets that leave by the gateway. Invalid
	// keeps it.
	external netip.Addr
	snat     bool           // the router translates sources, on this host or another
	inside   []netip.Prefix // IPv4 subnets of the router
	routed   []netip.Prefix // those of inside that keep their addresses in spite of snat
	inside6  []netip.Prefix
	gateway  []netip.Prefix // addresses of the gateway, if it is on this host
	egress   egress
	// verdicts is empty unless the router has blackholes.
	verdicts []routeVerdict
	// scopes4 and scopes6 have the devices of the interfaces by their address scope. Each is nil unless the
	// router has several scopes of that IP version.
	scopes4, scopes6 [][]string
	transit6         netip.Addr // is for IPv6 what transitNextHop is for IPv4
}

// transitNextHop stands for the gateway host in the routes of the other hosts. Nothing has the
// address: a permanent neighbour entry gives its MAC address.
var transitNextHop = netip.MustParseAddr("169.254.0.1")

// transitMAC returns the MAC address at which the gateway host of a router receives packets from
// the other hosts. The MAC address of the router's interface always means the router on the same
// host.
func transitMAC(id structs.RouterID) string {
	sum := sha256.Sum256([]byte("transit " + string(id)))
	return localMAC(sum[:])
}

// localMAC makes a unicast, locally administered MAC address of a hash.
func localMAC(hash []byte) string {
	return net.HardwareAddr(append([]byte{hash[0]&^1 | 2}, hash[1:6]...)).String()
}

// linkLocal returns the link-local address that the kernel derives from a MAC address.
func linkLocal(mac string) netip.Addr { return networks.EUI64(netip.MustParsePrefix("fe80::/64"), mac) }

// withLinkLocal adds the link-local address for a MAC address. The kernel would add it some time
// after the start of the device.
func withLinkLocal(addresses []netip.Prefix, mac string) []netip.Prefix {
	return append(slices.Clone(addresses), netip.PrefixFrom(linkLocal(mac), 64))
}

// addRouter plans the namespace of a router.
func (b *planner) addRouter(r *networks.HostRouter) {
	space := namespace{name: routerNamespace + string(r.ID), forwards: true,
		policies: []policy{{priority: mainPriority, table: mainTable},
			{priority: mainPriority, table: mainTable, ipv6: true}}}
	for i := range r.Interfaces {
		b.addInterface(&space, &r.Interfaces[i])
	}
	for _, i := range r.Interfaces {
		if s := b.segments[i.NetworkID]; s != nil && !slices.ContainsFunc(s.routers,
			func(o networks.HostRouter) bool { return o.ID == r.ID }) {
			s.routers = append(s.routers, *r)
		}
	}
	if r.External != nil && len(space.links) > 0 {
		space.nat.snat, space.nat.routed = r.External.SNAT, r.External.Routed
		b.addExternal(&space, r)
		b.addFloatingIPs(&space, r)
	}
	b.addExtraRoutes(&space, r)
	b.addEgress(&space, r)
	space.nat.verdicts = routeVerdicts(r)
	space.nat.scopes4, space.nat.scopes6 = devicesByScope(r, true), devicesByScope(r, false)
	space.nat.transit6 = linkLocal(transitMAC(r.ID))
	b.spaces = append(b.spaces, space)
}

// devicesByScope returns nat.scopes4 or nat.scopes6.
func devicesByScope(r *networks.HostRouter, ipv4 bool) (groups [][]string) {
	devices := map[structs.AddressScopeID][]string{}
	for _, i := range r.Interfaces {
		scope := i.Scope6
		if ipv4 {
			scope = i.Scope4
		}
		if slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return p.Addr().Is4() == ipv4 }) {
			devices[scope] = append(devices[scope], deviceName(routerPrefix, i.PortID))
		}
	}
	if len(devices) < 2 {
		return nil
	}
	for _, scope := range slices.Sorted(maps.Keys(devices)) {
		groups = append(groups, devices[scope])
	}
	return groups
}

// addInterface connects the router to a network.
func (b *planner) addInterface(space *namespace, i *networks.RouterInterface) {
	s := b.segments[i.NetworkID]
	if s == nil {
		return
	}
	l := link{device: deviceName(routerPrefix, i.PortID), bridge: s.bridge, mac: i.MAC, mtu: s.mtu,
		addresses: withLinkLocal(i.Addresses, i.MAC), neighbours: b.neighboursOf(s.network, i)}
	s.forwarding[i.MAC] = hop{device: l.device}
	for _, a := range i.Addresses {
		s.neighbours[a.Addr()] = i.MAC
		if a.Addr().Is4() {
			space.nat.inside = append(space.nat.inside, a.Masked())
		} else {
			space.nat.inside6 = append(space.nat.inside6, a.Masked())
		}
	}
	s.neighbours[linkLocal(i.MAC)] = i.MAC
	b.addMetadataRoute(space, s.network, l.device)
	space.links = append(space.links, l)
}

// neighboursOf returns the MAC addresses of the ports that the interface reaches.
func (b *planner) neighboursOf(n *networks.HostNetwork, i *networks.RouterInterface) map[netip.Addr]string {
	known := map[netip.Addr]string{}
	add := func(a netip.Addr, mac string) {
		if slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool {
			return p.Masked().Contains(a) && p.Addr() != a
		}) {
			known[a] = mac
		}
	}
	for _, p := range n.Ports {
		if p.Inactive {
			continue // it is among the remote ports
		}
		for _, ip := range p.FixedIPs {
			add(ip.Address, p.MAC)
		}
	}
	for _, p := range n.Remote {
		for _, a := range p.Addresses {
			add(a, p.MAC)
		}
	}
	if len(n.Ports) > 0 {
		for _, a := range serviceAddresses(n) {
			add(a, n.ServiceMAC)
		}
	}
	for _, r := range b.view.Routers {
		for _, other := range r.Interfaces {
			if other.NetworkID != n.ID || other.PortID == i.PortID {
				continue
			}
			for _, a := range other.Addresses {
				add(a.Addr(), other.MAC)
			}
		}
	}
	return known
}

// addMetadataRoute leads metadata requests, which instances may send to their gateway, to the
// service address of the network that they come from.
func (b *planner) addMetadataRoute(space *namespace, n *networks.HostNetwork, device string) {
	i := slices.IndexFunc(n.ServiceIPs, func(ip networks.FixedIP) bool { return ip.Address.Is4() })
	if i < 0 || len(n.Ports) == 0 {
		return
	}
	table := tableOf(device)
	space.routes = append(space.routes, route{destination: host(metadataIPv4), via: n.ServiceIPs[i].Address,
		device: device, table: table})
	space.policies = append(space.policies, policy{priority: metadataPriority, to: host(metadataIPv4), incoming: device,
		table: table})
}

// transit returns the interface by whose network the other hosts reach the gateway host. All hosts
// choose the same.
func (b *planner) transit(r *networks.HostRouter) *networks.RouterInterface {
	var best *networks.RouterInterface
	for i := range r.Interfaces {
		one := &r.Interfaces[i]
		if b.segments[one.NetworkID] != nil && (best == nil || b.transitOrder(one) < b.transitOrder(best)) {
			best = one
		}
	}
	return best
}

// transitOrder prefers tunnels. Switches of physical networks have to learn where the gateway is.
func (b *planner) transitOrder(i *networks.RouterInterface) string {
	if b.segments[i.NetworkID].uplink.kind == networks.TypeVXLAN {
		return "0" + string(i.PortID)
	}
	return "1" + string(i.PortID)
}

// addExternal connects the router to its external network: directly on the gateway host, and by the
// gateway host elsewhere.
func (b *planner) addExternal(space *namespace, r *networks.HostRouter) {
	for _, ipv6 := range []bool{false, true} {
		space.policies = append(space.policies, policy{priority: externalPriority, table: externalTable, ipv6: ipv6})
	}
	transit := b.transit(r)
	overTunnel := transit != nil && b.segments[transit.NetworkID].uplink.kind == networks.TypeVXLAN
	switch {
	case r.External.Here && b.segments[r.External.NetworkID] != nil:
		b.addGateway(space, r)
		if transit != nil {
			s := b.segments[transit.NetworkID]
			l := link{device: deviceName(transitPrefix, r.ID), bridge: s.bridge, mac: transitMAC(r.ID), mtu: s.mtu,
				announce: !overTunnel}
			s.forwarding[l.mac] = hop{device: l.device}
			space.links = append(space.links, l)
		}
	case transit != nil && (r.External.Tunnel.IsValid() || !overTunnel):
		s, mac := b.segments[transit.NetworkID], transitMAC(r.ID)
		if overTunnel {
			s.forwarding[mac] = hop{s.uplink.device, r.External.Tunnel}
		}
		b.answerGateway(r)
		i := slices.IndexFunc(space.links, func(l link) bool {
			return l.device == deviceName(routerPrefix, transit.PortID)
		})
		l := &space.links[i]
		l.neighbours[transitNextHop], l.neighbours[linkLocal(mac)] = mac, mac
		space.routes = append(space.routes,
			route{destination: everyIPv4, via: transitNextHop, device: l.device, table: externalTable},
			route{destination: everyIPv6, via: linkLocal(mac), device: l.device, table: externalTable})
	}
}

// answerGateway sends broadcasts to the gateway host, too, where neighbours may have unknown
// addresses. The router there asks for them, even if the host has no ports on the network.
func (b *planner) answerGateway(r *networks.HostRouter) {
	for _, i := range r.Interfaces {
		s := b.segments[i.NetworkID]
		if s != nil && s.uplink.flood && s.uplink.kind == networks.TypeVXLAN &&
			!slices.Contains(s.peers, r.External.Tunnel) {
			s.peers = append(slices.Clone(s.peers), r.External.Tunnel)
		}
	}
}

var (
	everyIPv4 = netip.MustParsePrefix("0.0.0.0/0")
	everyIPv6 = netip.MustParsePrefix("::/0")
)

// addGateway gives this host the external addresses of the router.
func (b *planner) addGateway(space *namespace, r *networks.HostRouter) {
	e := r.External
	s := b.segments[e.NetworkID]
	l := link{device: deviceName(gatewayPrefix, e.PortID), bridge: s.bridge, mac: e.MAC, mtu: s.mtu,
		addresses: withLinkLocal(e.Addresses, e.MAC), table: externalTable, generation: e.Generation,
		bandwidth: bandwidthOf(e.Limits)}
	s.forwarding[e.MAC] = hop{device: l.device}
	space.nat.gateway = e.Addresses
	for _, a := range e.Addresses {
		b.addFence(s, a.Addr(), e.Generation, e.MAC, transitMAC(r.ID))
		if a.Addr().Is4() && e.SNAT && !space.nat.external.IsValid() {
			space.nat.external = a.Addr()
		}
	}
	space.routes = append(space.routes, externalRoutes(s.network, e, l.device, externalTable)...)
	space.links = append(space.links, l)
}

// externalRoutes returns the routes to the subnets of the external network, and beyond.
func externalRoutes(n *networks.HostNetwork, e *networks.RouterExternal, device string, table int) []route {
	var routes []route
	for _, s := range n.Subnets {
		routes = append(routes, route{destination: s.CIDR, device: device, table: table})
	}
	for _, every := range []netip.Prefix{everyIPv4, everyIPv6} {
		i := slices.IndexFunc(e.NextHops, func(a netip.Addr) bool { return a.Is4() == every.Addr().Is4() })
		if i >= 0 {
			routes = append(routes, route{destination: every, via: e.NextHops[i], device: device, table: table})
		}
	}
	return routes
}

// addFloatingIPs connects the floating IPs that this host translates. Each has its own MAC address
// on the external network, which it keeps when it moves to another host.
func (b *planner) addFloatingIPs(space *namespace, r *networks.HostRouter) {
	s := b.segments[r.External.NetworkID]
	if s == nil {
		return
	}
	space.nat.floating = map[netip.Addr]netip.Addr{}
	for _, f := range r.FloatingIPs {
		table := b.addFloatingLink(space, r, s, &f)
		space.policies = append(space.policies, policy{priority: floatingPriority, from: host(f.FixedIP), table: table})
		space.nat.floating[f.Address] = f.FixedIP
	}
	b.addForwarded(space, r, s)
	if len(r.FloatingIPs) > 0 && !r.External.Here {
		// The router's own ICMP errors have a floating IP as their source, which the gateway host drops.
		space.policies = append(space.policies, policy{priority: floatingPriority + 1, incoming: "lo",
			table: tableOf(r.FloatingIPs[0].ID)})
	}
}

// addFloatingLink connects a floating IP to the external network s, and returns its routing table.
func (b *planner) addFloatingLink(space *namespace, r *networks.HostRouter, s *segment,
	f *networks.HostFloatingIP) int {
	table := tableOf(f.ID)
	l := link{device: deviceName(floatingPrefix, f.ID), bridge: s.bridge, mac: f.MAC, mtu: s.mtu,
		addresses: []netip.Prefix{host(f.Address)}, table: table, generation: f.Generation,
		bandwidth: bandwidthOf(f.Limits)}
	b.addFence(s, f.Address, f.Generation, f.MAC)
	s.forwarding[f.MAC] = hop{device: l.device}
	space.links = append(space.links, l)
	space.routes = append(space.routes, externalRoutes(s.network, r.External, l.device, table)...)
	return table
}

// addExtraRoutes adds the routes that users gave to the router. Those with a next hop on the
// external network go into the tables of the gateway and of each floating IP.
func (b *planner) addExtraRoutes(space *namespace, r *networks.HostRouter) {
	// A second route to a destination would replace the first one, or that of a connected subnet.
	routed := map[netip.Prefix]bool{}
	for _, i := range r.Interfaces {
		for _, a := range i.Addresses {
			routed[a.Masked()] = true
		}
	}
	for _, extra := range r.Routes {
		to := extra.Destination.Masked()
		if routed[to] {
			continue
		}
		routed[to] = true
		for _, l := range space.links {
			if !l.leadsTo(extra.NextHop, r) {
				continue
			}
			table := cmp.Or(l.table, mainTable)
			space.routes = slices.DeleteFunc(space.routes, func(o route) bool {
				return o.destination == to && o.table == table // the default route of the external subnet
			})
			space.routes = append(space.routes, route{to, extra.NextHop, l.device, table})
		}
	}
}

// leadsTo reports whether a next hop is on the network of a router's link.
func (l *link) leadsTo(hop netip.Addr, r *networks.HostRouter) bool {
	subnets := l.addresses
	if l.table != 0 && hop.Is4() {
		subnets = r.External.Addresses // a floating IP has no subnet of its own
	}
	return slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(hop) })
}
