package networks

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostView is everything that the network agent of one host has to build: the networks of the ports
// on the host, those of the routers that have their gateway on the host, and the networks that
// routers connect to these. Lists are sorted by id, and ports by MAC address.
type HostView struct {
	Index    uint64        `codec:"i"` // of the state that the view was made from
	Networks []HostNetwork `codec:"n"`
	Groups   []HostGroup   `codec:"g"`
	Routers  []HostRouter  `codec:"r"`
}

// HostNetwork is a network as one host needs it.
type HostNetwork struct {
	ID              structs.NetworkID `codec:"id"`
	ProjectID       structs.ProjectID `codec:"pr"`
	Type            NetworkType       `codec:"t"`
	PhysicalNetwork string            `codec:"phys,omitempty"`
	SegmentationID  int               `codec:"seg,omitempty"`
	MTU             int               `codec:"mtu"`
	External        bool              `codec:"ext,omitempty"`
	Subnets         []Subnet          `codec:"s"` // in the order of their creation
	// Domain is the DNS domain of the network with a final dot; "" for DefaultDomain.
	Domain string `codec:"dom,omitempty"`
	// ServiceMAC and ServiceIPs are those of the port at which each host of the network answers
	// DHCP, DNS and metadata requests. ServiceMAC is "" if no subnet has DHCP.
	ServiceMAC string       `codec:"smac,omitempty"`
	ServiceIPs []FixedIP    `codec:"sips,omitempty"`
	Ports      []HostPort   `codec:"p,omitempty"`
	Remote     []RemotePort `codec:"rp,omitempty"`
	// Peers are the tunnel addresses of the other hosts with ports on the network. They receive
	// copies of broadcast and multicast frames.
	Peers []netip.Addr `codec:"peers,omitempty"`
	// FloodNeighbours is set if ports may use addresses that the state does not know to be theirs,
	// as with VRRP. Hosts then forward requests for neighbours instead of answering them.
	FloodNeighbours bool `codec:"fn,omitempty"`

	// Drops are the provider rules. All networks have the same.
	Drops []Drop `codec:"drops,omitempty"`
}

// HostPort is a port on the host.
type HostPort struct {
	ID           structs.PortID            `codec:"id"`
	ProjectID    structs.ProjectID         `codec:"pr"`
	InstanceID   structs.InstanceID        `codec:"ins,omitempty"`
	Generation   uint64                    `codec:"gen"` // of the binding
	MAC          string                    `codec:"mac"`
	AdminDown    bool                      `codec:"down,omitempty"`
	FixedIPs     []FixedIP                 `codec:"ips"`
	AddressPairs []AddressPair             `codec:"pairs,omitempty"`
	Groups       []structs.SecurityGroupID `codec:"g,omitempty"`
	NoSecurity   bool                      `codec:"nosec,omitempty"`
	DHCPOptions  []DHCPOption              `codec:"dhcp,omitempty"`
	Hostname     string                    `codec:"hn,omitempty"`
	// Inactive marks a port that a live migration will bring here. The host builds it, and forwards
	// nothing to or from it yet.
	Inactive bool    `codec:"in,omitempty"`
	Member   *Member `codec:"job,omitempty"`
	Limits   *Limits `codec:"qos,omitempty"`    // nil without any
	Trunk    bool    `codec:"trunk,omitempty"`  // the port is the parent of a trunk
	Parent   *Parent `codec:"parent,omitempty"` // of a subport, which has no tap device of its own
	// Balancer is set if a load balancer has the port, in place of an instance.
	Balancer *HostBalancer `codec:"lb,omitempty"`

	// Order, Tag and FloatingIPs are for the metadata of the instance.
	Order       int          `codec:"ord,omitempty"` // among the interfaces of the instance
	Tag         string       `codec:"tag,omitempty"`
	FloatingIPs []netip.Addr `codec:"fips,omitempty"`
}

// Device returns the name of the tap device of a port, or of the device that leads to its balancer.
func (p *HostPort) Device() string {
	if p.Balancer != nil {
		return BalancerDevicePrefix + string(p.ID)[:11]
	}
	return DeviceName(p.ID)
}

// DeviceName returns the name of the tap device of a port: tap and the first 11 characters of its
// id, as in Neutron.
func DeviceName(id structs.PortID) string { return "tap" + string(id)[:11] }

