package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of policy documents.
var (
	RuleCreatePolicy = policy.Define("identity:create_policy", Admin)
	RuleUpdatePolicy = policy.Define("identity:update_policy", Admin)
	RuleDeletePolicy = policy.Define("identity:delete_policy", Admin)
)

// FindPolicy returns a policy document.
func FindPolicy(st state.Reader, id string) (*identities.IdentityPolicy, error) {
	if x := identities.GetIdentityPolicy(st, id); x != nil {
		return x, nil
	}
	return nil, NotFound("policy", id)
}

// CreatePolicy stores a policy document for other services; apply sets its values.
func (s *Service) CreatePolicy(ctx context.Context, caller policy.Caller,
	apply func(*identities.IdentityPolicy) error) (*identities.IdentityPolicy, error) {
	if err := caller.Authorize(RuleCreatePolicy, caller.Own()); err != nil {
		return nil, err
	}
	x := identities.IdentityPolicy{ID: nomadlike.NewHexID()}
	if err := apply(&x); err != nil {
		return nil, err
	}
	_, err := identities.IdentityPolicyWrite.Propose(ctx, s.core, &identities.IdentityPolicyWriteRequest{Policy: x})
	return &x, err
}

// UpdatePolicy changes a policy document; apply sets the new values.
func (s *Service) UpdatePolicy(ctx context.Context, caller policy.Caller, id string,
	apply func(*identities.IdentityPolicy) error) (*identities.IdentityPolicy, error) {
	if err := caller.Authorize(RuleUpdatePolicy, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.IdentityPolicy, error) {
		old, err := FindPolicy(st, id)
		if err != nil {
			return nil, err
		}
		x := *old
		if err := apply(&x); err != nil {
			return nil, err
		}
		_, err = identities.IdentityPolicyWrite.Propose(ctx, s.core, &identities.IdentityPolicyWriteRequest{
			Policy: x, Index: old.ModifyIndex})
		return &x, err
	})
}

// DeletePolicy removes a policy document.
func (s *Service) DeletePolicy(ctx context.Context, caller policy.Caller, id string) error {
	if err := caller.Authorize(RuleDeletePolicy, caller.Own()); err != nil {
		return err
	}
	_, err := identities.IdentityPolicyDelete.Propose(ctx, s.core, &identities.IdentityPolicyDeleteRequest{ID: id})
	return err
}
