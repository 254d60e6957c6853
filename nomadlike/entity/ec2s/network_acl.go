package ec2s

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ACL is the only network ACL of a VPC. It has no record until its entries or tags change.
type ACL struct {
	structs.Meta
	ID      structs.RouterID `codec:"id"`
	Edited  bool             `codec:"edited,omitempty"` // until then it allows all, and Entries is empty
	Entries []ACLEntry       `codec:"e,omitempty"`
}

// ACLEntry allows all packets of one IP version in one direction. Routers can enforce nothing finer.
type ACLEntry struct {
	Number    int  `codec:"n"`
	Egress    bool `codec:"out,omitempty"`
	IPVersion int  `codec:"ip"`
}

// ACLRequest removes the entry with the number and direction of Entry, adds Entry, or does both. In any case the
// ACL has a record afterwards. A missing entry is KindNotFound, and a number that is taken KindConflict.
// A restriction that the router cannot enforce is KindNotSupported.
type ACLRequest struct {
	VPCID  structs.RouterID `codec:"vpc"`
	Entry  ACLEntry         `codec:"e"`
	Remove bool             `codec:"rm,omitempty"`
	Add    bool             `codec:"add,omitempty"`
	Now    structs.Time     `codec:"now"`
}

// maxACLEntries bounds the entries of both directions together.
const maxACLEntries = 80

var aclTable = newSideTable("ec2_network_acls", "routers", func(a *ACL) string { return string(a.ID) })

func init() {
	Taggable("ec2_network_acls")
	networks.OnNewExit(checkNewExit)
}

// ACLEntries returns a copy of the entries of a VPC's network ACL.
func ACLEntries(r state.Reader, v *VPC) []ACLEntry {
	if a := aclTable.Get(r, string(v.ID)); a != nil && a.Edited {
		return slices.Clone(a.Entries)
	}
	entries := []ACLEntry{{100, true, 4}, {100, false, 4}}
	if HasIPv6(r, v) {
		entries = append(entries, ACLEntry{101, true, 6}, ACLEntry{101, false, 6})
	}
	return entries
}

// closedVersions returns the IP versions that a VPC's network ACL denies in either direction. An ACL keeps no
// state, so no connection works without both.
func closedVersions(r state.Reader, vpc structs.RouterID) []int {
	a := aclTable.Get(r, string(vpc))
	if a == nil || !a.Edited {
		return nil
	}
	allows := func(version int, egress bool) bool {
		return slices.ContainsFunc(a.Entries, func(e ACLEntry) bool {
			return e.IPVersion == version && e.Egress == egress
		})
	}
	var closed []int
	for _, version := range []int{4, 6} {
		if !allows(version, true) || !allows(version, false) {
			closed = append(closed, version)
		}
	}
	return closed
}

// checkClosable refuses to close IP versions on the networks of some interfaces of a VPC if packets would still pass:
// by another router, which an external network can get at any time, or on a host that ignores blackholes.
func checkClosable(r state.Reader, vpc structs.RouterID, versions []int, interfaces ...*networks.Port) error {
	affected := false
	for _, own := range interfaces {
		n := networks.GetNetwork(r, own.NetworkID)
		physical := n.Type == networks.TypeFlat || n.Type == networks.TypeVLAN
		for p := range networks.NetworkInterfaces(r, own.NetworkID) {
			for _, ip := range p.FixedIPs {
				s := networks.GetSubnet(r, ip.SubnetID)
				if !slices.Contains(versions, s.IPVersion()) {
					continue
				}
				physicalGateway := physical && s.Gateway.IsValid() && s.Gateway != ip.Address
				if p.DeviceID != string(vpc) || physicalGateway || n.External {
					return structs.Errorf(structs.KindNotSupported, "The subnet %s cannot have both a second router "+
						"and a network ACL that denies IPv%d.", s.CIDR, s.IPVersion())
				}
				affected = true
			}
		}
	}
	if !affected {
		return nil
	}
	return checkHosts(r, vpc, fsm.FormatOwners, "network ACLs")
}

// checkNewExit keeps the network ACLs of all routers on a network enforceable. It refuses nothing
// before fsm.FormatVersions, because no ACL has a record then.
func checkNewExit(r state.Reader, id structs.NetworkID) error {
	for p := range networks.NetworkInterfaces(r, id) {
		vpc := structs.RouterID(p.DeviceID)
		closed := closedVersions(r, vpc)
		if len(closed) == 0 {
			continue
		}
		if err := checkClosable(r, vpc, closed, p); err != nil {
			return networks.Errorf(networks.ReasonBadRequest, "Bad router request: %s", err)
		}
	}
	return nil
}

// ACLChange changes a network ACL, and has the router drop what it denies.
var ACLChange = fsm.RegisterOnce(536, "ec2-network-acl", func(tx *state.Txn, r *ACLRequest) (fsm.None, error) {
	v, err := adopt(tx, r.VPCID)
	if err != nil {
		return fsm.None{}, err
	}
	if !r.Add && !r.Remove {
		if aclTable.Get(tx, string(v.ID)) == nil {
			aclTable.Put(tx, &ACL{ID: v.ID})
		}
		return fsm.None{}, nil
	}
	entries, err := r.edit(ACLEntries(tx, v))
	if err != nil {
		return fsm.None{}, err
	}
	before := closedVersions(tx, v.ID)
	aclTable.Put(tx, &ACL{ID: v.ID, Edited: true, Entries: entries})
	closing := slices.DeleteFunc(closedVersions(tx, v.ID), func(ip int) bool { return slices.Contains(before, ip) })
	if err := checkClosable(tx, v.ID, closing, networks.RouterInterfaces(tx, v.ID)...); err != nil {
		return fsm.None{}, err
	}
	return fsm.None{}, applyTables(tx, v.ID, r.Now)
})

func (r *ACLRequest) edit(entries []ACLEntry) ([]ACLEntry, error) {
	same := func(e ACLEntry) bool { return e.Number == r.Entry.Number && e.Egress == r.Entry.Egress }
	exists := slices.ContainsFunc(entries, same)
	switch {
	case r.Remove && !exists:
		return nil, Refuse(structs.KindNotFound, "InvalidNetworkAclEntry.NotFound",
			"The network ACL has no entry %d in that direction.", r.Entry.Number)
	case !r.Remove && exists:
		return nil, Refuse(structs.KindConflict, "NetworkAclEntryAlreadyExists",
			"The network ACL already has an entry %d in that direction.", r.Entry.Number)
	case !exists && len(entries) >= maxACLEntries:
		return nil, Refuse(structs.KindQuota, "NetworkAclEntryLimitExceeded", "A network ACL can have %d entries.",
			maxACLEntries)
	}
	entries = slices.DeleteFunc(entries, same)
	if r.Add {
		entries = append(entries, r.Entry)
	}
	return entries, nil
}
