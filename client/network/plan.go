package network

import (
	"cmp"
	"net/netip"
	"slices"
	"sort"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// plan is what a host has to build for a view. Those of planChange leave out most ports.
type plan struct {
	view       *networks.HostView // with all ports
	segments   []segment          // sorted by network id
	namespaces []namespace        // sorted by name
	filters    ruleset
	fences     []fence
}

// segment returns the segment of a network, or nil. p may be nil.
func (p *plan) segment(id structs.NetworkID) *segment {
	if p == nil {
		return nil
	}
	i, found := sort.Find(len(p.segments), func(i int) int { return cmp.Compare(id, p.segments[i].network.ID) })
	if !found {
		return nil
	}
	return &p.segments[i]
}

// namespace returns the namespace with a name, or nil. p may be nil.
func (p *plan) namespace(name string) *namespace {
	if p == nil {
		return nil
	}
	i, found := sort.Find(len(p.namespaces), func(i int) int { return cmp.Compare(name, p.namespaces[i].name) })
	if !found {
		return nil
	}
	return &p.namespaces[i]
}

// devices returns the names of the plan's devices in the host's namespace.
func (p *plan) devices() map[string]bool {
	names := map[string]bool{}
	for i := range p.segments {
		s := &p.segments[i]
		names[s.bridge], names[s.uplink.device] = true, true
		if s.uplink.kind == networks.TypeFlat {
			names[deviceName(physicalPrefix, s.network.ID)] = true
		}
		for _, t := range s.taps {
			names[t.device] = true
			if t.tag.parent != "" {
				names[deviceName(subportPrefix, t.port)] = true
			}
			if queue := t.queue(); queue != "" {
				names[queue] = true
			}
		}
	}
	for i := range p.namespaces {
		for _, l := range p.namespaces[i].links {
			names[l.device] = true
		}
	}
	return names
}

// segment is a network on this host: a bridge and its ports.
type segment struct {
	network *networks.HostNetwork
	routers []networks.HostRouter // with an interface on the network
	bridge  string
	mtu     int
	uplink  uplink
	taps    []tap
	// peers are the hosts behind a VXLAN uplink that receive copies of flooded frames.
	peers []netip.Addr
	// forwarding has the port of the bridge for each known MAC address.
	forwarding map[string]hop
	// neighbours has the MAC address for each known IP address. The bridge answers requests for
	// those behind the uplink. Empty if requests must reach the other hosts.
	neighbours map[netip.Addr]string
}

// uplink is the port of a bridge that leads to other hosts. A local network has none.
type uplink struct {
	device   string
	kind     networks.NetworkType
	id       int        // VXLAN network identifier or VLAN tag
	tunnel   netip.Addr // address of this host, of a VXLAN uplink
	physical string     // the host's bridge, of a flat or VLAN uplink
	flood    bool       // frames to unknown MAC addresses go to the other hosts
}

// sameBridge reports whether the bridge and the uplink are as in old, which may be nil.
func (s *segment) sameBridge(old *segment) bool {
	return old != nil && old.mtu == s.mtu && old.uplink == s.uplink
}

// tap is the device that connects an instance.
type tap struct {
	device string
	port   structs.PortID
	bridge string
	mtu    int
	flood  bool // the instance may use further MAC addresses

	bandwidth bandwidth
	tag       tag
}

// hop is the way to a MAC address: a port of the bridge, and behind a VXLAN uplink the address of
// the host.
type hop struct {
	device string
	tunnel netip.Addr
}

// planner computes a plan.
type planner struct {
	cfg      *Config
	view     *networks.HostView
	segments map[structs.NetworkID]*segment
	spaces   []namespace
	fences   []fence
}

func newPlan(view *networks.HostView, cfg *Config) *plan {
	b := planner{cfg: cfg, view: view, segments: map[structs.NetworkID]*segment{}}
	for i := range view.Networks {
		n := &view.Networks[i]
		b.segments[n.ID] = b.newSegment(n)
	}
	for i := range view.Networks {
		b.addService(&view.Networks[i])
	}
	for i := range view.Routers {
		if !view.Routers[i].AdminDown {
			b.addRouter(&view.Routers[i])
		}
	}
	slices.SortFunc(b.spaces, func(a, b namespace) int { return cmp.Compare(a.name, b.name) })
	p := &plan{view: view, namespaces: b.spaces, filters: newRuleset(view), fences: b.fences}
	for i := range view.Networks {
		p.segments = append(p.segments, *b.segments[view.Networks[i].ID])
	}
	return p
}

// newSegment plans the bridge of a network with its taps and the ports on other hosts.
func (b *planner) newSegment(n *networks.HostNetwork) *segment {
	s := &segment{network: n, bridge: deviceName(bridgePrefix, n.ID), mtu: n.MTU, uplink: b.newUplink(n),
		peers: n.Peers, forwarding: map[string]hop{}, neighbours: map[netip.Addr]string{}}
	for i := range n.Ports {
		p := &n.Ports[i]
		if p.Balancer != nil {
			b.addBalancer(s, p)
		} else {
			s.taps = append(s.taps, tap{device: p.Device(), port: p.ID, bridge: s.bridge, mtu: s.mtu,
				flood: p.NoSecurity || hasOtherMAC(p), bandwidth: bandwidthOf(p.Limits), tag: tagOf(p)})
		}
		if p.Inactive {
			continue // its MAC address is on another host
		}
		s.forwarding[p.MAC] = hop{device: p.Device()}
		for _, ip := range p.FixedIPs {
			s.neighbours[ip.Address] = p.MAC
		}
	}
	for i := range n.Remote {
		p := &n.Remote[i]
		if n.Type == networks.TypeVXLAN && p.Tunnel.IsValid() {
			s.forwarding[p.MAC] = hop{s.uplink.device, p.Tunnel}
		}
		for _, a := range p.Addresses {
			s.neighbours[a] = p.MAC
		}
	}
	return s
}

func hasOtherMAC(p *networks.HostPort) bool {
	return slices.ContainsFunc(p.AddressPairs, func(a networks.AddressPair) bool {
		return a.MAC != "" && a.MAC != p.MAC
	})
}

func (b *planner) newUplink(n *networks.HostNetwork) uplink {
	u := uplink{kind: n.Type, id: n.SegmentationID, physical: b.cfg.BridgeMappings[n.PhysicalNetwork]}
	switch n.Type {
	case networks.TypeVXLAN:
		u.device, u.tunnel, u.flood = deviceName(vxlanPrefix, n.ID), b.cfg.Tunnel, n.FloodNeighbours
	case networks.TypeVLAN:
		u.device, u.flood = deviceName(vlanPrefix, n.ID), true
	case networks.TypeFlat:
		u.device, u.flood = deviceName(uplinkPrefix, n.ID), true
	}
	return u
}

// suppress reports whether the bridge answers requests for the neighbours behind the uplink. It
// does not if ports may have addresses that the servers do not know, and not for physical networks.
func (s *segment) suppress() bool {
	return s.uplink.kind == networks.TypeVXLAN && !s.network.FloodNeighbours
}

// missingAll gives one reason for all types of networks.
func missingAll(why string) map[networks.NetworkType]string {
	return map[networks.NetworkType]string{networks.TypeLocal: why, networks.TypeFlat: why, networks.TypeVLAN: why,
		networks.TypeVXLAN: why}
}
