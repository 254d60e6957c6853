package network

import (
	"hash/fnv"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// namespace is a network namespace with its own addresses and routes: the services of a network, a
// router, or a load balancer.
type namespace struct {
	name     string
	forwards bool // packets of others
	links    []link
	routes   []route
	policies []policy
	nat      nat
	balancer *networks.HostBalancer // nil in the other namespaces
}

// link is a veth pair between a bridge and a namespace. Both ends have the same name.
type link struct {
	device     string
	bridge     string
	mac        string // in the namespace
	mtu        int
	addresses  []netip.Prefix
	neighbours map[netip.Addr]string // MAC addresses that are known without asking
	table      int                   // has the routes of an external link; 0 for other links
	announce   bool                  // tells switches regularly where the MAC address is
	generation uint64                // of external addresses, see fence; 0 for others
	bandwidth  bandwidth             // of an external link, or of a balancer
	balances   bool                  // it leads to a balancer, and runBalancers sets it up
}

// sameDevice reports whether the link differs from old, which may be nil, in its neighbours at most.
func (l *link) sameDevice(old *link) bool {
	return old != nil && old.bridge == l.bridge && old.mac == l.mac && old.mtu == l.mtu &&
		slices.Equal(old.addresses, l.addresses) && old.announce == l.announce && old.generation == l.generation &&
		old.bandwidth == l.bandwidth
}

// route sends packets to a next hop, or directly to a device if via is invalid.
type route struct {
	destination netip.Prefix
	via         netip.Addr
	device      string
	table       int
}

// policy selects a routing table. Invalid prefixes match all packets.
type policy struct {
	priority int
	from, to netip.Prefix
	incoming string // device; "" for any
	table    int
	ipv6     bool
	mark     uint32 // of the packet; 0 for any
}

// Addresses of the metadata service.
var (
	metadataIPv4 = netip.MustParseAddr("169.254.169.254")
	metadataIPv6 = netip.MustParseAddr("fe80::a9fe:a9fe")
)

func host(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// addService plans the namespace with the service addresses of a network. Only hosts with ports
// need it.
func (b *planner) addService(n *networks.HostNetwork) {
	if n.ServiceMAC == "" || len(n.Ports) == 0 {
		return
	}
	s := b.segments[n.ID]
	l := link{device: deviceName(servicePrefix, n.ID), bridge: s.bridge, mac: n.ServiceMAC, mtu: n.MTU,
		addresses:  []netip.Prefix{host(metadataIPv4), netip.PrefixFrom(metadataIPv6, 64)},
		neighbours: map[netip.Addr]string{}}
	space := namespace{name: serviceNamespace + string(n.ID)}
	for _, subnet := range n.Subnets {
		i := slices.IndexFunc(n.ServiceIPs, func(ip networks.FixedIP) bool { return ip.SubnetID == subnet.ID })
		if i >= 0 {
			l.addresses = append(l.addresses, netip.PrefixFrom(n.ServiceIPs[i].Address, subnet.CIDR.Bits()))
			continue
		}
		space.routes = append(space.routes, route{destination: subnet.CIDR, device: l.device, table: mainTable})
	}
	for i := range n.Ports {
		for _, ip := range n.Ports[i].FixedIPs {
			l.neighbours[ip.Address] = n.Ports[i].MAC
		}
	}
	for _, a := range append(serviceAddresses(n), metadataIPv4, metadataIPv6) {
		s.neighbours[a] = n.ServiceMAC
	}
	s.forwarding[n.ServiceMAC] = hop{device: l.device}
	space.links = []link{l}
	b.spaces = append(b.spaces, space)
}

func serviceAddresses(n *networks.HostNetwork) []netip.Addr {
	var all []netip.Addr
	for _, ip := range n.ServiceIPs {
		all = append(all, ip.Address)
	}
	return all
}

// tableOf returns the number of the routing table for an id. It does not depend on other tables, so
// a restart of the agent and changes elsewhere keep it.
func tableOf[ID ~string](id ID) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(id))
	return int(h.Sum32()>>1) | 1<<20
}
