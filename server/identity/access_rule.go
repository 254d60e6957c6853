package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleDeleteAccessRule is the rule for the removal of access rules.
var RuleDeleteAccessRule = policy.DefineForTarget("identity:delete_access_rule",
	"(role:admin and system_scope:all) or user_id:%(target.user.id)s")

// AuthorizeAccessRules returns an error unless a rule allows the caller to act on a user's access
// rules.
func AuthorizeAccessRules(st state.Reader, caller policy.Caller, rule *policy.Rule, user structs.UserID) error {
	target := policy.Target{}
	if identities.GetUser(st, user) != nil {
		target = NewTarget("target.user.id", string(user))
	}
	if err := caller.Authorize(rule, target); err != nil {
		return err
	}
	return CheckNoTrust(caller)
}

// FindAccessRule returns a user's access rule if a rule allows the caller to act on it.
func FindAccessRule(st state.Reader, caller policy.Caller, rule *policy.Rule, user structs.UserID,
	id string) (*identities.AccessRule, error) {
	if err := AuthorizeAccessRules(st, caller, rule, user); err != nil {
		return nil, err
	}
	x := identities.GetAccessRule(st, id)
	if x == nil || x.UserID != user {
		return nil, NotFound("Access Rule", id)
	}
	return x, nil
}

// DeleteAccessRule removes a user's access rule, which no application credential may have.
func (s *Service) DeleteAccessRule(ctx context.Context, caller policy.Caller, user structs.UserID, id string) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if _, err := FindAccessRule(st, caller, RuleDeleteAccessRule, user, id); err != nil {
		return err
	}
	_, err = identities.AccessRuleDelete.Propose(ctx, s.core, &identities.AccessRuleDeleteRequest{ID: id})
	return err
}
