package networks

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AddressGroup is a list of prefixes that rules of security groups can name as their remote side.
type AddressGroup struct {
	structs.Meta
	Resource
	ID        structs.AddressGroupID `codec:"id"`
	Addresses []netip.Prefix         `codec:"a,omitempty"` // host bits are 0
}

// maxAddressGroups limits the address groups of a project. The Network API has no quota for them.
const maxAddressGroups = 100

// Reasons of address groups.
const (
	ReasonAddressGroupNotFound Reason = "AddressGroupNotFound"
	ReasonAddressGroupInUse    Reason = "AddressGroupInUse"
)

// AddressGroupCreateRequest creates all the address groups or none.
type AddressGroupCreateRequest struct {
	Groups []AddressGroup `codec:"g"`
	Now    structs.Time   `codec:"now"`
}

// AddressGroupUpdateRequest replaces an address group. It fails with structs.IsChanged if
// Group.ModifyIndex is out of date.
type AddressGroupUpdateRequest struct {
	Group AddressGroup `codec:"g"`
	Now   structs.Time `codec:"now"`
}

// AddressGroupDeleteRequest removes an address group. ReasonAddressGroupInUse: a rule names it.
type AddressGroupDeleteRequest struct {
	ID      structs.AddressGroupID `codec:"id"`
	IfIndex uint64                 `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
}

var addressGroupTable = state.NewTable("address_groups",
	func(v *AddressGroup) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *AddressGroup, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))

// GetAddressGroup returns an address group, or nil.
func GetAddressGroup(r state.Reader, id structs.AddressGroupID) *AddressGroup {
	return addressGroupTable.Get(r, string(id))
}

// AddressGroups iterates over all address groups by id.
func AddressGroups(r state.Reader) iter.Seq[*AddressGroup] { return addressGroupTable.All(r) }

// ProjectAddressGroups iterates over the address groups of a project.
func ProjectAddressGroups(r state.Reader, p structs.ProjectID) iter.Seq[*AddressGroup] {
	return addressGroupTable.Scan(r, "project", string(p))
}

// AddressGroupNotFound returns the error for an address group that does not exist.
func AddressGroupNotFound(id structs.AddressGroupID) error {
	return errorf(ReasonAddressGroupNotFound, "Address group %s could not be found.", id)
}

func addressGroupInUse(r state.Reader, id structs.AddressGroupID) bool {
	return ruleTable.First(r, "address_group", string(id)) != nil
}

// AddressGroupCreate creates address groups.
var AddressGroupCreate = fsm.RegisterOnce(158, "address-group-create",
	func(tx *state.Txn, r *AddressGroupCreateRequest) ([]*AddressGroup, error) {
		var made []*AddressGroup
		for i := range r.Groups {
			g := &r.Groups[i]
			if len(slices.Collect(ProjectAddressGroups(tx, g.ProjectID))) >= maxAddressGroups {
				return nil, errorf(ReasonOverQuota, "Quota exceeded for resources: ['address_group']. A project can "+
					"have at most %d.", maxAddressGroups)
			}
			g.created(r.Now)
			addressGroupTable.Put(tx, g)
			made = append(made, g)
		}
		return made, nil
	})

// AddressGroupUpdate replaces an address group. It also counts as a change of the security groups
// that name it, so that their hosts get the new rules.
var AddressGroupUpdate = fsm.RegisterOnce(159, "address-group-update",
	func(tx *state.Txn, r *AddressGroupUpdateRequest) (*AddressGroup, error) {
		g := &r.Group
		old := GetAddressGroup(tx, g.ID)
		switch {
		case old == nil:
			return nil, AddressGroupNotFound(g.ID)
		case old.ModifyIndex != g.ModifyIndex:
			return nil, structs.Changedf("address group %s was changed meanwhile", g.ID)
		}
		g.changed(r.Now)
		addressGroupTable.Put(tx, g)
		for rule := range ruleTable.Scan(tx, "address_group", string(g.ID)) {
			touchGroup(tx, GetSecurityGroup(tx, rule.GroupID), r.Now)
		}
		return g, nil
	})

// AddressGroupDelete removes an address group.
var AddressGroupDelete = fsm.RegisterOnce(160, "address-group-delete",
	func(tx *state.Txn, r *AddressGroupDeleteRequest) (fsm.None, error) {
		g := GetAddressGroup(tx, r.ID)
		switch {
		case g == nil:
			return fsm.None{}, AddressGroupNotFound(r.ID)
		case addressGroupInUse(tx, r.ID):
			return fsm.None{}, errorf(ReasonAddressGroupInUse,
				"Address group %s is in use on one or more security group rules.", r.ID)
		}
		if err := checkIndex(g.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		unshare(tx, r.ID)
		addressGroupTable.Delete(tx, string(r.ID))
		return fsm.None{}, nil
	})
