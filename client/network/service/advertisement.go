package service

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/ndp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const routerSolicitation = 133 // type of the ICMPv6 message

// Times between two advertisements, as Neutron's.
const (
	minInterval = 30 * time.Second
	maxInterval = 100 * time.Second
)

// routerLifetime is the time after which instances without advertisements lose their default route.
// It leaves half an hour to repair an agent.
const routerLifetime = 30 * time.Minute

// prefixLifetime is the time after which instances without advertisements lose their address.
const prefixLifetime = 24 * time.Hour

// minMTU is the smallest MTU of an IPv6 network.
const minMTU = 1280

// maxNameServers is how many DNS servers the resolvers of instances use.
const maxNameServers = 3

var (
	allNodes    = netip.MustParseAddr("ff02::1")
	allNodesMAC = net.HardwareAddr{0x33, 0x33, 0, 0, 0, 1}
)

// advertisement is what a router tells the instances of a network.
type advertisement struct {
	mac     string // of the router's interface
	message ndp.RouterAdvertisement
}

// interval returns the time until the next advertisements.
func interval() time.Duration { return minInterval + rand.N(maxInterval-minInterval) }

// answerSolicitation returns the advertisements of all routers for the sender of a frame.
func (n *network) answerSolicitation(f *frame) []*frame {
	if f.payload[0] != routerSolicitation {
		return nil
	}
	to := f.from.Addr()
	if to.IsUnspecified() { // the sender has no address yet
		to = allNodes
	}
	var replies []*frame
	for _, a := range n.advertisements() {
		if reply := a.frame(f.source, to); reply != nil {
			replies = append(replies, reply)
		}
	}
	return replies
}

// frame returns an advertisement as its router sends it.
func (a *advertisement) frame(target net.HardwareAddr, to netip.Addr) *frame {
	message, err := ndp.MarshalMessage(&a.message)
	mac, invalid := net.ParseMAC(a.mac)
	if err != nil || invalid != nil {
		return nil
	}
	return &frame{source: mac, target: target, protocol: protoICMPv6,
		from: netip.AddrPortFrom(linkLocal(a.mac), 0), to: netip.AddrPortFrom(to, 0), payload: message}
}

// advertisements returns one advertisement for each router with an interface in a subnet that wants
// them.
func (n *network) advertisements() []advertisement {
	var all []advertisement
	for i := range n.routers {
		if n.routers[i].AdminDown {
			continue
		}
		for _, one := range n.routers[i].Interfaces {
			if one.NetworkID != n.ID {
				continue
			}
			if subnets := n.advertised(one, n.routers[i].ProjectID); len(subnets) > 0 {
				all = append(all, n.advertisement(one.MAC, subnets))
			}
		}
	}
	return all
}

// advertised returns the subnets that an interface of a router advertises. On a shared network,
// any project can connect its router to a port. Such a router must not attract the packets of others.
func (n *network) advertised(i networks.RouterInterface, owner structs.ProjectID) []*networks.Subnet {
	var subnets []*networks.Subnet
	for j := range n.Subnets {
		s := &n.Subnets[j]
		if s.RAMode != "" && slices.ContainsFunc(i.Addresses, func(a netip.Prefix) bool {
			return a.Addr() == s.Gateway || owner == n.ProjectID && s.CIDR.Contains(a.Addr())
		}) {
			subnets = append(subnets, s)
		}
	}
	return subnets
}

func (n *network) advertisement(mac string, subnets []*networks.Subnet) advertisement {
	a := advertisement{mac: mac, message: ndp.RouterAdvertisement{CurrentHopLimit: 64, RouterLifetime: routerLifetime}}
	add := func(o ndp.Option) { a.message.Options = append(a.message.Options, o) }
	hw, _ := net.ParseMAC(mac)
	add(&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: hw})
	if n.MTU >= minMTU {
		add(ndp.NewMTU(uint32(n.MTU)))
	}
	var servers []netip.Addr
	for _, s := range subnets {
		switch s.RAMode {
		case networks.ModeStateful:
			a.message.ManagedConfiguration = true
		case networks.ModeStateless:
			a.message.OtherConfiguration = true
		}
		add(&ndp.PrefixInformation{Prefix: s.CIDR.Masked().Addr(), PrefixLength: uint8(s.CIDR.Bits()), OnLink: true,
			AutonomousAddressConfiguration: s.RAMode != networks.ModeStateful,
			ValidLifetime:                  prefixLifetime, PreferredLifetime: prefixLifetime})
		for _, server := range n.nameServers(s) {
			if !slices.Contains(servers, server) && len(servers) < maxNameServers {
				servers = append(servers, server)
			}
		}
	}
	if len(servers) > 0 {
		add(&ndp.RecursiveDNSServer{Lifetime: routerLifetime, Servers: servers})
	}
	add(&ndp.DNSSearchList{Lifetime: routerLifetime, DomainNames: n.searchList()})
	return a
}

// withdrawn returns advertisements that end the default routes by routers that do not advertise any
// more.
func withdrawn(old, now []advertisement) []advertisement {
	var all []advertisement
	for _, a := range old {
		if !slices.ContainsFunc(now, func(b advertisement) bool { return a.mac == b.mac }) {
			a.message.RouterLifetime, a.message.Options = 0, nil
			all = append(all, a)
		}
	}
	return all
}
