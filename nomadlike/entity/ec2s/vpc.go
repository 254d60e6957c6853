package ec2s

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// VPC is what EC2 knows about a router. A router that the Network API has made has no record until EC2 changes
// something about it; the queries then make one up.
type VPC struct {
	structs.Meta
	ID        structs.RouterID  `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	Made      bool              `codec:"made,omitempty"`    // by EC2
	Default   bool              `codec:"default,omitempty"` // see DefaultVPC
	// Blocks has the addresses for subnets. The first one is IPv4 and cannot be removed. Read them with BlocksOf.
	Blocks        []netip.Prefix          `codec:"b"`
	DNSHostnames  bool                    `codec:"dns,omitempty"`
	GroupID       structs.SecurityGroupID `codec:"g"` // of the group "default"
	MainTableID   string                  `codec:"main"`
	DHCPOptionsID string                  `codec:"dhcp,omitempty"`
	// Routes are those extra routes of the router that come from route tables.
	Routes []networks.Route `codec:"rt,omitempty"`
}

// DefaultBlock has the addresses of a default VPC.
var DefaultBlock = netip.MustParsePrefix("172.31.0.0/16")

// maxBlocks bounds the blocks of a VPC.
const maxBlocks = 10

// VPCCreateRequest stores the record of a new router, with a main route table and an internet gateway if the
// router has a gateway. A second default VPC is structs.IsChanged.
type VPCCreateRequest struct {
	VPC VPC          `codec:"v"`
	Now structs.Time `codec:"now"`
}

// VPCChangeRequest changes what it has values for. In any case the VPC, its main route table and its internet
// gateway have records afterwards.
type VPCChangeRequest struct {
	ID            structs.RouterID `codec:"id"`
	DNSHostnames  *bool            `codec:"dns,omitempty"`
	DHCPOptionsID *string          `codec:"dhcp,omitempty"` // "" for none
	AddBlock      netip.Prefix     `codec:"add,omitempty"`
	RemoveBlock   netip.Prefix     `codec:"rm,omitempty"`
	Now           structs.Time     `codec:"now"`
}

var vpcTable = state.NewTable("ec2_vpcs", func(v *VPC) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *VPC, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))

func init() { state.AfterDelete("routers", dropVPC) }

// dropVPC removes the records of a router that was deleted. Its groups stay, except an unused default group.
func dropVPC(tx *state.Txn, id []string) {
	v := vpcTable.Delete(tx, id...)
	if v == nil {
		return
	}
	for _, t := range slices.Collect(tableTable.Scan(tx, "vpc", id...)) {
		dropTable(tx, t)
	}
	detachGateways(tx, v.ID)
	for _, g := range slices.Collect(groupTable.Scan(tx, "vpc", id...)) {
		groupTable.Delete(tx, string(g.ID))
	}
	if v.GroupID != networks.DefaultGroupID(v.ProjectID) {
		networks.DeleteUnusedGroup(tx, v.GroupID)
	}
}

// GetVPC returns the VPC of a router, or nil if there is no such router.
func GetVPC(r state.Reader, id structs.RouterID) *VPC {
	if v := vpcTable.Get(r, string(id)); v != nil {
		return v
	}
	router := networks.GetRouter(r, id)
	if router == nil {
		return nil
	}
	return &VPC{ID: id, ProjectID: router.ProjectID, DNSHostnames: true,
		GroupID: networks.DefaultGroupID(router.ProjectID), MainTableID: DerivedUUID(string(id), "main")}
}

// DefaultVPC returns the default VPC of a project, or "". Unless a record says so, it is the only router that
// EC2 has not made.
func DefaultVPC(r state.Reader, project structs.ProjectID) structs.RouterID {
	var others []structs.RouterID
	for router := range networks.ProjectRouters(r, project) {
		switch v := vpcTable.Get(r, string(router.ID)); {
		case v != nil && v.Default:
			return v.ID
		case v == nil || !v.Made:
			others = append(others, router.ID)
		}
	}
	if len(others) == 1 {
		return others[0]
	}
	return ""
}

// Subnets returns the subnets of both IP versions that a VPC has, the oldest first.
func Subnets(r state.Reader, vpc structs.RouterID) (all []*networks.Subnet) {
	for _, p := range networks.RouterInterfaces(r, vpc) {
		for _, ip := range p.FixedIPs {
			if s := networks.GetSubnet(r, ip.SubnetID); s != nil && SubnetVPC(r, s) == vpc {
				all = append(all, s)
			}
		}
	}
	slices.SortFunc(all, func(a, b *networks.Subnet) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), a.CIDR.Addr().Compare(b.CIDR.Addr()))
	})
	return all
}

// Covers reports whether all addresses of inner are in outer.
func Covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

// BlocksOf returns the blocks of a VPC. A subnet that the Network API has put outside them brings a block of its
// own: the /16 around it if that is free, or else its prefix.
func BlocksOf(r state.Reader, v *VPC) []netip.Prefix {
	blocks := slices.Clone(v.Blocks)
	for _, s := range Subnets(r, v.ID) {
		if slices.ContainsFunc(blocks, func(b netip.Prefix) bool { return Covers(b, s.CIDR) }) {
			continue
		}
		block := netip.PrefixFrom(s.CIDR.Addr(), min(s.CIDR.Bits(), 16)).Masked()
		if s.IPVersion() == 6 || slices.ContainsFunc(blocks, block.Overlaps) {
			block = s.CIDR
		}
		blocks = append(blocks, block)
	}
	if !slices.ContainsFunc(blocks, func(b netip.Prefix) bool { return b.Addr().Is4() }) {
		blocks = append(blocks, DefaultBlock)
	}
	slices.SortStableFunc(blocks, func(a, b netip.Prefix) int { return a.Addr().BitLen() - b.Addr().BitLen() })
	return blocks
}

// HasIPv6 reports whether a VPC has an IPv6 block.
func HasIPv6(r state.Reader, v *VPC) bool {
	blocks := BlocksOf(r, v)
	return blocks[len(blocks)-1].Addr().Is6()
}

// adopt stores the records that the queries would make up for a VPC, and returns a copy of its own. The router
// works as before.
func adopt(tx *state.Txn, id structs.RouterID) (*VPC, error) {
	old := GetVPC(tx, id)
	if old == nil {
		return nil, notFound("InvalidVpcID.NotFound", "vpc", string(id))
	}
	v := *old
	if vpcTable.Get(tx, string(id)) == nil {
		tableTable.Put(tx, MainTable(tx, old))
		v.Default, v.Blocks = DefaultVPC(tx, v.ProjectID) == id, BlocksOf(tx, old)
		vpcTable.Put(tx, new(v))
	}
	return &v, addGateway(tx, GatewayOf(tx, id))
}

func notFound(code, prefix, uuid string) error {
	return Refuse(structs.KindNotFound, code, "The ID '%s' does not exist", ShortID(prefix, uuid))
}

func inUse(format string, args ...any) error {
	return Refuse(structs.KindConflict, "DependencyViolation", format, args...)
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

// checkHosts refuses settings for a VPC that the host of one of its ports would ignore, because it lacks a format.
func checkHosts(r state.Reader, vpc structs.RouterID, format fsm.Format, feature string) error {
	for _, i := range networks.RouterInterfaces(r, vpc) {
		for p := range networks.NetworkPorts(r, i.NetworkID) {
			if h := instances.GetHost(r, p.Binding.HostID); h != nil && h.Format < format {
				return structs.Errorf(structs.KindNotSupported,
					"The host of %s is too old for %s: an administrator has to upgrade it.", ShortID("eni", p.ID),
					feature)
			}
		}
	}
	return nil
}

// VPCCreate stores a VPC.
var VPCCreate = fsm.RegisterOnce(506, "ec2-vpc-create", func(tx *state.Txn, r *VPCCreateRequest) (fsm.None, error) {
	v := &r.VPC
	if networks.GetRouter(tx, v.ID) == nil {
		return fsm.None{}, notFound("InvalidVpcID.NotFound", "vpc", string(v.ID))
	}
	for other := range vpcTable.Scan(tx, "project", string(v.ProjectID)) {
		if other.ID == v.ID || other.Default && v.Default {
			return fsm.None{}, structs.Changedf("Another request has made the VPC.")
		}
	}
	v.Made, v.MainTableID = true, DerivedUUID(string(v.ID), "main")
	vpcTable.Put(tx, v)
	main := &RouteTable{ID: v.MainTableID, ProjectID: v.ProjectID, VPCID: v.ID}
	if g := GatewayOf(tx, v.ID); g != nil {
		if err := addGateway(tx, g); err != nil {
			return fsm.None{}, err
		}
		main.Routes = []Route{{everyIPv4, Target{GatewayID: g.ID}}}
	}
	tableTable.Put(tx, main)
	if !v.Default {
		groupTable.Put(tx, &Group{ID: v.GroupID, VPCID: v.ID})
	}
	return fsm.None{}, applyTables(tx, v.ID, r.Now)
})

// VPCChange changes a VPC.
var VPCChange = fsm.RegisterOnce(507, "ec2-vpc-change", func(tx *state.Txn, r *VPCChangeRequest) (fsm.None, error) {
	v, err := adopt(tx, r.ID)
	if err != nil {
		return fsm.None{}, err
	}
	if r.DNSHostnames != nil {
		v.DNSHostnames = *r.DNSHostnames
	}
	if r.AddBlock.IsValid() {
		err = v.addBlock(tx, r.AddBlock)
	}
	if r.RemoveBlock.IsValid() {
		err = cmp.Or(err, v.removeBlock(tx, r.RemoveBlock))
	}
	if r.DHCPOptionsID != nil {
		err = cmp.Or(err, v.useDHCPOptions(tx, *r.DHCPOptionsID, r.Now))
	}
	vpcTable.Put(tx, v)
	return fsm.None{}, err
})

func (v *VPC) addBlock(r state.Reader, block netip.Prefix) error {
	switch v.Blocks = BlocksOf(r, v); {
	case slices.ContainsFunc(v.Blocks, block.Overlaps):
		return Refuse(structs.KindConflict, "CidrConflict", "The CIDR '%s' conflicts with a block of the VPC.", block)
	case len(v.Blocks) >= maxBlocks:
		return Refuse(structs.KindQuota, "CidrLimitExceeded", "A VPC can have %d blocks.", maxBlocks)
	}
	for _, t := range Tables(r, v) {
		if slices.ContainsFunc(t.Routes, func(route Route) bool { return Covers(block, route.Destination) }) {
			return Refuse(structs.KindConflict, "CidrConflict", "The CIDR '%s' conflicts with a route of %s.", block,
				ShortID("rtb", t.ID))
		}
	}
	v.Blocks = append(v.Blocks, block)
	return nil
}

func (v *VPC) removeBlock(r state.Reader, block netip.Prefix) error {
	if v.Blocks = BlocksOf(r, v); block == v.Blocks[0] {
		return Refuse(structs.KindInvalid, "OperationNotPermitted", "The primary block of a VPC cannot be removed.")
	}
	for _, s := range Subnets(r, v.ID) {
		if block.Overlaps(s.CIDR) {
			return Refuse(structs.KindConflict, "InvalidCidrBlock.InUse", "The block %s has the subnet %s.", block,
				s.CIDR)
		}
	}
	v.Blocks = slices.DeleteFunc(v.Blocks, func(b netip.Prefix) bool { return b == block })
	return nil
}

// SubnetVPC returns the router of the subnet's project that has an interface on the subnet, or "".
// Of several, it prefers the router with the subnet's gateway address.
func SubnetVPC(r state.Reader, s *networks.Subnet) structs.RouterID {
	if s.Gateway.IsValid() {
		if p := networks.AddressOwner(r, s.ID, s.Gateway); p != nil && p.DeviceOwner == networks.OwnerRouterInterface {
			if v := networks.GetRouter(r, structs.RouterID(p.DeviceID)); v != nil && v.ProjectID == s.ProjectID {
				return v.ID
			}
		}
	}
	for v := range networks.ProjectRouters(r, s.ProjectID) {
		for _, p := range networks.RouterInterfaces(r, v.ID) {
			for _, ip := range p.FixedIPs {
				if ip.SubnetID == s.ID {
					return v.ID
				}
			}
		}
	}
	return ""
}

// PortVPC returns the VPC of a port and the subnet of its first IPv4 address. They are "" and nil for a port
// outside the VPCs of its project.
func PortVPC(r state.Reader, p *networks.Port) (structs.RouterID, *networks.Subnet) {
	for _, ip := range p.FixedIPs {
		if s := networks.GetSubnet(r, ip.SubnetID); s != nil && ip.Address.Is4() && s.ProjectID == p.ProjectID {
			if vpc := SubnetVPC(r, s); vpc != "" {
				return vpc, s
			}
		}
	}
	return "", nil
}
