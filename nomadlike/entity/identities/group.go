package identities

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Group is a set of users that can be given roles together.
type Group struct {
	structs.Meta
	ID          structs.GroupID  `codec:"id"`
	DomainID    structs.DomainID `codec:"dom"`
	Name        string           `codec:"name"` // unique in its domain, ignoring case
	Description string           `codec:"desc"`
	Extra       Extra            `codec:"extra,omitempty"`
}

// Membership makes a user a member of a group.
type Membership struct {
	structs.Meta
	UserID  structs.UserID  `codec:"u"`
	GroupID structs.GroupID `codec:"g"`
}

// GroupWriteRequest creates a group or replaces an existing one (see Index). It fails with
// KindConflict if the name is taken in the domain, and with ErrChanged if Index is out of date.
type GroupWriteRequest struct {
	Group Group  `codec:"g"`
	Index uint64 `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// GroupDeleteRequest removes a group with its grants and memberships.
type GroupDeleteRequest struct {
	ID structs.GroupID `codec:"id"`
}

// MembershipWriteRequest adds a user to a group or removes it.
type MembershipWriteRequest struct {
	Membership Membership `codec:"m"`
	Remove     bool       `codec:"rm,omitempty"` // fails with KindNotFound if the user is not a member
}

var (
	groupTable = state.NewTable("groups", func(v *Group) []string { return []string{string(v.ID)} },
		state.NewIndex("name", func(v *Group, keys *state.Keys) {
			keys.Add(string(v.DomainID), strings.ToLower(v.Name))
		}))
	membershipTable = state.NewTable("memberships", func(v *Membership) []string {
		return []string{string(v.UserID), string(v.GroupID)}
	},
		state.NewIndex("group", func(v *Membership, keys *state.Keys) { keys.Add(string(v.GroupID)) }))
)

// GetGroup returns a group by id, or nil.
func GetGroup(r state.Reader, id structs.GroupID) *Group { return groupTable.Get(r, string(id)) }

// GroupByName returns a group by name, ignoring case, or nil.
func GroupByName(r state.Reader, d structs.DomainID, name string) *Group {
	return groupTable.First(r, "name", string(d), strings.ToLower(name))
}

// Groups iterates over all groups by id.
func Groups(r state.Reader) iter.Seq[*Group] { return groupTable.All(r) }

// GroupsOfDomain iterates over a domain's groups by name.
func GroupsOfDomain(r state.Reader, d structs.DomainID) iter.Seq[*Group] {
	return groupTable.Scan(r, "name", string(d))
}

// GetMembership returns a user's membership in a group, or nil.
func GetMembership(r state.Reader, u structs.UserID, g structs.GroupID) *Membership {
	return membershipTable.Get(r, string(u), string(g))
}

// MembershipsOfUser iterates over the groups that a user is in, by id.
func MembershipsOfUser(r state.Reader, u structs.UserID) iter.Seq[*Membership] {
	return membershipTable.Scan(r, "id", string(u))
}

// MembershipsOfGroup iterates over a group's members, by id.
func MembershipsOfGroup(r state.Reader, g structs.GroupID) iter.Seq[*Membership] {
	return membershipTable.Scan(r, "group", string(g))
}

// PutGroup stores a group.
func PutGroup(t *state.Txn, v *Group) { groupTable.Put(t, v) }

// DeleteGroup removes a group and returns it, or nil.
func DeleteGroup(t *state.Txn, id structs.GroupID) *Group {
	return groupTable.Delete(t, string(id))
}

// PutMembership stores a membership.
func PutMembership(t *state.Txn, v *Membership) { membershipTable.Put(t, v) }

// DeleteMembership removes a membership and returns it, or nil.
func DeleteMembership(t *state.Txn, u structs.UserID, g structs.GroupID) *Membership {
	return membershipTable.Delete(t, string(u), string(g))
}

// GroupWrite creates or updates a group.
var GroupWrite = fsm.RegisterOnce(71, "group-write", func(tx *state.Txn, r *GroupWriteRequest) (*Group, error) {
	g := &r.Group
	old := GetGroup(tx, g.ID)
	if err := checkVersion(old, r.Index); err != nil {
		return nil, err
	}
	if GetDomain(tx, g.DomainID) == nil {
		return nil, notFound("domain", g.DomainID)
	}
	if other := GroupByName(tx, g.DomainID, g.Name); other != nil && other.ID != g.ID {
		return nil, duplicate("group", g.Name)
	}
	PutGroup(tx, g)
	return g, nil
})

// GroupDelete removes a group.
var GroupDelete = fsm.RegisterOnce(72, "group-delete", func(tx *state.Txn, r *GroupDeleteRequest) (fsm.None, error) {
	if GetGroup(tx, r.ID) == nil {
		return fsm.None{}, notFound("group", r.ID)
	}
	dropGroup(tx, r.ID)
	return fsm.None{}, nil
})

// dropGroup removes a group with its grants and memberships.
func dropGroup(tx *state.Txn, id structs.GroupID) {
	for _, g := range slices.Collect(GrantsOfGroup(tx, id)) {
		DeleteGrant(tx, g)
	}
	for _, m := range slices.Collect(MembershipsOfGroup(tx, id)) {
		DeleteMembership(tx, m.UserID, id)
	}
	DeleteGroup(tx, id)
}

// MembershipWrite adds a user to a group or removes it. As in Keystone, adding a member again is
// not an error.
var MembershipWrite = fsm.RegisterOnce(73, "membership-write",
	func(tx *state.Txn, r *MembershipWriteRequest) (fsm.None, error) {
		m := &r.Membership
		switch {
		case GetUser(tx, m.UserID) == nil:
			return fsm.None{}, notFound("user", m.UserID)
		case GetGroup(tx, m.GroupID) == nil:
			return fsm.None{}, notFound("group", m.GroupID)
		case r.Remove && DeleteMembership(tx, m.UserID, m.GroupID) == nil:
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "User '%s' not found in group '%s'.", m.UserID,
				m.GroupID)
		case !r.Remove && GetMembership(tx, m.UserID, m.GroupID) == nil:
			PutMembership(tx, m)
		}
		return fsm.None{}, nil
	})
