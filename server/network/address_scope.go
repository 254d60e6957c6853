package network

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) addressScopeKind() kind[structs.AddressScopeID, networks.AddressScope, networks.AddressScope] {
	type scope = networks.AddressScope
	put := func(ctx context.Context, list []scope, at structs.Time) ([]*scope, error) {
		return networks.AddressScopePut.Propose(ctx, s.core, &networks.AddressScopePutRequest{Scopes: list, Now: at})
	}
	return kind[structs.AddressScopeID, scope, scope]{
		name: "address_scope",
		get:  networks.GetAddressScope, all: networks.AddressScopes, owned: networks.ProjectAddressScopes,
		foreign: networks.ScopeSharing.To, object: sharedObject("address_scopes:shared", networks.ScopeSharing),
		missing: networks.AddressScopeNotFound,
		id:      func(v *scope) *structs.AddressScopeID { return &v.ID },
		record:  func(v *scope) *scope { return v },
		spec:    func(v *scope) *scope { return new(*v) },
		check: func(_ state.Reader, _ policy.Caller, old, v *scope, _ Given) error {
			if old != nil && old.Shared && !v.Shared {
				return invalid("AddressScopeUpdateError", "Unable to update address scope %s : Shared address scope "+
					"can't be unshared. Delete its RBAC policy for * instead.", v.ID)
			}
			return nil
		},
		create: put, update: putOne(put),
		remove: removeBy(s, networks.AddressScopeDelete),
	}
}