// RemotePort is a port on another host.
type RemotePort struct {
	ID        structs.PortID `codec:"id"`
	MAC       string         `codec:"mac"`
	Addresses []netip.Addr   `codec:"ips,omitempty"`
	Tunnel    netip.Addr     `codec:"tun,omitempty"` // of its host
	Hostname  string         `codec:"hn,omitempty"`  // for DNS

	// Group and Rank are the name and the rank of its Member. These fields are empty for RankNone.
	ProjectID structs.ProjectID `codec:"pr,omitempty"`
	Group     string            `codec:"job,omitempty"`
	Rank      Rank              `codec:"rank,omitempty"`
}

// HostGroup is a security group that the ports on the host need: their own groups with rules, and
// the groups that those rules name with members.
type HostGroup struct {
	ID        structs.SecurityGroupID `codec:"id"`
	Name      string                  `codec:"nm,omitempty"` // for the metadata of instances
	Stateless bool                    `codec:"sl,omitempty"`
	Rules     []SecurityGroupRule     `codec:"r,omitempty"`
	Members   []netip.Prefix          `codec:"m,omitempty"` // sorted; once for each port that has it
}

// HostRouter is a router that connects networks of the host. Every host has the same interfaces
// with the same addresses and MAC addresses.
type HostRouter struct {
	ID          structs.RouterID  `codec:"id"`
	ProjectID   structs.ProjectID `codec:"pr,omitempty"`
	AdminDown   bool              `codec:"down,omitempty"`
	Interfaces  []RouterInterface `codec:"if"`
	Routes      []Route           `codec:"rt,omitempty"`
	External    *RouterExternal   `codec:"ext,omitempty"` // nil without a gateway
	FloatingIPs []HostFloatingIP  `codec:"fip,omitempty"`
	Egress      []HostEgress      `codec:"eg,omitempty"`
	Forwarded   []HostForwardedIP `codec:"fwd,omitempty"`
	Blackholes  []Blackhole       `codec:"bh,omitempty"`
}

// RouterInterface connects a router to a network.
type RouterInterface struct {
	PortID    structs.PortID    `codec:"p"`
	NetworkID structs.NetworkID `codec:"n"`
	MAC       string            `codec:"m"`
	Addresses []netip.Prefix    `codec:"a"` // with the prefix length of the subnet
	// Scope4 and Scope6 are the address scopes of the network. A router forwards only between interfaces of
	// one scope. No scope counts as a scope of its own.
	Scope4 structs.AddressScopeID `codec:"s4,omitempty"`
	Scope6 structs.AddressScopeID `codec:"s6,omitempty"`
}

// RouterExternal is the gateway of a router.
type RouterExternal struct {
	NetworkID structs.NetworkID `codec:"n"`
	PortID    structs.PortID    `codec:"p"`
	MAC       string            `codec:"m"`
	Addresses []netip.Prefix    `codec:"a"`
	NextHops  []netip.Addr      `codec:"nh,omitempty"` // gateways of the external subnets
	SNAT      bool              `codec:"snat,omitempty"`
	// Routed has the subnets that SNAT leaves out, because they are in the address scope of the external network.
	Routed []netip.Prefix `codec:"routed,omitempty"`
	// Here is set on the host that has the external addresses, and translates the addresses of
	// ports without a floating IP. The other hosts send such packets to Tunnel.
	Here   bool       `codec:"here,omitempty"`
	Tunnel netip.Addr `codec:"tun,omitempty"`
	// Generation is set with Here. It is higher than that of every host that had the addresses before.
	Generation uint64 `codec:"gen,omitempty"`
	// Reachable is set if this host is connected to the external network.
	Reachable bool    `codec:"re,omitempty"`
	Limits    *Limits `codec:"qos,omitempty"` // only the bandwidth applies; may be nil
}

// HostFloatingIP is a floating IP that this host translates.
type HostFloatingIP struct {
	ID      structs.FloatingIPID `codec:"id"`
	Address netip.Addr           `codec:"a"`
	MAC     string               `codec:"m"` // for the external network
	FixedIP netip.Addr           `codec:"f"`
	// Generation is higher than that of every host that had the address before.
	Generation uint64  `codec:"gen,omitempty"`
	Limits     *Limits `codec:"qos,omitempty"` // only the bandwidth applies; may be nil
}

