package identity

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of regions.
var (
	RuleCreateRegion = policy.Define("identity:create_region", Admin)
	RuleUpdateRegion = policy.Define("identity:update_region", Admin)
	RuleDeleteRegion = policy.Define("identity:delete_region", Admin)
)

// Regions returns all regions. Those of the federation, or the cluster's own, are first and exist without a record.
func Regions(st state.Reader) []*identities.Region {
	var out []*identities.Region
	for _, name := range regions.Names(st) {
		if name != "" && identities.GetRegion(st, name) == nil {
			out = append(out, &identities.Region{ID: name})
		}
	}
	for v := range identities.Regions(st) {
		out = append(out, v)
	}
	return out
}

// FindRegion returns a region, which may be the cluster's own.
func FindRegion(st state.Reader, id string) (*identities.Region, error) {
	for _, v := range Regions(st) {
		if v.ID == id {
			return v, nil
		}
	}
	return nil, NotFound("region", id)
}

// CreateRegion creates a region; apply sets its values. A region without an id gets a random one.
func (s *Service) CreateRegion(ctx context.Context, caller policy.Caller,
	apply func(*identities.Region) error) (*identities.Region, error) {
	if err := caller.Authorize(RuleCreateRegion, caller.Own()); err != nil {
		return nil, err
	}
	var x identities.Region
	if err := apply(&x); err != nil {
		return nil, err
	}
	x.ID = cmp.Or(x.ID, nomadlike.NewHexID())
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if identities.IsBuiltinRegion(st, x.ID) {
		return nil, structs.Errorf(structs.KindConflict,
			"Conflict occurred attempting to store region - Duplicate ID, %s.", x.ID)
	}
	_, err = identities.RegionWrite.Propose(ctx, s.core, &identities.RegionWriteRequest{Region: x})
	return &x, err
}

// UpdateRegion changes a region; apply sets the new values. For the cluster's own region it creates
// a record.
func (s *Service) UpdateRegion(ctx context.Context, caller policy.Caller, id string,
	apply func(*identities.Region) error) (*identities.Region, error) {
	if err := caller.Authorize(RuleUpdateRegion, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.Region, error) {
		old, err := FindRegion(st, id)
		if err != nil {
			return nil, err
		}
		x := *old
		if err := apply(&x); err != nil {
			return nil, err
		}
		_, err = identities.RegionWrite.Propose(ctx, s.core, &identities.RegionWriteRequest{
			Region: x, Index: old.ModifyIndex})
		return &x, err
	})
}

// DeleteRegion removes a region with those below it. None of them may have an endpoint. The
// cluster's own region cannot be removed.
func (s *Service) DeleteRegion(ctx context.Context, caller policy.Caller, id string) error {
	if err := caller.Authorize(RuleDeleteRegion, caller.Own()); err != nil {
		return err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if identities.IsBuiltinRegion(st, id) {
		return structs.Errorf(structs.KindForbidden,
			"Unable to delete region %s because it or its child regions have associated endpoints.", id)
	}
	_, err = identities.RegionDelete.Propose(ctx, s.core, &identities.RegionDeleteRequest{ID: id})
	return err
}
