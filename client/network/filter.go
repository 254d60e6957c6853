package network

import (
	"net/netip"
	"sort"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ruleset has the filters of a host. It is a small model of what nftables loads: rule_linux.go
// translates it, and ruleset.allows evaluates it for single packets.
type ruleset struct {
	chains map[string][]rule
	// members has the addresses of each remote security group that rules name.
	members map[structs.SecurityGroupID][]netip.Prefix
	// These maps lead from a device to a chain. Without an entry the device is not filtered.
	local   map[string]string // frames from an instance to the host itself
	source  map[string]string // anti-spoofing, for frames that arrive at a port of a bridge
	egress  map[string]string // frames from an instance
	ingress map[string]string // frames to an instance, or to other hosts

	// gateways has MAC addresses of routers whose neighbours are not all known. Every host has
	// such a router, and only one of them asked, so a neighbour's answer must reach all hosts.
	gateways []string
	// routers has the MAC addresses of routers on physical networks. Frames that leave the host
	// get an address of the host instead, because a switch expects an address at one port only.
	routers []string
	// transits has the transitMAC of each router with egress modes. The gateway host believes the
	// sources of packets that arrive there, so instances must not send to it.
	transits []string

	// tunnels has the identifiers of the VXLAN networks, and peers the hosts that may send into them.
	// Both are sorted.
	tunnels []int
	peers   []netip.Addr
}

// without returns the elements of a that are not in b, each once.
func without[T comparable](a, b []T) []T {
	seen := make(map[T]bool, len(b))
	for _, v := range b {
		seen[v] = true
	}
	var only []T
	for _, v := range a {
		if !seen[v] {
			only, seen[v] = append(only, v), true
		}
	}
	return only
}

// blockedChain drops everything. Ports that must be silent lead to it.
const blockedChain = "blocked"

// unsecuredChain is for frames from ports without port security. Even they must not trigger a fence.
const unsecuredChain = "unsecured"

// verdict is what a rule does with a packet that matches.
type verdict string

// Verdicts. A chain that ends without a verdict returns to the chain that jumped to it; in the
// first chain the packet passes.
const (
	accept  verdict = "accept"
	drop    verdict = "drop"
	jump    verdict = "jump"
	jumpFor verdict = "goto" // without return
	setDSCP verdict = "dscp" // changes the packet, which goes on to the next rule
)

// rule is one rule of a chain.
type rule struct {
	match
	verdict verdict
	chain   string // to jump to
	dscp    uint8  // to set
}

// match is the condition of a rule. Zero values match everything; all others must hold.
type match struct {
	from      string // the port of the bridge at which the frame has arrived
	etherType uint16
	sourceMAC string
	targetMAC string
	broadcast bool // the frame goes to a broadcast or multicast address
	unicast   bool // it does not

	// source and destination of an IP packet. Each implies the IP version.
	source, destination netip.Prefix
	sourceGroup         structs.SecurityGroupID // with etherType
	destinationGroup    structs.SecurityGroupID

	protocol   uint8
	sourcePort uint16
	ports      *portRange // destination
	icmpType   *uint8
	icmpCode   *uint8

	arpRequest bool         // with etherType
	arpSender  netip.Prefix // with etherType
	arpTarget  netip.Addr   // with etherType
	ndTarget   netip.Prefix // of a neighbour solicitation or advertisement

	state connState
	above networks.Rate // of the packets that reach the rule; a single packet is never above it
}

// portRange has both ends.
type portRange struct{ first, last uint16 }

// connState is what conntrack knows about a packet.
type connState string

// States. Packets that begin a connection, and those that conntrack ignores, have none.
const (
	established connState = "established" // or related to a connection
	invalid     connState = "invalid"     // or of a connection that the rules no longer allow
)

// Ethernet types.
const (
	etherIPv4 = 0x0800
	etherARP  = 0x0806
	etherRARP = 0x8035 // QEMU announces a migrated instance with it
	etherIPv6 = 0x86dd
)

// IP protocols.
const (
	protoICMP   = 1
	protoTCP    = 6
	protoUDP    = 17
	protoICMPv6 = 58
)

// ICMPv6 types.
const (
	listenerQuery         = 130
	listenerReport        = 131
	routerSolicitation    = 133
	routerAdvertisement   = 134
	neighbourSolicitation = 135
	neighbourAdvert       = 136
	listenerReport2       = 143
)

// packet is what matches look at.
type packet struct {
	from                 string
	etherType            uint16
	sourceMAC, targetMAC string
	broadcast            bool
	source, destination  netip.Addr
	protocol             uint8
	sourcePort, port     uint16
	icmpType, icmpCode   uint8
	arpRequest           bool
	arpSender, arpTarget netip.Addr
	ndTarget             netip.Addr
	state                connState
}

// matches reports whether the rule applies to the packet.
func (m *match) matches(r *ruleset, p *packet) bool {
	within := func(want netip.Prefix, a netip.Addr) bool { return !want.IsValid() || a.IsValid() && want.Contains(a) }
	member := func(g structs.SecurityGroupID, a netip.Addr) bool {
		// The members are sorted and disjoint, so only the last one that begins at or before a matters.
		all := r.members[g]
		i := sort.Search(len(all), func(i int) bool { return a.Less(all[i].Addr()) })
		return g == "" || i > 0 && all[i-1].Contains(a)
	}
	return (m.from == "" || m.from == p.from) &&
		(m.etherType == 0 || m.etherType == p.etherType) &&
		(m.sourceMAC == "" || m.sourceMAC == p.sourceMAC) &&
		(m.targetMAC == "" || m.targetMAC == p.targetMAC) &&
		(!m.broadcast || p.broadcast) && (!m.unicast || !p.broadcast) &&
		within(m.source, p.source) && within(m.destination, p.destination) &&
		member(m.sourceGroup, p.source) && member(m.destinationGroup, p.destination) &&
		(m.protocol == 0 || m.protocol == p.protocol) &&
		(m.sourcePort == 0 || m.sourcePort == p.sourcePort) &&
		(m.ports == nil || m.ports.first <= p.port && p.port <= m.ports.last) &&
		(m.icmpType == nil || *m.icmpType == p.icmpType) &&
		(m.icmpCode == nil || *m.icmpCode == p.icmpCode) &&
		(!m.arpRequest || p.arpRequest) && within(m.arpSender, p.arpSender) &&
		(!m.arpTarget.IsValid() || m.arpTarget == p.arpTarget) && within(m.ndTarget, p.ndTarget) &&
		(m.state == "" || m.state == p.state) && m.above.PerSecond == 0
}

// allows reports whether a chain lets the packet pass.
func (r *ruleset) allows(chain string, p *packet) bool {
	v, _ := r.evaluate(chain, p)
	return v != drop
}

// evaluate returns the verdict of a chain, and whether there was one.
func (r *ruleset) evaluate(chain string, p *packet) (verdict, bool) {
	for i := range r.chains[chain] {
		rule := &r.chains[chain][i]
		if !rule.matches(r, p) {
			continue
		}
		switch rule.verdict {
		case accept, drop:
			return rule.verdict, true
		case jumpFor:
			return r.evaluate(rule.chain, p)
		case jump:
			if v, final := r.evaluate(rule.chain, p); final {
				return v, true
			}
		}
	}
	return accept, false
}
