package network

import (
	"context"
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Limits of each subnet, as in Neutron.
const (
	maxNameServers = 5
	maxHostRoutes  = 20
)

// maxPools bounds the work of the state machine for one subnet.
const maxPools = 100

// reserved are the addresses that no subnet may contain: unspecified, loopback, multicast,
// IPv4-mapped, IPv6 link-local, and that of the metadata service.
var reserved = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/32"), netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("224.0.0.0/4"),
	netip.MustParsePrefix("169.254.169.254/32"), netip.MustParsePrefix("::/80"), netip.MustParsePrefix("fe80::/10"),
	netip.MustParsePrefix("ff00::/8"),
}

// SubnetSpec describes a subnet to be created or changed.
type SubnetSpec struct {
	Subnet networks.Subnet
	// IPVersion is the version that the request names; 0 is that of the CIDR.
	IPVersion int
	// AutoGateway and AutoPools choose the gateway address and the pools of a new subnet.
	AutoGateway, AutoPools bool
	// DefaultPool takes a new subnet from the default subnet pool of IPVersion.
	DefaultPool bool
	// Bits is the prefix length of a subnet from a subnet pool that has no CIDR; 0 is the pool's default.
	Bits int

	anyPrefix bool // the CIDR is provisional
}

func (s *Service) subnetKind() kind[structs.SubnetID, networks.Subnet, SubnetSpec] {
	return kind[structs.SubnetID, networks.Subnet, SubnetSpec]{
		name: "subnet", quota: networks.QuotaSubnet,
		get: networks.GetSubnet, all: networks.Subnets, owned: networks.ProjectSubnets,
		foreign: foreignSubnets,
		indexes: []index[networks.Subnet]{
			{"network_id", func(rd state.Reader, id string) iter.Seq[*networks.Subnet] {
				return networks.NetworkSubnets(rd, structs.NetworkID(id))
			}},
		},
		missing: func(id structs.SubnetID) error {
			return notFound(networks.ReasonSubnetNotFound, "Subnet %s could not be found.", id)
		},
		id:     func(v *networks.Subnet) *structs.SubnetID { return &v.ID },
		record: func(v *SubnetSpec) *networks.Subnet { return &v.Subnet },
		spec:   func(v *networks.Subnet) *SubnetSpec { return &SubnetSpec{Subnet: *v} },
		object: func(rd state.Reader, v *networks.Subnet) policy.Object {
			return &networkObject{rd: rd, network: networks.GetNetwork(rd, v.NetworkID)}
		},
		parent: func(rd state.Reader, caller policy.Caller, v *networks.Subnet) error {
			return s.visibleNetwork(rd, caller, v.NetworkID)
		},
		check: func(rd state.Reader, caller policy.Caller, old *networks.Subnet, v *SubnetSpec, given Given) error {
			if old == nil {
				if err := s.choosePool(rd, caller, v); err != nil {
					return err
				}
			}
			return checkSubnet(rd, caller, old, v, given)
		},
		borrows: func(rd state.Reader, v *networks.Subnet) networks.Borrowed {
			return networks.PoolSharing.Borrow(rd, string(v.PoolID), v.ProjectID)
		},
		create: func(ctx context.Context, list []SubnetSpec, at structs.Time) ([]*networks.Subnet, error) {
			request := &networks.SubnetCreateRequest{Borrowed: borrowedIn(ctx), Now: at}
			for _, v := range list {
				request.Subnets = append(request.Subnets, v.Subnet)
				if v.anyPrefix {
					request.AnyPrefix = append(request.AnyPrefix, v.Subnet.ID)
				}
			}
			return networks.SubnetCreate.Propose(ctx, s.core, request)
		},
		update: func(ctx context.Context, v *SubnetSpec, at structs.Time) (*networks.Subnet, error) {
			return networks.SubnetUpdate.Propose(ctx, s.core, &networks.SubnetUpdateRequest{Subnet: v.Subnet, Now: at})
		},
		remove: func(ctx context.Context, _ policy.Caller, id structs.SubnetID, ifIndex uint64) error {
			_, err := networks.SubnetDelete.Propose(ctx, s.core, &networks.SubnetDeleteRequest{ID: id, IfIndex: ifIndex,
				Now: now()})
			return err
		},
	}
}

