package networks

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// IPv6Mode says how instances get their IPv6 address, and what routers advertise.
type IPv6Mode string

// IPv6 modes. The empty mode leaves router advertisements to others and takes addresses from the
// pools.
const (
	ModeSLAAC     IPv6Mode = "slaac"
	ModeStateless IPv6Mode = "dhcpv6-stateless"
	ModeStateful  IPv6Mode = "dhcpv6-stateful"
)

// Route sends packets for a destination to a next hop.
type Route struct {
	Destination netip.Prefix `codec:"d"`
	NextHop     netip.Addr   `codec:"n"`
}

// Subnet is a range of addresses of a network.
type Subnet struct {
	structs.Meta
	Resource
	ID        structs.SubnetID     `codec:"id"`
	NetworkID structs.NetworkID    `codec:"net"`
	CIDR      netip.Prefix         `codec:"cidr"` // host bits are 0
	PoolID    structs.SubnetPoolID `codec:"pool,omitempty"`
	// SegmentID is "", or the only segment of the network.
	SegmentID structs.SegmentID `codec:"seg,omitempty"`
	// ServiceTypes are the device owners that get addresses without naming the subnet. Empty is all.
	ServiceTypes []string       `codec:"serves,omitempty"`
	Gateway      netip.Addr     `codec:"gw,omitempty"`
	Pools        []AddressRange `codec:"pools,omitempty"` // sorted; without the gateway
	// PublishFixedIPs gives the addresses of ports a DNSRecord.
	PublishFixedIPs bool `codec:"dnsp,omitempty"`
	// NameServers replace the network's own DNS service. The address 0.0.0.0 or :: alone means
	// none.
	NameServers []netip.Addr `codec:"dns,omitempty"`
	HostRoutes  []Route      `codec:"routes,omitempty"`
	NoDHCP      bool         `codec:"nodhcp,omitempty"`
	RAMode      IPv6Mode     `codec:"ra,omitempty"`
	AddressMode IPv6Mode     `codec:"mode,omitempty"`
	// ProjectAddresses gives ports their ProjectAddress. It needs stateful DHCPv6 and a prefix of 64 bits.
	ProjectAddresses bool `codec:"proja,omitempty"`
	// DHCPOptions are for IPv4. Those of a port replace them.
	DHCPOptions []DHCPOption `codec:"dhcp,omitempty"`
}

// IPVersion returns 4 or 6.
func (s *Subnet) IPVersion() int {
	if s.CIDR.Addr().Is4() {
		return 4
	}
	return 6
}

// Automatic reports whether instances derive their address from their MAC address.
func (s *Subnet) Automatic() bool {
	mode := cmp.Or(s.AddressMode, s.RAMode)
	return mode == ModeSLAAC || mode == ModeStateless
}

// usable reports whether a port can have the address. The gateway of an IPv6 subnet may be its
// network address.
func (s *Subnet) usable(a netip.Addr) bool {
	return s.CIDR.Contains(a) && (a == s.Gateway || HostAddresses(s.CIDR).Contains(a))
}

// SubnetCreateRequest creates all the subnets or none.
type SubnetCreateRequest struct {
	Subnets []Subnet `codec:"s"`
	// AnyPrefix has the subnets whose CIDRs only give the length of one to choose from their pools.
	AnyPrefix []structs.SubnetID `codec:"any,omitempty"`
	Borrowed  Borrowed           `codec:"bor,omitempty"`
	Now       structs.Time       `codec:"now"`
}

// SubnetUpdateRequest replaces a subnet. It fails with structs.IsChanged if Subnet.ModifyIndex is
// out of date.
type SubnetUpdateRequest struct {
	Subnet Subnet       `codec:"s"`
	Now    structs.Time `codec:"now"`
}

