package identities

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Role is a role that policy rules check. A role of a domain is only a name for the roles that it
// implies, and never appears in tokens.
type Role struct {
	structs.Meta
	ID          structs.RoleID   `codec:"id"`
	Name        string           `codec:"name"`          // unique in its domain, ignoring case
	DomainID    structs.DomainID `codec:"dom,omitempty"` // "" for a role of all domains
	Description string           `codec:"desc,omitempty"`
	Immutable   Option           `codec:"immutable,omitempty"`
	Extra       Extra            `codec:"extra,omitempty"`
}

// ImpliedRole gives the role ImpliedID to everyone who has the role PriorID.
type ImpliedRole struct {
	structs.Meta
	PriorID   structs.RoleID `codec:"prior"`
	ImpliedID structs.RoleID `codec:"implied"`
}

// RoleWriteRequest creates a role or replaces an existing one (see Index). It fails with
// KindConflict if the name is taken in the domain, and with ErrChanged if Index is out of date.
type RoleWriteRequest struct {
	Role  Role   `codec:"r"`
	Index uint64 `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// RoleDeleteRequest removes a role, also from all grants, implied roles, trusts and application
// credentials.
type RoleDeleteRequest struct {
	ID structs.RoleID `codec:"id"`
}

// ImpliedRoleWriteRequest creates or removes an implied role. It fails with KindInvalid if roles
// would imply each other, and with KindForbidden if the role must not be implied.
type ImpliedRoleWriteRequest struct {
	ImpliedRole ImpliedRole `codec:"i"`
	Remove      bool        `codec:"rm,omitempty"` // fails with KindNotFound if it does not exist
}

var (
	roleTable = state.NewTable("roles", func(v *Role) []string { return []string{string(v.ID)} },
		state.NewIndex("name", func(v *Role, keys *state.Keys) {
			keys.Add(string(v.DomainID), strings.ToLower(v.Name))
		}))
	impliedRoleTable = state.NewTable("implied_roles", func(v *ImpliedRole) []string {
		return []string{string(v.PriorID), string(v.ImpliedID)}
	})
)

// GetRole returns a role by id, or nil.
func GetRole(r state.Reader, id structs.RoleID) *Role { return roleTable.Get(r, string(id)) }

// RoleByName returns a role by name, ignoring case, or nil. d is "" for roles of all domains.
func RoleByName(r state.Reader, d structs.DomainID, name string) *Role {
	return roleTable.First(r, "name", string(d), strings.ToLower(name))
}

// Roles iterates over all roles by id.
func Roles(r state.Reader) iter.Seq[*Role] { return roleTable.All(r) }

// RolesOfDomain iterates over the roles of a domain by name. d is "" for roles of all domains.
func RolesOfDomain(r state.Reader, d structs.DomainID) iter.Seq[*Role] {
	return roleTable.Scan(r, "name", string(d))
}

// GetImpliedRole returns the record that prior implies implied, or nil.
func GetImpliedRole(r state.Reader, prior, implied structs.RoleID) *ImpliedRole {
	return impliedRoleTable.Get(r, string(prior), string(implied))
}

// ImpliedRoles iterates over all implied roles by the prior role.
func ImpliedRoles(r state.Reader) iter.Seq[*ImpliedRole] { return impliedRoleTable.All(r) }

// ImpliedRolesOf iterates over the roles that a role implies directly.
func ImpliedRolesOf(r state.Reader, prior structs.RoleID) iter.Seq[*ImpliedRole] {
	return impliedRoleTable.Scan(r, "id", string(prior))
}

// PutRole stores a role.
func PutRole(t *state.Txn, v *Role) { roleTable.Put(t, v) }

// DeleteRole removes a role and returns it, or nil.
func DeleteRole(t *state.Txn, id structs.RoleID) *Role { return roleTable.Delete(t, string(id)) }

// PutImpliedRole stores an implied role.
func PutImpliedRole(t *state.Txn, v *ImpliedRole) { impliedRoleTable.Put(t, v) }

// DeleteImpliedRole removes an implied role and returns it, or nil.
func DeleteImpliedRole(t *state.Txn, prior, implied structs.RoleID) *ImpliedRole {
	return impliedRoleTable.Delete(t, string(prior), string(implied))
}

// RoleWrite creates or updates a role. A role cannot move to another domain.
var RoleWrite = fsm.RegisterOnce(74, "role-write", func(tx *state.Txn, r *RoleWriteRequest) (*Role, error) {
	x := &r.Role
	old := GetRole(tx, x.ID)
	if err := checkVersion(old, r.Index); err != nil {
		return nil, err
	}
	if x.DomainID != "" && GetDomain(tx, x.DomainID) == nil {
		return nil, notFound("domain", x.DomainID)
	}
	if other := RoleByName(tx, x.DomainID, x.Name); other != nil && other.ID != x.ID {
		return nil, duplicate("role", x.Name)
	}
	PutRole(tx, x)
	return x, nil
})

// RoleDelete removes a role.
var RoleDelete = fsm.RegisterOnce(75, "role-delete", func(tx *state.Txn, r *RoleDeleteRequest) (fsm.None, error) {
	if GetRole(tx, r.ID) == nil {
		return fsm.None{}, notFound("role", r.ID)
	}
	dropRole(tx, r.ID)
	return fsm.None{}, nil
})

// dropRole removes a role and everything that refers to it. Trusts and application credentials lose
// the role, and are removed if it was their last one.
func dropRole(tx *state.Txn, id structs.RoleID) {
	for _, g := range slices.Collect(GrantsOfRole(tx, id)) {
		DeleteGrant(tx, g)
	}
	for _, i := range slices.Collect(ImpliedRoles(tx)) {
		if i.PriorID == id || i.ImpliedID == id {
			DeleteImpliedRole(tx, i.PriorID, i.ImpliedID)
		}
	}
	for _, old := range slices.Collect(Trusts(tx)) {
		if left, has := without(old.RoleIDs, id); has {
			t := *old
			t.RoleIDs = left
			if PutTrust(tx, &t); len(left) == 0 {
				dropTrust(tx, t.ID)
			}
		}
	}
	for _, old := range slices.Collect(ApplicationCredentials(tx)) {
		if left, has := without(old.RoleIDs, id); has {
			c := *old
			c.RoleIDs = left
			if PutApplicationCredential(tx, &c); len(left) == 0 {
				DeleteApplicationCredential(tx, c.ID)
			}
		}
	}
	DeleteRole(tx, id)
}

// without returns a copy of list without id, and whether id was in it.
func without(list []structs.RoleID, id structs.RoleID) ([]structs.RoleID, bool) {
	i := slices.Index(list, id)
	if i < 0 {
		return nil, false
	}
	return slices.Delete(slices.Clone(list), i, i+1), true
}

// ImpliedRoleWrite creates or removes an implied role. A domain's role cannot be implied by roles
// outside of it. The role admin cannot be implied at all: otherwise everyone who may write implied
// roles could make themselves an administrator (Keystone's prohibited_implied_role).
var ImpliedRoleWrite = fsm.RegisterOnce(76, "implied-role-write",
	func(tx *state.Txn, r *ImpliedRoleWriteRequest) (fsm.None, error) {
		i := &r.ImpliedRole
		prior, implied := GetRole(tx, i.PriorID), GetRole(tx, i.ImpliedID)
		switch {
		case prior == nil:
			return fsm.None{}, notFound("role", i.PriorID)
		case implied == nil:
			return fsm.None{}, notFound("role", i.ImpliedID)
		case r.Remove:
			if DeleteImpliedRole(tx, i.PriorID, i.ImpliedID) == nil {
				return fsm.None{}, structs.Errorf(structs.KindNotFound, "%s does not imply %s.", i.PriorID, i.ImpliedID)
			}
			return fsm.None{}, nil
		case implied.Name == "admin" && implied.DomainID == "":
			return fsm.None{}, structs.Errorf(structs.KindForbidden, "%s cannot be an implied roles.", i.ImpliedID)
		case implied.DomainID != "" && implied.DomainID != prior.DomainID &&
			(prior.DomainID == "" || !settings.Reached(tx, fsm.FormatPlacement)):
			return fsm.None{}, structs.Errorf(structs.KindForbidden,
				"Global role cannot imply a domain-specific role: role %s is not of the domain of %s.", i.ImpliedID,
				i.PriorID)
		case implies(tx, i.ImpliedID, i.PriorID):
			return fsm.None{}, structs.Errorf(structs.KindInvalid,
				"%s implies %s already: roles cannot imply each other.",
				i.ImpliedID, i.PriorID)
		}
		if GetImpliedRole(tx, i.PriorID, i.ImpliedID) == nil {
			PutImpliedRole(tx, i)
		}
		return fsm.None{}, nil
	})

// implies reports whether the role from is to, or implies it directly or indirectly.
func implies(tx *state.Txn, from, to structs.RoleID) bool {
	seen := []structs.RoleID{from}
	for k := 0; k < len(seen); k++ {
		if seen[k] == to {
			return true
		}
		for i := range ImpliedRolesOf(tx, seen[k]) {
			if !slices.Contains(seen, i.ImpliedID) {
				seen = append(seen, i.ImpliedID)
			}
		}
	}
	return false
}