// foreignSubnets iterates over the subnets of the networks that a project sees.
func foreignSubnets(rd state.Reader, p structs.ProjectID) iter.Seq[*networks.Subnet] {
	return func(yield func(*networks.Subnet) bool) {
		for _, list := range []iter.Seq[*networks.Network]{
			networks.ProjectNetworks(rd, p), networks.ForeignNetworks(rd, p)} {
			for n := range list {
				for v := range networks.NetworkSubnets(rd, n.ID) {
					if !yield(v) {
						return
					}
				}
			}
		}
	}
}

func checkSubnet(rd state.Reader, _ policy.Caller, old *networks.Subnet, spec *SubnetSpec, given Given) error {
	v := &spec.Subnet
	if old == nil {
		if err := checkCIDR(spec); err != nil {
			return err
		}
		n := networks.GetNetwork(rd, v.NetworkID)
		if v.IPVersion() == 6 && n.MTU < minMTUv6 {
			return smallMTU(n, v.CIDR)
		}
		if spec.AutoGateway {
			v.Gateway = defaultGateway(v.CIDR)
			if spec.anyPrefix { // as in Neutron, also for IPv6
				v.Gateway = networks.HostAddresses(v.CIDR).First
			}
		}
		if spec.AutoPools {
			v.Pools = DefaultPools(v.CIDR, v.Gateway)
		}
	}
	if err := checkModes(v); err != nil {
		return err
	}
	if err := checkSubnetUse(rd, v); err != nil {
		return err
	}
	if err := checkGateway(v); err != nil {
		return err
	}
	if err := checkPools(v); err != nil {
		return err
	}
	return checkServers(v)
}

// checkCIDR validates the CIDR of a new subnet and clears its host bits.
func checkCIDR(spec *SubnetSpec) error {
	v := &spec.Subnet
	if !v.CIDR.IsValid() {
		return invalid(networks.ReasonBadRequest, "Bad subnets request: a subnetpool must be specified in the "+
			"absence of a cidr.")
	}
	v.CIDR = v.CIDR.Masked()
	bits, version := v.CIDR.Bits(), v.IPVersion()
	switch {
	case spec.IPVersion != 0 && spec.IPVersion != version:
		return invalidInput("The ip_version %d does not match cidr %s", spec.IPVersion, v.CIDR)
	case slices.ContainsFunc(reserved, v.CIDR.Overlaps):
		return invalidInput("%s is not a valid CIDR for a subnet (want none of the addresses %v)", v.CIDR, reserved)
	case version == 4 && bits >= 31 && !v.NoDHCP:
		return invalidInput("a subnet with prefix length %d needs enable_dhcp false", bits)
	case version == 4 && bits == 31 && v.Gateway.IsValid():
		return invalidInput("a subnet with prefix length 31 needs gateway_ip null")
	}
	if version == 4 && bits >= 31 {
		spec.AutoGateway = false
	}
	return nil
}

// defaultGateway returns the first host address of an IPv4 subnet, and the network address of an
// IPv6 subnet, which is the subnet-router anycast address.
func defaultGateway(cidr netip.Prefix) netip.Addr {
	if cidr.Addr().Is4() {
		return cidr.Addr().Next()
	}
	return cidr.Addr()
}

// DefaultPools returns all host addresses of a subnet except the gateway.
func DefaultPools(cidr netip.Prefix, gateway netip.Addr) []networks.AddressRange {
	all := networks.HostAddresses(cidr)
	if !gateway.IsValid() || !all.Contains(gateway) {
		return []networks.AddressRange{all}
	}
	var pools []networks.AddressRange
	if gateway != all.First {
		pools = append(pools, networks.AddressRange{First: all.First, Last: gateway.Prev()})
	}
	if gateway != all.Last {
		pools = append(pools, networks.AddressRange{First: gateway.Next(), Last: all.Last})
	}
	return pools
}

