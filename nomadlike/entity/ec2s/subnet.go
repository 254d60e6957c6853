package ec2s

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Subnet is what EC2 knows about an IPv4 subnet.
type Subnet struct {
	structs.Meta
	ID         structs.SubnetID `codec:"id"`
	Made       bool             `codec:"made,omitempty"` // by EC2, with its network
	Zone       string           `codec:"z,omitempty"`    // "" is any
	Default    bool             `codec:"default,omitempty"`
	MapPublic  bool             `codec:"pub,omitempty"` // instances get a public address
	AssignIPv6 bool             `codec:"ip6,omitempty"` // interfaces get an IPv6 address
	// TableID is its route table, if that belongs to its VPC.
	TableID string `codec:"rtb,omitempty"`
}

// SubnetJoinRequest checks a new subnet of either IP version before it gets its interface to a VPC's router. It
// is InvalidSubnet.Range outside the VPC's blocks, and InvalidSubnet.Conflict if it overlaps another one.
type SubnetJoinRequest struct {
	VPCID  structs.RouterID `codec:"vpc"`
	Subnet Subnet           `codec:"s"` // stored for IPv4
	Now    structs.Time     `codec:"now"`
}

// SubnetChangeRequest changes what it has values for.
type SubnetChangeRequest struct {
	ID         structs.SubnetID `codec:"id"`
	MapPublic  *bool            `codec:"pub,omitempty"`
	AssignIPv6 *bool            `codec:"ip6,omitempty"`
}

var subnetTable = state.NewTable("ec2_subnets", func(s *Subnet) []string { return []string{string(s.ID)} },
	state.NewIndex("table", func(s *Subnet, keys *state.Keys) {
		if s.TableID != "" {
			keys.Add(s.TableID)
		}
	}))

func init() {
	state.AfterDelete("subnets", func(tx *state.Txn, id []string) {
		if s := subnetTable.Delete(tx, id...); s != nil {
			if t := tableTable.Get(tx, s.TableID); t != nil {
				reapplyTables(tx, t.VPCID)
			}
		}
	})
}

// SubnetOf returns a copy of the record of a subnet. Without one, interfaces get IPv6 addresses as in the Network
// API.
func SubnetOf(r state.Reader, s *networks.Subnet) Subnet {
	if record := subnetTable.Get(r, string(s.ID)); record != nil {
		return *record
	}
	return Subnet{ID: s.ID, AssignIPv6: IPv6Of(r, s) != nil}
}

// IPv6Of returns the IPv6 subnet that EC2 shows as a block of an IPv4 subnet, or nil.
func IPv6Of(r state.Reader, s *networks.Subnet) *networks.Subnet {
	for _, other := range networks.SubnetsOf(r, s.NetworkID) {
		if other.IPVersion() == 6 {
			return other
		}
	}
	return nil
}

// SubnetJoin checks and stores a subnet.
var SubnetJoin = fsm.RegisterOnce(508, "ec2-subnet-join", func(tx *state.Txn, r *SubnetJoinRequest) (fsm.None, error) {
	v, err := adopt(tx, r.VPCID)
	s := networks.GetSubnet(tx, r.Subnet.ID)
	if err != nil || s == nil {
		return fsm.None{}, cmp.Or(err, notFound("InvalidSubnetID.NotFound", "subnet", string(r.Subnet.ID)))
	}
	if !slices.ContainsFunc(BlocksOf(tx, v), func(b netip.Prefix) bool { return Covers(b, s.CIDR) }) {
		return fsm.None{}, Refuse(structs.KindInvalid, "InvalidSubnet.Range",
			"The CIDR '%s' is not in a block of the VPC.",
			s.CIDR)
	}
	for _, other := range Subnets(tx, v.ID) {
		if r.Subnet.Default && SubnetOf(tx, other).Default && SubnetOf(tx, other).Zone == r.Subnet.Zone {
			return fsm.None{}, structs.Changedf("Another request has made the default subnet.")
		}
		if other.CIDR.Overlaps(s.CIDR) {
			if r.Subnet.Default {
				return fsm.None{}, structs.Changedf("Another request has taken the addresses.")
			}
			return fsm.None{}, Refuse(structs.KindConflict, "InvalidSubnet.Conflict",
				"The CIDR '%s' conflicts with another subnet", s.CIDR)
		}
		if other.NetworkID == s.NetworkID && other.IPVersion() == s.IPVersion() {
			return fsm.None{}, Refuse(structs.KindQuota, "CidrLimitExceeded", "A subnet can have one IPv6 block.")
		}
	}
	if s.IPVersion() == 4 {
		subnetTable.Put(tx, &r.Subnet)
	}
	if o := GetDHCPOptions(tx, v.DHCPOptionsID); o != nil {
		o.applyTo(tx, s, r.Now)
	}
	return fsm.None{}, nil
})

// SubnetChange changes the attributes of a subnet.
var SubnetChange = fsm.RegisterOnce(509, "ec2-subnet-change",
	func(tx *state.Txn, r *SubnetChangeRequest) (fsm.None, error) {
		s := networks.GetSubnet(tx, r.ID)
		if s == nil {
			return fsm.None{}, notFound("InvalidSubnetID.NotFound", "subnet", string(r.ID))
		}
		record := SubnetOf(tx, s)
		record.MapPublic = *cmp.Or(r.MapPublic, &record.MapPublic)
		record.AssignIPv6 = *cmp.Or(r.AssignIPv6, &record.AssignIPv6)
		if r.AssignIPv6 != nil && *r.AssignIPv6 && IPv6Of(tx, s) == nil {
			return fsm.None{}, invalid("The subnet has no IPv6 block.")
		}
		subnetTable.Put(tx, &record)
		return fsm.None{}, nil
	})
