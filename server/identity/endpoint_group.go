package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of endpoint groups.
var (
	RuleCreateEndpointGroup = policy.Define("identity:create_endpoint_group", Admin)
	RuleUpdateEndpointGroup = policy.Define("identity:update_endpoint_group", Admin)
	RuleDeleteEndpointGroup = policy.Define("identity:delete_endpoint_group", Admin)
)

// FindEndpointGroup returns an endpoint group.
func FindEndpointGroup(st state.Reader, id string) (*identities.EndpointGroup, error) {
	if g := identities.GetEndpointGroup(st, id); g != nil {
		return g, nil
	}
	return nil, NotFound("Endpoint Group", id)
}

// CreateEndpointGroup creates an endpoint group; apply sets its values.
func (s *Service) CreateEndpointGroup(ctx context.Context, caller policy.Caller,
	apply func(*identities.EndpointGroup) error) (*identities.EndpointGroup, error) {
	if err := caller.Authorize(RuleCreateEndpointGroup, caller.Own()); err != nil {
		return nil, err
	}
	g := identities.EndpointGroup{ID: nomadlike.NewHexID()}
	if err := apply(&g); err != nil {
		return nil, err
	}
	_, err := identities.EndpointGroupWrite.Propose(ctx, s.core, &identities.EndpointGroupWriteRequest{Group: g})
	return &g, err
}

// UpdateEndpointGroup changes an endpoint group; apply sets the new values.
func (s *Service) UpdateEndpointGroup(ctx context.Context, caller policy.Caller, id string,
	apply func(*identities.EndpointGroup) error) (*identities.EndpointGroup, error) {
	if err := caller.Authorize(RuleUpdateEndpointGroup, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.EndpointGroup, error) {
		old, err := FindEndpointGroup(st, id)
		if err != nil {
			return nil, err
		}
		g := *old
		if err := apply(&g); err != nil {
			return nil, err
		}
		_, err = identities.EndpointGroupWrite.Propose(ctx, s.core, &identities.EndpointGroupWriteRequest{
			Group: g, Index: old.ModifyIndex})
		return &g, err
	})
}

// DeleteEndpointGroup removes an endpoint group with its associations.
func (s *Service) DeleteEndpointGroup(ctx context.Context, caller policy.Caller, id string) error {
	if err := caller.Authorize(RuleDeleteEndpointGroup, caller.Own()); err != nil {
		return err
	}
	_, err := identities.EndpointGroupDelete.Propose(ctx, s.core, &identities.EndpointGroupDeleteRequest{ID: id})
	return err
}
