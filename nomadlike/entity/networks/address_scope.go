package networks

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AddressScope is a set of subnet pools whose prefixes do not overlap. Routers do not translate addresses between
// subnets of one scope, and keep those of different scopes apart.
type AddressScope struct {
	structs.Meta
	Resource
	ID        structs.AddressScopeID `codec:"id"`
	IPVersion int                    `codec:"ip"`
	Shared    bool                   `codec:"shared,omitempty"` // all projects may add pools
}

// maxAddressScopes limits the address scopes of a project. The Network API has no quota for them.
const maxAddressScopes = 100

// AddressScopePutRequest creates the scopes whose ModifyIndex is 0 and replaces the others, all or none. It fails
// with structs.IsChanged if a ModifyIndex is out of date.
type AddressScopePutRequest struct {
	Scopes []AddressScope `codec:"s"`
	Now    structs.Time   `codec:"now"`
}

var scopeTable = state.NewTable("address_scopes", func(v *AddressScope) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *AddressScope, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("public", func(v *AddressScope, keys *state.Keys) {
		if v.Shared {
			keys.Add()
		}
	}))

// ScopeSharing says which projects may put pools into an address scope.
var ScopeSharing = newSharing("address_scope", scopeTable,
	func(v *AddressScope) structs.AddressScopeID { return v.ID }, func(v *AddressScope) *bool { return &v.Shared },
	func(r state.Reader, v *AddressScope) iter.Seq[structs.ProjectID] {
		return projectsOf(poolTable.Scan(r, "scope", string(v.ID)))
	})

// GetAddressScope returns an address scope, or nil.
func GetAddressScope(r state.Reader, id structs.AddressScopeID) *AddressScope {
	return scopeTable.Get(r, string(id))
}

// AddressScopes iterates over all address scopes by id.
func AddressScopes(r state.Reader) iter.Seq[*AddressScope] { return scopeTable.All(r) }

// ProjectAddressScopes iterates over the address scopes of a project.
func ProjectAddressScopes(r state.Reader, p structs.ProjectID) iter.Seq[*AddressScope] {
	return scopeTable.Scan(r, "project", string(p))
}

// AddressScopeNotFound returns the error for an address scope that does not exist.
func AddressScopeNotFound(id structs.AddressScopeID) error {
	return errorf("AddressScopeNotFound", "Address scope %s could not be found.", id)
}

// NetworkScope returns the address scope of a network's subnets of one IP version, or "".
func NetworkScope(r state.Reader, id structs.NetworkID, version int) structs.AddressScopeID {
	for s := range NetworkSubnets(r, id) {
		if s.IPVersion() == version { // they all have the same pool
			return s.scope(r)
		}
	}
	return ""
}

func (s *Subnet) scope(r state.Reader) structs.AddressScopeID {
	if s.PoolID == "" {
		return ""
	}
	return GetSubnetPool(r, s.PoolID).ScopeID
}

// routedSubnets returns the IPv4 subnets of a router that are in the address scope of its external network.
func routedSubnets(r state.Reader, v *Router) (all []netip.Prefix) {
	outside := NetworkScope(r, v.ExternalID, 4)
	if outside == "" {
		return nil
	}
	for _, s := range interfaceSubnets(r, v.ID) {
		if s.scope(r) == outside {
			all = append(all, s.CIDR)
		}
	}
	return all
}

// AddressScopePut creates or replaces address scopes.
var AddressScopePut = fsm.RegisterOnce(602, "address-scope-put",
	func(tx *state.Txn, r *AddressScopePutRequest) ([]*AddressScope, error) {
		var all []*AddressScope
		for i := range r.Scopes {
			v := &r.Scopes[i]
			switch old := GetAddressScope(tx, v.ID); {
			case v.ModifyIndex == 0 && len(slices.Collect(ProjectAddressScopes(tx, v.ProjectID))) >= maxAddressScopes:
				return nil, errorf(ReasonOverQuota, "Quota exceeded for resources: ['address_scope']. A project can "+
					"have at most %d.", maxAddressScopes)
			case v.ModifyIndex == 0:
				v.created(r.Now)
			case old == nil:
				return nil, AddressScopeNotFound(v.ID)
			case old.ModifyIndex != v.ModifyIndex:
				return nil, structs.Changedf("address scope %s was changed meanwhile", v.ID)
			default:
				if err := ScopeSharing.reopened(tx, old, v); err != nil {
					return nil, err
				}
				v.changed(r.Now)
			}
			scopeTable.Put(tx, v)
			all = append(all, v)
		}
		return all, nil
	})

// AddressScopeDelete removes an address scope that has no pools.
var AddressScopeDelete = fsm.RegisterOnce(603, "address-scope-delete",
	func(tx *state.Txn, r *DeleteRequest[structs.AddressScopeID]) (fsm.None, error) {
		v := GetAddressScope(tx, r.ID)
		if v == nil {
			return fsm.None{}, AddressScopeNotFound(r.ID)
		}
		if err := checkIndex(v.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		if !deleteUnusedScope(tx, v.ID) {
			return fsm.None{}, errorf("AddressScopeInUse", "Unable to complete operation on address scope %s. There "+
				"are one or more subnet pools in use on the address scope.", v.ID)
		}
		return fsm.None{}, nil
	})

// deleteUnusedScope removes a scope unless it has pools, and reports whether it did.
func deleteUnusedScope(tx *state.Txn, id structs.AddressScopeID) bool {
	if poolTable.First(tx, "scope", string(id)) != nil {
		return false
	}
	unshare(tx, id)
	scopeTable.Delete(tx, string(id))
	return true
}