// SubnetDeleteRequest removes a subnet. Addresses that are in use are ReasonSubnetInUse, except
// those of the network's own services and those that instances derive from their MAC address.
type SubnetDeleteRequest struct {
	ID      structs.SubnetID `codec:"id"`
	IfIndex uint64           `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
	Now     structs.Time     `codec:"now"`
}

var subnetTable = state.NewTable("subnets", func(v *Subnet) []string { return []string{string(v.ID)} },
	state.NewIndex("network", func(v *Subnet, keys *state.Keys) { keys.Add(string(v.NetworkID)) }),
	state.NewIndex("pool", func(v *Subnet, keys *state.Keys) {
		if v.PoolID != "" {
			keys.Add(string(v.PoolID))
		}
	}),
	state.NewIndex("project", func(v *Subnet, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))

// GetSubnet returns a subnet, or nil.
func GetSubnet(r state.Reader, id structs.SubnetID) *Subnet { return subnetTable.Get(r, string(id)) }

// Subnets iterates over all subnets by id.
func Subnets(r state.Reader) iter.Seq[*Subnet] { return subnetTable.All(r) }

// ProjectSubnets iterates over the subnets that a project owns.
func ProjectSubnets(r state.Reader, p structs.ProjectID) iter.Seq[*Subnet] {
	return subnetTable.Scan(r, "project", string(p))
}

// NetworkSubnets iterates over the subnets of a network by id.
func NetworkSubnets(r state.Reader, id structs.NetworkID) iter.Seq[*Subnet] {
	return subnetTable.Scan(r, "network", string(id))
}

// SubnetsOf returns the subnets of a network in the order of their creation.
func SubnetsOf(r state.Reader, id structs.NetworkID) []*Subnet {
	return slices.SortedStableFunc(NetworkSubnets(r, id), func(a, b *Subnet) int {
		return int(a.CreateIndex) - int(b.CreateIndex)
	})
}

// SubnetCreate creates subnets.
var SubnetCreate = fsm.RegisterOnce(118, "subnet-create",
	func(tx *state.Txn, r *SubnetCreateRequest) ([]*Subnet, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		var made []*Subnet
		for i := range r.Subnets {
			s := &r.Subnets[i]
			if err := allocate(tx, s, slices.Contains(r.AnyPrefix, s.ID)); err != nil {
				return nil, err
			}
			if err := createSubnet(tx, s, r.Now); err != nil {
				return nil, err
			}
			made = append(made, s)
		}
		return made, nil
	})

func createSubnet(tx *state.Txn, s *Subnet, now structs.Time) error {
	n := GetNetwork(tx, s.NetworkID)
	if n == nil {
		return networkNotFound(s.NetworkID)
	}
	for other := range NetworkSubnets(tx, n.ID) {
		if other.CIDR.Overlaps(s.CIDR) {
			return errorf(ReasonInvalidInput, "Invalid input for operation: Requested subnet with cidr: %s for "+
				"network: %s overlaps with another subnet.", s.CIDR, n.ID)
		}
	}
	if err := takeQuota(tx, s.ProjectID, QuotaSubnet, 1); err != nil {
		return err
	}
	s.created(now)
	subnetTable.Put(tx, s)
	if s.Automatic() {
		addAutomaticAddresses(tx, s, now)
	}
	resetFree(tx, s)
	updateServicePort(tx, n, now)
	addressGateways(tx, s, now)
	touchNetwork(tx, n.ID, now)
	return nil
}

// addAutomaticAddresses adds the address in a new SLAAC subnet to the ports that exist already.
func addAutomaticAddresses(tx *state.Txn, s *Subnet, now structs.Time) {
	for _, old := range slices.Collect(NetworkPorts(tx, s.NetworkID)) {
		if !old.derivesAddress(s) || len(old.FixedIPs) == 0 {
			continue
		}
		p := old.Copy()
		p.FixedIPs = append(p.FixedIPs, FixedIP{s.ID, EUI64(s.CIDR, p.MAC)})
		p.changed(now)
		portTable.Put(tx, p)
	}
}

// touchNetwork counts a change of one of the network's parts.
func touchNetwork(tx *state.Txn, id structs.NetworkID, now structs.Time) {
	n := *GetNetwork(tx, id)
	n.changed(now)
	networkTable.Put(tx, &n)
}

// SubnetUpdate replaces a subnet.
var SubnetUpdate = fsm.RegisterOnce(119, "subnet-update",
	func(tx *state.Txn, r *SubnetUpdateRequest) (*Subnet, error) {
		s := &r.Subnet
		old := GetSubnet(tx, s.ID)
		switch {
		case old == nil:
			return nil, subnetNotFound(s.ID)
		case old.ModifyIndex != s.ModifyIndex:
			return nil, structs.Changedf("subnet %s was changed meanwhile", s.ID)
		case old.Gateway != s.Gateway && old.Gateway.IsValid():
			if p := AddressOwner(tx, s.ID, old.Gateway); p != nil && p.DeviceOwner == OwnerRouterInterface {
				return nil, errorf(ReasonGatewayInUse,
					"Current gateway ip %s already in use by port %s. Unable to update.",
					old.Gateway, p.ID)
			}
		}
		s.changed(r.Now)
		subnetTable.Put(tx, s)
		if old.Gateway != s.Gateway {
			if err := checkExits(tx, s.NetworkID); err != nil {
				return nil, err
			}
		}
		if !slices.Equal(old.Pools, s.Pools) {
			resetFree(tx, s)
		}
		if old.PublishFixedIPs != s.PublishFixedIPs {
			recordNetwork(tx, s.NetworkID)
		}
		if old.NoDHCP != s.NoDHCP {
			updateServicePort(tx, GetNetwork(tx, s.NetworkID), r.Now)
		}
		return s, nil
	})

// SubnetDelete removes a subnet.
var SubnetDelete = fsm.RegisterOnce(120, "subnet-delete",
	func(tx *state.Txn, r *SubnetDeleteRequest) (fsm.None, error) {
		s := GetSubnet(tx, r.ID)
		if s == nil {
			return fsm.None{}, subnetNotFound(r.ID)
		}
		if err := checkIndex(s.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		ports := slices.Collect(SubnetPorts(tx, s.ID))
		for _, p := range ports {
			if !p.ownService() && (!s.Automatic() || p.router()) {
				return fsm.None{}, errorf(ReasonSubnetInUse, "Unable to complete operation on subnet %s: One or "+
					"more ports have an IP allocation from this subnet.", s.ID)
			}
		}
		deleteSubnet(tx, s)
		for _, old := range ports {
			p := old.Copy()
			p.FixedIPs = slices.DeleteFunc(p.FixedIPs, func(ip FixedIP) bool { return ip.SubnetID == s.ID })
			if err := checkVIP(tx, p); err != nil {
				return fsm.None{}, err
			}
			p.changed(r.Now)
			portTable.Put(tx, p)
		}
		updateServicePort(tx, GetNetwork(tx, s.NetworkID), r.Now)
		touchNetwork(tx, s.NetworkID, r.Now)
		return fsm.None{}, nil
	})

// deleteSubnet removes the subnet's record and its free addresses. The caller removes the addresses
// in use from their ports.
func deleteSubnet(tx *state.Txn, s *Subnet) {
	for _, f := range slices.Collect(freeRanges(tx, s.ID)) {
		freeRangeTable.Delete(tx, string(s.ID), addressKey(f.Last))
	}
	for _, h := range subnetHolds(tx, s.ID) {
		holdTable.Delete(tx, string(s.ID), addressKey(h.IP.Address))
	}
	subnetTable.Delete(tx, string(s.ID))
	addUsage(tx, s.ProjectID, QuotaSubnet, -1)
}
