package service

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// Addresses that the service device of every network has.
var (
	metadataIPv4 = netip.MustParseAddr("169.254.169.254")
	metadataIPv6 = netip.MustParseAddr("fe80::a9fe:a9fe")
)

// network is what the answers for one network depend on. It never changes.
type network struct {
	*networks.HostNetwork
	routers []networks.HostRouter
	mac     net.HardwareAddr // of the service device
	domain  string           // without a final dot
	names   func() *names    // computed for the first DNS query
}

func newNetwork(n *networks.HostNetwork, routers []networks.HostRouter, domain string) (*network, error) {
	mac, err := net.ParseMAC(n.ServiceMAC)
	if err != nil {
		return nil, fmt.Errorf("network %s has no port for its services: %w", n.ID, err)
	}
	made := &network{HostNetwork: n, routers: routers, mac: mac, domain: strings.Trim(domain, ".")}
	made.names = sync.OnceValue(made.newNames)
	return made, nil
}

// searchList returns the domains of the instances without final dots. The first is the network's own.
func (n *network) searchList() []string {
	if n.Domain == "" {
		return []string{n.domain}
	}
	return []string{strings.TrimSuffix(n.Domain, "."), n.domain}
}

// port returns the port of this host with the MAC address, or nil.
func (n *network) port(mac string) *networks.HostPort {
	i := slices.IndexFunc(n.Ports, func(p networks.HostPort) bool { return p.MAC == mac })
	if i < 0 {
		return nil
	}
	return &n.Ports[i]
}

// portAt returns the port of this host with the address, or nil. Every port has a link-local
// address, too.
func (n *network) portAt(a netip.Addr) *networks.HostPort {
	i := slices.IndexFunc(n.Ports, func(p networks.HostPort) bool {
		return slices.ContainsFunc(p.FixedIPs, func(ip networks.FixedIP) bool { return ip.Address == a }) ||
			linkLocal(p.MAC) == a
	})
	if i < 0 {
		return nil
	}
	return &n.Ports[i]
}

// subnet returns the subnet of an address, or nil.
func (n *network) subnet(ip networks.FixedIP) *networks.Subnet {
	i := slices.IndexFunc(n.Subnets, func(s networks.Subnet) bool { return s.ID == ip.SubnetID })
	if i < 0 {
		return nil
	}
	return &n.Subnets[i]
}

// serviceIP returns the address of the services in a subnet. It is invalid if the subnet had no
// free address.
func (n *network) serviceIP(s *networks.Subnet) netip.Addr {
	for _, ip := range n.ServiceIPs {
		if ip.SubnetID == s.ID {
			return ip.Address
		}
	}
	return netip.Addr{}
}

// nameServers returns the DNS servers for instances in a subnet: its own, or the DNS service of the
// network.
func (n *network) nameServers(s *networks.Subnet) []netip.Addr {
	var own []netip.Addr
	for _, a := range s.NameServers {
		if a.Is4() == s.CIDR.Addr().Is4() && !a.IsUnspecified() {
			own = append(own, a)
		}
	}
	if len(s.NameServers) > 0 {
		return own
	}
	if a := n.serviceIP(s); a.IsValid() {
		return []netip.Addr{a}
	}
	if s.IPVersion() == 4 {
		return []netip.Addr{metadataIPv4}
	}
	return nil
}

var linkLocalPrefix = netip.MustParsePrefix("fe80::/64")

// linkLocal returns the link-local address of a MAC address. Filters allow no other to instances.
func linkLocal(mac string) netip.Addr { return networks.EUI64(linkLocalPrefix, mac) }
