package ec2

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// addressInput has the addresses of a new network interface.
type addressInput struct {
	PrivateIPAddress   string
	PrivateIPAddresses []struct {
		PrivateIPAddress string `form:",required"`
		Primary          bool
	}
	SecondaryPrivateIPAddressCount int
	IPv6AddressCount               *int          `form:"Ipv6AddressCount"`
	IPv6Addresses                  []ipv6Address `form:"Ipv6Addresses"`
}

type ipv6Address struct {
	Address string `form:"Ipv6Address,required" xml:"ipv6Address" filter:"ipv6-addresses.ipv6-address,ipv6-address"`

	IsPrimaryIpv6 bool `xml:"isPrimaryIpv6" filter:"ipv6-addresses.is-primary-ipv6" only:"false"`
}

// maxAddresses bounds the addresses of one IP version in a request.
const maxAddresses = 49

func parseAddress(text string, version int) (netip.Addr, error) {
	a, err := netip.ParseAddr(text)
	if err != nil || a.Is4() != (version == 4) || a.Is4In6() || a.Zone() != "" {
		return a, invalid("Invalid value %q (want an IPv%d address).", text, version)
	}
	return a, nil
}

// wishesIn returns the wishes for some addresses of a subnet, and for count more. s is nil for a missing IPv6 block.
func wishesIn(s *networks.Subnet, texts []string, count int) (ips []networks.FixedIP, _ error) {
	switch {
	case count < 0:
		return nil, invalid("Invalid number of addresses %d (want 0 to %d).", count, maxAddresses)
	case count+len(texts) > maxAddresses:
		return nil, refuse("PrivateIpAddressLimitExceeded", "A request can have 0 to %d addresses.", maxAddresses)
	case s == nil && count+len(texts) > 0:
		return nil, invalid("The subnet has no IPv6 block.")
	}
	for _, text := range texts {
		a, err := parseAddress(text, s.IPVersion())
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(s.Pools, func(pool networks.AddressRange) bool { return pool.Contains(a) }) {
			return nil, invalid("Address %s is reserved, or not in the subnet's range %s.", a, s.CIDR)
		}
		ips = append(ips, networks.FixedIP{SubnetID: s.ID, Address: a})
	}
	for range count {
		ips = append(ips, networks.FixedIP{SubnetID: s.ID})
	}
	return ips, nil
}

// wishes returns the addresses of a new interface in a subnet, the primary one first.
func (in *addressInput) wishes(c *call, s *networks.Subnet) ([]networks.FixedIP, error) {
	primary, secondary, ipv6 := in.PrivateIPAddress, []string(nil), []string(nil)
	for _, a := range in.PrivateIPAddresses {
		switch {
		case a.PrivateIPAddress == primary:
		case !a.Primary:
			secondary = append(secondary, a.PrivateIPAddress)
		case primary != "":
			return nil, combination("An interface has one primary address.")
		default:
			primary = a.PrivateIPAddress
		}
	}
	first, err := wishesIn(s, nil, 1)
	if primary != "" {
		first, err = wishesIn(s, []string{primary}, 0)
	}
	for _, a := range in.IPv6Addresses {
		ipv6 = append(ipv6, a.Address)
	}
	block, count := ec2s.IPv6Of(c.state(), s), *cmp.Or(in.IPv6AddressCount, new(0))
	if in.IPv6AddressCount == nil && len(ipv6) == 0 && block != nil && ec2s.SubnetOf(c.state(), s).AssignIPv6 {
		count = 1
	}
	others, othersErr := wishesIn(s, secondary, in.SecondaryPrivateIPAddressCount)
	last, lastErr := wishesIn(block, ipv6, count)
	all := slices.Concat(first, others, last)
	for _, ip := range all {
		if ip.Address.IsValid() && networks.AddressOwner(c.state(), ip.SubnetID, ip.Address) != nil {
			return nil, refuse("InvalidIPAddress.InUse", "Address %s is in use.", ip.Address)
		}
	}
	return all, cmp.Or(err, othersErr, lastErr)
}

// fixedIPRules returns the attributes whose rules allow the addresses.
func fixedIPRules(ips []networks.FixedIP) []string {
	if slices.ContainsFunc(ips, func(ip networks.FixedIP) bool { return ip.Address.IsValid() }) {
		return []string{"fixed_ips", "fixed_ips:subnet_id", "fixed_ips:ip_address"}
	}
	return []string{"fixed_ips", "fixed_ips:subnet_id"}
}

// assignment adds addresses of one IP version to an interface.
type assignment struct {
	version  int
	id       string
	texts    []string
	count    int
	reassign bool // other interfaces lose them
}

// apply returns the id of the interface.
func (a assignment) apply(c *call) ([]string, error) {
	names := map[int]string{4: "PrivateIpAddress or SecondaryPrivateIpAddressCount",
		6: "Ipv6Addresses or Ipv6AddressCount"}[a.version]
	if err := exactlyOne(names, len(a.texts) > 0, a.count != 0); err != nil {
		return nil, err
	}
	p, err := ownInterface(c, a.id)
	if err != nil {
		return nil, err
	}
	_, s := ec2s.PortVPC(c.state(), p)
	switch {
	case s == nil:
		return nil, unsupported("The interface %s is in no VPC.", a.id)
	case a.version == 6:
		s = ec2s.IPv6Of(c.state(), s)
	}
	ips, err := wishesIn(s, a.texts, a.count)
	if err != nil {
		return nil, err
	}
	ips = slices.DeleteFunc(ips, func(ip networks.FixedIP) bool { return slices.Contains(p.FixedIPs, ip) })
	losses := map[structs.PortID][]string{}
	for _, ip := range ips {
		if other := networks.AddressOwner(c.state(), s.ID, ip.Address); a.reassign && other != nil && other.ID != p.ID {
			losses[other.ID] = append(losses[other.ID], ip.Address.String())
		}
	}
	for _, id := range slices.Sorted(maps.Keys(losses)) {
		if _, err := unassign(c, shortID("eni", id), losses[id], 4); err != nil {
			return nil, err
		}
	}
	return []string{a.id}, updatePort(c, p.ID, func(p *networks.Port) { p.FixedIPs = append(p.FixedIPs, ips...) },
		fixedIPRules(ips)...)
}