// checkModes validates the IPv6 modes.
func checkModes(v *networks.Subnet) error {
	ra, address := v.RAMode, v.AddressMode
	switch {
	case v.ProjectAddresses && (address != networks.ModeStateful || v.CIDR.Bits() != 64):
		return invalidInput("ipv6_project_addresses needs ipv6_address_mode '%s' and a /64 prefix",
			networks.ModeStateful)
	case ra == "" && address == "":
		return nil
	case v.IPVersion() == 4:
		return invalidInput("ipv6_ra_mode and ipv6_address_mode are not valid when ip_version is 4")
	case v.NoDHCP:
		return invalidInput("ipv6_ra_mode or ipv6_address_mode cannot be set when enable_dhcp is set to False")
	case ra != "" && address != "" && ra != address:
		return invalidInput("ipv6_ra_mode set to '%s' with ipv6_address_mode set to '%s' is not valid. If both "+
			"attributes are set, they must be the same value", ra, address)
	case v.Automatic() && v.CIDR.Bits() != 64:
		return invalidInput("Invalid CIDR %s for IPv6 address mode. OpenStack uses the EUI-64 address format, which "+
			"requires the prefix to be /64", v.CIDR)
	}
	return nil
}

func checkGateway(v *networks.Subnet) error {
	g := v.Gateway
	switch {
	case !g.IsValid():
		return nil
	case g.Is4() != v.CIDR.Addr().Is4():
		return invalidInput("gateway_ip '%s' does not match the ip_version '%d'", g, v.IPVersion())
	case g.IsMulticast() || g.IsLoopback() || g.IsUnspecified():
		return invalidInput("Gateway %s is not valid on subnet (want a unicast address)", g)
	case g.Is4() && v.CIDR.Contains(g) && !networks.HostAddresses(v.CIDR).Contains(g):
		return invalidInput("Gateway %s is not valid on subnet: it is the network or broadcast address", g)
	}
	return nil
}

// checkPools sorts and validates the allocation pools.
func checkPools(v *networks.Subnet) error {
	if len(v.Pools) > maxPools {
		return invalidInput("%d allocation_pools are too many (want at most %d)", len(v.Pools), maxPools)
	}
	v.Pools = slices.SortedFunc(slices.Values(v.Pools), func(a, b networks.AddressRange) int {
		return a.First.Compare(b.First)
	})
	all := networks.HostAddresses(v.CIDR)
	for i, p := range v.Pools {
		switch {
		case p.First.BitLen() != p.Last.BitLen() || p.First.Compare(p.Last) > 0:
			return invalid("InvalidAllocationPool", "The allocation pool %s-%s is not valid.", p.First, p.Last)
		case !all.Contains(p.First) || !all.Contains(p.Last):
			return invalid("OutOfBoundsAllocationPool", "The allocation pool %s-%s spans beyond the subnet cidr %s.",
				p.First, p.Last, v.CIDR)
		case i > 0 && v.Pools[i-1].Last.Compare(p.First) >= 0:
			return conflict("OverlappingAllocationPools",
				"Found overlapping allocation pools: %s-%s %s-%s for subnet %s.",
				v.Pools[i-1].First, v.Pools[i-1].Last, p.First, p.Last, v.CIDR)
		case v.Gateway.IsValid() && p.Contains(v.Gateway):
			return conflict("GatewayConflictWithAllocationPools",
				"Gateway ip %s conflicts with allocation pool %s-%s.", v.Gateway, p.First, p.Last)
		}
	}
	return nil
}

// checkServers validates the name servers and the host routes.
func checkServers(v *networks.Subnet) error {
	if n := len(v.NameServers); n > maxNameServers {
		return invalid("DNSNameServersExhausted", "Unable to complete operation for %s. The number of DNS "+
			"nameservers exceeds the limit %d.", v.ID, maxNameServers)
	}
	if n := len(v.HostRoutes); n > maxHostRoutes {
		return invalid("HostRoutesExhausted", "Unable to complete operation for %s. The number of host routes "+
			"exceeds the limit %d.", v.ID, maxHostRoutes)
	}
	for _, a := range v.NameServers {
		if a.Is4() != v.CIDR.Addr().Is4() {
			return invalidInput("name server %s does not match the ip_version %d", a, v.IPVersion())
		}
	}
	for _, r := range v.HostRoutes {
		if r.NextHop.Is4() != v.CIDR.Addr().Is4() || r.Destination.Addr().Is4() != v.CIDR.Addr().Is4() {
			return invalidInput("host route %s via %s does not match the ip_version %d", r.Destination, r.NextHop,
				v.IPVersion())
		}
	}
	return nil
}
