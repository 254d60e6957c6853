package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of registered limits.
var (
	RuleCreateRegisteredLimits = policy.Define("identity:create_registered_limits", Admin)
	RuleUpdateRegisteredLimit  = policy.Define("identity:update_registered_limit", Admin)
	RuleDeleteRegisteredLimit  = policy.Define("identity:delete_registered_limit", Admin)
)

// FindRegisteredLimit returns a registered limit.
func FindRegisteredLimit(st state.Reader, id string) (*identities.RegisteredLimit, error) {
	if l := identities.GetRegisteredLimit(st, id); l != nil {
		return l, nil
	}
	return nil, NotFound("registered limit for", id)
}

// CreateRegisteredLimits creates all of the registered limits or none. It gives them their ids.
func (s *Service) CreateRegisteredLimits(ctx context.Context, caller policy.Caller,
	limits []identities.RegisteredLimit) ([]identities.RegisteredLimit, error) {
	if err := caller.Authorize(RuleCreateRegisteredLimits, caller.Own()); err != nil {
		return nil, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	req := &identities.RegisteredLimitsWriteRequest{}
	for _, l := range limits {
		if err := s.checkLimited(st, l.ServiceID, l.RegionID, "registered_limit"); err != nil {
			return nil, err
		}
		l.ID = nomadlike.NewHexID()
		req.Limits = append(req.Limits, l)
	}
	_, err = identities.RegisteredLimitsWrite.Propose(ctx, s.core, req)
	return req.Limits, err
}

// UpdateRegisteredLimit changes a registered limit; apply sets the new values. While projects or
// domains override it, it keeps its service, region and resource.
func (s *Service) UpdateRegisteredLimit(ctx context.Context, caller policy.Caller, id string,
	apply func(*identities.RegisteredLimit)) (*identities.RegisteredLimit, error) {
	if err := caller.Authorize(RuleUpdateRegisteredLimit, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.RegisteredLimit, error) {
		old, err := FindRegisteredLimit(st, id)
		if err != nil {
			return nil, err
		}
		l := *old
		apply(&l)
		if err := s.checkLimited(st, l.ServiceID, l.RegionID, "registered_limit"); err != nil {
			return nil, err
		}
		_, err = identities.RegisteredLimitsWrite.Propose(ctx, s.core, &identities.RegisteredLimitsWriteRequest{
			Limits: []identities.RegisteredLimit{l}, Index: old.ModifyIndex})
		return &l, err
	})
}

// DeleteRegisteredLimit removes a registered limit, which no project or domain may override.
func (s *Service) DeleteRegisteredLimit(ctx context.Context, caller policy.Caller, id string) error {
	if err := caller.Authorize(RuleDeleteRegisteredLimit, caller.Own()); err != nil {
		return err
	}
	_, err := identities.RegisteredLimitDelete.Propose(ctx, s.core, &identities.RegisteredLimitDeleteRequest{ID: id})
	return err
}