// assigned returns the new addresses. Those that the commit has chosen are the last of the port.
func (a assignment) assigned(c *call) ([]string, error) {
	p, err := interfaces.find(c, a.id)
	if err != nil || a.count == 0 {
		return a.texts, err
	}
	var texts []string
	for _, ip := range p.FixedIPs {
		if ip.Address.Is4() == (a.version == 4) {
			texts = append(texts, ip.Address.String())
		}
	}
	return texts[max(0, len(texts)-a.count):], nil
}

// disassociateFrom frees the elastic IP of a private address that an interface gives up, as AWS does.
func disassociateFrom(c *call, id structs.PortID, a netip.Addr) error {
	for _, f := range slices.Collect(networks.PortFloatingIPs(c.state(), id)) {
		if f.FixedIP == a {
			return leadAddress(c, f, "", netip.Addr{})
		}
	}
	return nil
}

func unassign(c *call, id string, texts []string, version int) (done, error) {
	p, err := ownInterface(c, id)
	if err != nil {
		return done{}, err
	}
	rest := slices.Clone(p.FixedIPs)
	for _, text := range texts {
		a, err := parseAddress(text, version)
		i := slices.IndexFunc(rest, func(ip networks.FixedIP) bool { return ip.Address == a })
		if err != nil || i < 0 || a == ec2s.PrimaryAddress(p) {
			return done{}, cmp.Or(err, invalid("The address %s is not a secondary address of %s.", text, id))
		}
		if networks.GetSubnet(c.state(), rest[i].SubnetID).Automatic() {
			return done{}, unsupported("The address %s is from SLAAC, and cannot be removed.", text)
		}
		rest = slices.Delete(rest, i, i+1)
		if err := disassociateFrom(c, p.ID, a); err != nil {
			return done{}, err
		}
	}
	return result(updatePort(c, p.ID, func(p *networks.Port) { p.FixedIPs = rest }, "fixed_ips"))
}

type assignIPv4Input struct {
	interfaceName
	PrivateIPAddress               []string
	SecondaryPrivateIPAddressCount int
	AllowReassignment              bool
}

func (in *assignIPv4Input) assignment() assignment {
	return assignment{4, in.NetworkInterfaceID, in.PrivateIPAddress, in.SecondaryPrivateIPAddressCount,
		in.AllowReassignment}
}

type assignIPv6Input struct {
	interfaceName
	Ipv6Addresses    []string
	Ipv6AddressCount int
}

func (in *assignIPv6Input) assignment() assignment {
	return assignment{6, in.NetworkInterfaceID, in.Ipv6Addresses, in.Ipv6AddressCount, false}
}

type assignedIPv4 struct {
	Address string `xml:"privateIpAddress"`
}

type addressChange struct {
	done
	ID             string         `xml:"networkInterfaceId"`
	IPv4           []assignedIPv4 `xml:"assignedPrivateIpAddressesSet>item,omitempty"`
	IPv6           []string       `xml:"assignedIpv6Addresses>item,omitempty"`
	UnassignedIPv6 []string       `xml:"unassignedIpv6Addresses>item,omitempty"`
}

func init() {
	update := network.Rule("update_port")
	create("AssignPrivateIpAddresses", update,
		func(c *call, in *assignIPv4Input) ([]string, error) { return in.assignment().apply(c) },
		func(c *call, in *assignIPv4Input, ids []string) (addressChange, error) {
			out := addressChange{done: done{true}, ID: ids[0]}
			texts, err := in.assignment().assigned(c)
			for _, text := range texts {
				out.IPv4 = append(out.IPv4, assignedIPv4{text})
			}
			return out, err
		}).on(structs.KindConflict, "InsufficientFreeAddressesInSubnet")
	create("AssignIpv6Addresses", update,
		func(c *call, in *assignIPv6Input) ([]string, error) { return in.assignment().apply(c) },
		func(c *call, in *assignIPv6Input, ids []string) (addressChange, error) {
			texts, err := in.assignment().assigned(c)
			return addressChange{done: done{true}, ID: ids[0], IPv6: texts}, err
		})
	write("UnassignPrivateIpAddresses", update, func(c *call, in *struct {
		interfaceName
		PrivateIPAddress []string `form:",required"`
	}) (done, error) {
		return unassign(c, in.NetworkInterfaceID, in.PrivateIPAddress, 4)
	})
	write("UnassignIpv6Addresses", update, func(c *call, in *struct {
		interfaceName
		Ipv6Addresses []string `form:",required"`
	}) (addressChange, error) {
		ok, err := unassign(c, in.NetworkInterfaceID, in.Ipv6Addresses, 6)
		return addressChange{done: ok, ID: in.NetworkInterfaceID, UnassignedIPv6: in.Ipv6Addresses}, err
	})
}
