package network

import (
	"context"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxGroupAddresses limits an address group, because hosts get a rule for each of its prefixes.
const maxGroupAddresses = 100

func (s *Service) addressGroupKind() kind[structs.AddressGroupID, networks.AddressGroup, networks.AddressGroup] {
	type group = networks.AddressGroup
	return kind[structs.AddressGroupID, group, group]{
		name: "address_group",
		get:  networks.GetAddressGroup, all: networks.AddressGroups, owned: networks.ProjectAddressGroups,
		foreign: networks.AddressGroupSharing.To,
		object:  sharedObject("address_groups:shared", networks.AddressGroupSharing),
		missing: networks.AddressGroupNotFound,
		id:      func(g *group) *structs.AddressGroupID { return &g.ID },
		record:  func(g *group) *group { return g },
		spec:    func(g *group) *group { return new(*g) },
		check:   func(_ state.Reader, _ policy.Caller, _, g *group, _ Given) error { return checkAddressGroup(g) },
		create: func(ctx context.Context, list []group, at structs.Time) ([]*group, error) {
			return networks.AddressGroupCreate.Propose(ctx, s.core,
				&networks.AddressGroupCreateRequest{Groups: list, Now: at})
		},
		update: func(ctx context.Context, g *group, at structs.Time) (*group, error) {
			return networks.AddressGroupUpdate.Propose(ctx, s.core,
				&networks.AddressGroupUpdateRequest{Group: *g, Now: at})
		},
		remove: func(ctx context.Context, _ policy.Caller, id structs.AddressGroupID, ifIndex uint64) error {
			_, err := networks.AddressGroupDelete.Propose(ctx, s.core,
				&networks.AddressGroupDeleteRequest{ID: id, IfIndex: ifIndex})
			return err
		},
	}
}

// checkAddressGroup clears the host bits of the addresses, drops repetitions and checks the limit.
func checkAddressGroup(g *networks.AddressGroup) error {
	var all []netip.Prefix
	for _, p := range g.Addresses {
		if !slices.Contains(all, p.Masked()) {
			all = append(all, p.Masked())
		}
	}
	if len(all) > maxGroupAddresses {
		return invalidInput("%d addresses are too many for a group (want at most %d)", len(all), maxGroupAddresses)
	}
	g.Addresses = all
	return nil
}

// AddAddresses adds prefixes to an address group. It adds none if the group has one of them.
func (s *Service) AddAddresses(ctx context.Context, caller policy.Caller, id structs.AddressGroupID,
	prefixes []netip.Prefix) (*networks.AddressGroup, error) {
	return s.changeAddresses(ctx, caller, "add_addresses", id, func(g *networks.AddressGroup) error {
		for _, p := range prefixes {
			if slices.Contains(g.Addresses, p.Masked()) {
				return invalid("AddressesAlreadyExist", "Addresses %s already exist in the address group %s.", p, id)
			}
		}
		g.Addresses = append(g.Addresses, prefixes...)
		return checkAddressGroup(g)
	})
}

// RemoveAddresses removes prefixes from an address group. It removes none if the group lacks one.
func (s *Service) RemoveAddresses(ctx context.Context, caller policy.Caller, id structs.AddressGroupID,
	prefixes []netip.Prefix) (*networks.AddressGroup, error) {
	return s.changeAddresses(ctx, caller, "remove_addresses", id, func(g *networks.AddressGroup) error {
		had := slices.Clone(g.Addresses) // a request may name a prefix twice
		for _, p := range prefixes {
			if !slices.Contains(had, p.Masked()) {
				return notFound("AddressesNotFound", "Addresses %s not found in the address group %s.", p, id)
			}
			g.Addresses = slices.DeleteFunc(g.Addresses, func(a netip.Prefix) bool { return a == p.Masked() })
		}
		return nil
	})
}

// changeAddresses stores what change makes of a copy of an address group.
func (s *Service) changeAddresses(ctx context.Context, caller policy.Caller, action string, id structs.AddressGroupID,
	change func(*networks.AddressGroup) error) (*networks.AddressGroup, error) {
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (*networks.AddressGroup, error) {
		old, err := s.AddressGroups.find(rd, caller, id)
		if err != nil {
			return nil, err
		}
		if err := caller.Authorize(rules[action], s.AddressGroups.Target(rd, old)); err != nil {
			return nil, err
		}
		g := *old
		g.Addresses = slices.Clone(old.Addresses)
		if err := change(&g); err != nil {
			return nil, err
		}
		return s.AddressGroups.details().update(ctx, &g, now())
	})
}