// ViewOf returns what the network agent of a host has to build.
func ViewOf(r state.Reader, id structs.HostID) *HostView {
	b := viewBuilder{r: r, host: id, networks: map[structs.NetworkID]*HostNetwork{},
		routers: map[structs.RouterID]*Router{}, groups: map[structs.SecurityGroupID]*HostGroup{}}
	for p := range HostPorts(r, id) {
		if p.boundTo(id) {
			b.addNetwork(p.NetworkID)
		}
	}
	for v := range routerTable.Scan(r, "gateway_host", string(id)) {
		b.addRouter(v.ID)
	}
	view := &HostView{Index: r.Index()}
	for _, n := range b.networks { // order-free: sorted below
		view.Networks = append(view.Networks, *n)
	}
	for _, v := range b.routers { // order-free: sorted below
		view.Routers = append(view.Routers, b.router(v))
	}
	for _, g := range b.groups { // order-free: sorted below
		view.Groups = append(view.Groups, *g)
	}
	slices.SortFunc(view.Networks, func(a, b HostNetwork) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(view.Routers, func(a, b HostRouter) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(view.Groups, func(a, b HostGroup) int { return cmp.Compare(a.ID, b.ID) })
	return view
}

// viewBuilder collects the view of one host.
type viewBuilder struct {
	r        state.Reader
	host     structs.HostID
	networks map[structs.NetworkID]*HostNetwork
	routers  map[structs.RouterID]*Router
	groups   map[structs.SecurityGroupID]*HostGroup
}

// boundTo reports whether the port has a binding that the host's network agent has to build.
func (p *Port) boundTo(host structs.HostID) bool {
	here := p.BindingTo(host)
	return here != nil && here.Bound() && !p.Direct()
}

// addNetwork adds a network with its routers, and the networks behind these.
func (b *viewBuilder) addNetwork(id structs.NetworkID) {
	if b.networks[id] != nil {
		return
	}
	h, routers := networkSettings(b.r, id)
	b.networks[id] = h
	for p := range NetworkPorts(b.r, id) {
		if p.listed() {
			b.addPort(h, p)
		}
	}
	for _, router := range routers {
		b.addRouter(router)
	}
}

// networkSettings returns a network without ports and peers, and its routers. It returns nil if the
// network does not exist.
func networkSettings(r state.Reader, id structs.NetworkID) (h *HostNetwork, routers []structs.RouterID) {
	n := GetNetwork(r, id)
	if n == nil {
		return nil, nil
	}
	h = &HostNetwork{ID: n.ID, ProjectID: n.ProjectID, Type: n.Type, PhysicalNetwork: n.PhysicalNetwork,
		SegmentationID: n.SegmentationID, MTU: n.MTU, Domain: n.Domain(), External: n.External}
	for _, s := range SubnetsOf(r, id) {
		h.Subnets = append(h.Subnets, *s)
	}
	h.Drops = providerDrops(r)
	h.FloodNeighbours = portTable.First(r, "floods", string(id)) != nil
	if p := GetPort(r, ServicePortID(id)); p != nil && p.NetworkID == id && p.isServicePort() {
		h.ServiceMAC, h.ServiceIPs = p.MAC, p.FixedIPs
	}
	for p := range NetworkInterfaces(r, id) {
		routers = append(routers, structs.RouterID(p.DeviceID))
	}
	return h, routers
}

func (p *Port) isServicePort() bool { return p.ownService() && p.ID == ServicePortID(p.NetworkID) }

// listed reports whether views have the port among the own or remote ports of its network.
func (p *Port) listed() bool { return !p.isServicePort() && !p.ServesDevice() && !p.Direct() }

// floods reports whether an instance may use other addresses on the port than its fixed IPs.
func (p *Port) floods() bool {
	return (len(p.AddressPairs) > 0 || p.NoSecurity) && !strings.HasPrefix(p.DeviceOwner, "network:")
}

// addPort adds a port of an instance, as one of this host or of another.
func (b *viewBuilder) addPort(h *HostNetwork, p *Port) {
	if p.boundTo(b.host) {
		h.Ports = append(h.Ports, p.onHost(b.host, extrasOf(b.r, p)))
		for _, g := range p.Groups {
			b.addGroup(g, p.NoSecurity)
		}
	}
	if p.Binding.HostID == b.host || !p.Binding.Bound() {
		return
	}
	remote := remotePort(b.r, p)
	h.Remote = append(h.Remote, remote)
	h.addPeer(remote.Tunnel)
}

// portExtras is what the host of a port needs from other tables.
type portExtras struct {
	floatingIPs []netip.Addr
	limits      *Limits
	balancer    *HostBalancer
}

func extrasOf(r state.Reader, p *Port) portExtras {
	return portExtras{floatingIPs: floatingAddresses(r, p.ID), limits: qosLimits(r, qosPolicyOf(r, p)),
		balancer: hostBalancer(r, p)}
}

// onHost returns the port as a host with a binding sees it.
func (p *Port) onHost(host structs.HostID, x portExtras) HostPort {
	down := p.AdminDown || p.Parent != nil && p.Parent.AdminDown
	instance := structs.InstanceID(p.DeviceID)
	if x.balancer != nil {
		instance = ""
	}
	return HostPort{ID: p.ID, ProjectID: p.ProjectID, InstanceID: instance, Balancer: x.balancer,
		Generation: p.BindingTo(host).Generation, MAC: p.MAC, AdminDown: down, FixedIPs: p.FixedIPs,
		AddressPairs: p.AddressPairs, Groups: p.Groups, NoSecurity: p.NoSecurity, DHCPOptions: p.DHCPOptions,
		Hostname: p.HostName(), Inactive: p.Binding.HostID != host, Order: p.Order, Tag: p.Tag,
		FloatingIPs: x.floatingIPs, Limits: x.limits, Trunk: p.IsParent(), Parent: p.Parent, Member: p.Member}
}

func floatingAddresses(r state.Reader, id structs.PortID) (all []netip.Addr) {
	for f := range PortFloatingIPs(r, id) {
		all = append(all, f.Address)
	}
	return all
}

// remotePort returns a bound port as the other hosts see it.
func remotePort(r state.Reader, p *Port) RemotePort {
	remote := RemotePort{ID: p.ID, MAC: p.MAC, Hostname: p.HostName()}
	if m := p.Member; m != nil && m.Rank != RankNone {
		remote.ProjectID, remote.Group, remote.Rank = p.ProjectID, m.Name, m.Rank
	}
	if a := GetAgent(r, p.Binding.HostID); a != nil {
		remote.Tunnel = a.Tunnel
	}
	for _, ip := range p.FixedIPs {
		remote.Addresses = append(remote.Addresses, ip.Address)
	}
	return remote
}

func (n *HostNetwork) addPeer(tunnel netip.Addr) {
	if i, known := slices.BinarySearchFunc(n.Peers, tunnel, netip.Addr.Compare); !known && tunnel.IsValid() {
		n.Peers = slices.Insert(n.Peers, i, tunnel)
	}
}

// addGroup adds a group with its rules, and the members of the groups that these name.
func (b *viewBuilder) addGroup(id structs.SecurityGroupID, unused bool) {
	if unused || b.group(id).Rules != nil {
		return
	}
	g := b.group(id)
	for _, rule := range GroupRules(b.r, id) {
		g.Rules = append(g.Rules, *rule)
		if rule.RemoteGroupID != "" {
			b.addMembers(b.group(rule.RemoteGroupID))
		}
	}
}

// group returns a group of the view, which it adds without rules and members.
func (b *viewBuilder) group(id structs.SecurityGroupID) *HostGroup {
	if b.groups[id] == nil {
		b.groups[id] = groupSettings(b.r, id)
	}
	return b.groups[id]
}

// groupSettings returns a group without rules and members.
func groupSettings(r state.Reader, id structs.SecurityGroupID) *HostGroup {
	if g := GetSecurityGroup(r, id); g != nil {
		return &HostGroup{ID: id, Name: g.Name, Stateless: g.Stateless}
	}
	return &HostGroup{ID: id}
}

// addMembers sets the addresses of the ports in a group.
func (b *viewBuilder) addMembers(g *HostGroup) {
	if g.Members == nil {
		g.Members = groupMembers(b.r, g.ID)
	}
}

func groupMembers(r state.Reader, id structs.SecurityGroupID) (members []netip.Prefix) {
	for p := range GroupPorts(r, id) {
		members = p.appendSources(members)
	}
	slices.SortFunc(members, comparePrefixes)
	return members
}

// appendSources appends the addresses that a port may send from.
func (p *Port) appendSources(list []netip.Prefix) []netip.Prefix {
	for _, ip := range p.FixedIPs {
		list = append(list, netip.PrefixFrom(ip.Address, ip.Address.BitLen()))
	}
	for _, pair := range p.AddressPairs {
		if !pair.NotMember {
			list = append(list, pair.Prefix.Masked())
		}
	}
	return list
}

func comparePrefixes(a, b netip.Prefix) int {
	return cmp.Or(a.Addr().Compare(b.Addr()), cmp.Compare(a.Bits(), b.Bits()))
}

// addRouter adds a router, and those of its networks that the host can carry.
func (b *viewBuilder) addRouter(id structs.RouterID) {
	v := GetRouter(b.r, id)
	if v == nil || b.routers[id] != nil { // the owner of a network can give a port any device id
		return
	}
	b.routers[id] = v
	for _, network := range b.routerNetworks(v) {
		b.addNetwork(network)
	}
}

// routerNetworks returns the networks of a router that the host can carry.
func (b *viewBuilder) routerNetworks(v *Router) (ids []structs.NetworkID) {
	for _, p := range RouterInterfaces(b.r, v.ID) {
		if b.reachable(p.NetworkID) {
			ids = append(ids, p.NetworkID)
		}
	}
	if v.ExternalID != "" && b.reachable(v.ExternalID) {
		ids = append(ids, v.ExternalID)
	}
	return ids
}

// reachable reports whether this host can be connected to the network.
func (b *viewBuilder) reachable(id structs.NetworkID) bool {
	a := GetAgent(b.r, b.host)
	return a != nil && a.Refuses(GetNetwork(b.r, id)) == ""
}

func (b *viewBuilder) router(v *Router) HostRouter {
	h := HostRouter{ID: v.ID, ProjectID: v.ProjectID, AdminDown: v.AdminDown, Routes: v.Routes,
		Blackholes: v.Blackholes(b.r)}
	for _, p := range RouterInterfaces(b.r, v.ID) {
		h.Interfaces = append(h.Interfaces, RouterInterface{p.ID, p.NetworkID, p.MAC, b.prefixes(p),
			NetworkScope(b.r, p.NetworkID, 4), NetworkScope(b.r, p.NetworkID, 6)})
	}
	gateway := GatewayPort(b.r, v.ID)
	if gateway == nil {
		return h
	}
	h.Egress = hostEgress(b.r, v)
	// A gateway without an address is on no host, which would neither translate nor filter its packets.
	addressed := len(gateway.FixedIPs) > 0
	h.External = &RouterExternal{NetworkID: v.ExternalID, PortID: gateway.ID, MAC: gateway.MAC,
		Addresses: b.prefixes(gateway), SNAT: !v.NoSNAT, Here: addressed && v.GatewayHostID == b.host,
		Reachable: b.reachable(v.ExternalID), Routed: routedSubnets(b.r, v), Limits: qosLimits(b.r, v.QoSPolicyID)}
	for s := range NetworkSubnets(b.r, v.ExternalID) {
		if s.Gateway.IsValid() {
			h.External.NextHops = append(h.External.NextHops, s.Gateway)
		}
	}
	if h.External.Here {
		h.External.Generation = max(v.ModifyIndex, gateway.ModifyIndex)
	} else if a := GetAgent(b.r, v.GatewayHostID); a != nil && addressed {
		h.External.Tunnel = a.Tunnel
	}
	for f := range routerFloatingIPs(b.r, v.ID) {
		if f.Forwards() && h.External.Here {
			h.addForwarded(b.r, v, f)
		}
		host, generation := floatingHost(b.r, v, f)
		if p := GetPort(b.r, floatingPortID(f.ID)); host == b.host && p != nil && floats(h.Egress, f.FixedIP) {
			h.FloatingIPs = append(h.FloatingIPs, HostFloatingIP{f.ID, f.Address, p.MAC, f.FixedIP, generation,
				qosLimits(b.r, f.QoSPolicyID)})
		}
	}
	return h
}

// floatingHost returns the host that translates a floating IP: the host of the port, if it is
// connected to the external network, otherwise the gateway host of the router. generation is the
// newest log index of the records that decide this.
func floatingHost(r state.Reader, v *Router, f *FloatingIP) (host structs.HostID, generation uint64) {
	p := GetPort(r, f.PortID)
	if p == nil {
		return "", 0
	}
	generation = max(f.ModifyIndex, p.ModifyIndex)
	if a := GetAgent(r, p.Binding.HostID); a != nil && p.Binding.Bound() {
		if generation = max(generation, a.ModifyIndex); a.Carries(GetNetwork(r, f.NetworkID)) {
			return a.HostID, generation
		}
	}
	return v.GatewayHostID, max(generation, v.ModifyIndex)
}

// prefixes returns the addresses of a port with the prefix length of their subnets.
func (b *viewBuilder) prefixes(p *Port) []netip.Prefix {
	var all []netip.Prefix
	for _, ip := range p.FixedIPs {
		if s := GetSubnet(b.r, ip.SubnetID); s != nil {
			all = append(all, netip.PrefixFrom(ip.Address, s.CIDR.Bits()))
		}
	}
	return all
}
