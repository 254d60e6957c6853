package guestdata

import (
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// linkTypes are the types of interfaces that guests know. Others are "phy".
var linkTypes = []string{"bridge", "dvs", "hw_veb", "hyperv", "ovs", "tap", "vhostuser", "vif"}

// networkDataFile is network_data.json.
type networkDataFile struct {
	Links    []link           `json:"links"`
	Networks []any            `json:"networks"`
	Services []networkService `json:"services"`
}

type link struct {
	ID     string         `json:"id"`
	PortID structs.PortID `json:"vif_id"`
	Type   string         `json:"type"`
	MTU    *int           `json:"mtu"` // nil if DHCP tells it
	MAC    string         `json:"ethernet_mac_address"`
}

// addressNetwork says that an interface has an address. Guests get the address by DHCP if it is not
// part of a staticNetwork.
type addressNetwork struct {
	ID        string            `json:"id"`
	Type      string            `json:"type"`
	Link      string            `json:"link"`
	NetworkID structs.NetworkID `json:"network_id"`
}

type staticNetwork struct {
	addressNetwork
	Address  netip.Addr       `json:"ip_address"`
	Netmask  string           `json:"netmask"`
	Routes   []networkRoute   `json:"routes"`
	Services []networkService `json:"services"`
}

type networkRoute struct {
	Network netip.Addr `json:"network"`
	Netmask string     `json:"netmask"`
	Gateway netip.Addr `json:"gateway"`
}

type networkService struct {
	Type    string     `json:"type"`
	Address netip.Addr `json:"address"`
}

// networkData returns the content of network_data.json. An interface without an address is left
// out. For each IP version an interface has only its first address: the format allows no more.
func (g *Guest) networkData() any {
	if len(g.Interfaces) == 0 {
		return struct{}{}
	}
	data := &networkDataFile{Links: []link{}, Networks: []any{}, Services: []networkService{}}
	for i := range g.Interfaces {
		data.add(&g.Interfaces[i])
	}
	return data
}

func (d *networkDataFile) add(i *Interface) {
	addresses := i.firstAddresses()
	if len(addresses) == 0 {
		return
	}
	l := link{ID: i.Device, PortID: i.PortID, Type: i.Type, MTU: i.staticMTU(), MAC: i.MAC}
	if l.ID == "" {
		l.ID = "interface" + strconv.Itoa(len(d.Links))
	}
	if !slices.Contains(linkTypes, l.Type) {
		l.Type = "phy"
	}
	d.Links = append(d.Links, l)
	for _, ip := range addresses {
		subnet := i.subnet(ip)
		n := addressNetwork{ID: "network" + strconv.Itoa(len(d.Networks)), Link: l.ID, NetworkID: i.NetworkID}
		d.Networks = append(d.Networks, networkOf(n, subnet, ip.Address))
		for _, s := range dnsServices(subnet) {
			if !slices.Contains(d.Services, s) {
				d.Services = append(d.Services, s)
			}
		}
	}
}

// WithoutDHCP returns copies of interfaces for a guest that must set all its addresses itself.
func WithoutDHCP(interfaces []Interface) []Interface {
	interfaces = slices.Clone(interfaces)
	for i := range interfaces {
		subnets := slices.Clone(interfaces[i].Subnets)
		for j := range subnets {
			subnets[j].NoDHCP, subnets[j].AddressMode = true, ""
		}
		interfaces[i].Subnets = subnets
	}
	return interfaces
}

// firstAddresses returns the first IPv4 address and the first IPv6 address.
func (i *Interface) firstAddresses() (found []networks.FixedIP) {
	for _, version := range []int{4, 6} {
		n := slices.IndexFunc(i.FixedIPs, func(ip networks.FixedIP) bool {
			s := i.subnet(ip)
			return s != nil && s.IPVersion() == version
		})
		if n >= 0 {
			found = append(found, i.FixedIPs[n])
		}
	}
	return found
}

// staticMTU returns the MTU that the guest has to set, or nil if DHCP tells it.
func (i *Interface) staticMTU() *int {
	for _, ip := range i.FixedIPs {
		if s := i.subnet(ip); s != nil && !s.NoDHCP {
			return nil
		}
	}
	if i.MTU == 0 {
		return nil
	}
	return &i.MTU
}

// networkOf completes a network with what the guest needs for its address. As in Nova, the types
// of IPv6 subnets with an address mode have the address, although the guest gets it by other means.
func networkOf(n addressNetwork, s *networks.Subnet, address netip.Addr) any {
	n.Type = "ipv" + strconv.Itoa(s.IPVersion())
	switch {
	case s.AddressMode != "":
		n.Type += "_" + string(s.AddressMode)
	case !s.NoDHCP:
		n.Type += "_dhcp"
		return n
	}
	static := staticNetwork{addressNetwork: n, Address: address, Netmask: netmask(s.CIDR), Routes: []networkRoute{},
		Services: dnsServices(s)}
	if s.Gateway.IsValid() {
		everywhere := netip.PrefixFrom(s.CIDR.Addr(), 0).Masked()
		static.Routes = append(static.Routes, networkRoute{everywhere.Addr(), netmask(everywhere), s.Gateway})
	}
	for _, r := range s.HostRoutes {
		to := r.Destination.Masked()
		static.Routes = append(static.Routes, networkRoute{to.Addr(), netmask(to), r.NextHop})
	}
	return static
}

// netmask returns the mask of a prefix, such as 255.255.255.0 or ffff:ffff:ffff:ffff::.
func netmask(p netip.Prefix) string {
	return net.IP(net.CIDRMask(p.Bits(), p.Addr().BitLen())).String()
}

// dnsServices returns the name servers of a subnet. The unspecified address means none.
func dnsServices(s *networks.Subnet) []networkService {
	all := []networkService{}
	for _, a := range s.NameServers {
		if !a.IsUnspecified() {
			all = append(all, networkService{"dns", a})
		}
	}
	return all
}
