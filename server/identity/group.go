package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	groupManager  = Admin + " or (role:manager and domain_id:%(target.group.domain_id)s)"
	memberManager = Admin + " or (role:manager and domain_id:%(target.group.domain_id)s and " +
		"domain_id:%(target.user.domain_id)s)"
)

// The rules for changes of groups and their members.
var (
	RuleCreateGroup  = policy.DefineForTarget("identity:create_group", groupManager)
	RuleUpdateGroup  = policy.DefineForTarget("identity:update_group", groupManager)
	RuleDeleteGroup  = policy.DefineForTarget("identity:delete_group", groupManager)
	RuleAddMember    = policy.DefineForTarget("identity:add_user_to_group", memberManager)
	RuleRemoveMember = policy.DefineForTarget("identity:remove_user_from_group", memberManager)
)

// FindGroup returns a group if a rule allows the caller to act on it. Callers whom the rule refuses
// cannot learn whether the group exists.
func FindGroup(st state.Reader, caller policy.Caller, rule *policy.Rule, id structs.GroupID) (*identities.Group,
	error) {
	g, target := identities.GetGroup(st, id), policy.Target{}
	if g != nil {
		target = NewTarget("target.group.id", string(g.ID), "target.group.domain_id", string(g.DomainID))
	}
	if err := caller.Authorize(rule, target); err != nil {
		return nil, err
	}
	if g == nil {
		return nil, NotFound("group", id)
	}
	return g, nil
}

// CreateGroup creates a group in a domain; "" selects the domain of the caller's token. apply sets
// its values.
func (s *Service) CreateGroup(ctx context.Context, caller policy.Caller, domain structs.DomainID,
	apply func(*identities.Group) error) (*identities.Group, error) {
	target := policy.Target{}
	if domain != "" {
		target = NewTarget("target.group.domain_id", string(domain))
	}
	if err := caller.Authorize(RuleCreateGroup, target); err != nil {
		return nil, err
	}
	g := identities.Group{ID: structs.GroupID(nomadlike.NewHexID()), DomainID: homeDomain(caller, domain)}
	if err := apply(&g); err != nil {
		return nil, err
	}
	return identities.GroupWrite.Propose(ctx, s.core, &identities.GroupWriteRequest{Group: g})
}

// UpdateGroup changes a group; apply sets the new values.
func (s *Service) UpdateGroup(ctx context.Context, caller policy.Caller, id structs.GroupID,
	apply func(*identities.Group) error) (*identities.Group, error) {
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.Group, error) {
		old, err := FindGroup(st, caller, RuleUpdateGroup, id)
		if err == nil {
			err = authorizeGroupChange(st, caller, id)
		}
		if err != nil {
			return nil, err
		}
		g := *old
		if err := apply(&g); err != nil {
			return nil, err
		}
		_, err = identities.GroupWrite.Propose(ctx, s.core, &identities.GroupWriteRequest{
			Group: g, Index: old.ModifyIndex})
		return &g, err
	})
}

// DeleteGroup removes a group with its grants.
func (s *Service) DeleteGroup(ctx context.Context, caller policy.Caller, id structs.GroupID) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if _, err := FindGroup(st, caller, RuleDeleteGroup, id); err != nil {
		return err
	}
	if err := authorizeGroupChange(st, caller, id); err != nil {
		return err
	}
	_, err = identities.GroupDelete.Propose(ctx, s.core, &identities.GroupDeleteRequest{ID: id})
	return err
}

// AuthorizeMembership returns an error unless a rule allows the caller to act on a group and a user
// together, and both exist.
func AuthorizeMembership(st state.Reader, caller policy.Caller, rule *policy.Rule, m identities.Membership) error {
	g, u, target := identities.GetGroup(st, m.GroupID), identities.GetUser(st, m.UserID), NewTarget()
	if g != nil {
		target.Attributes["target.group.id"] = string(g.ID)
		target.Attributes["target.group.domain_id"] = string(g.DomainID)
	}
	if u != nil {
		target.Attributes["target.user.id"] = string(u.ID)
		target.Attributes["target.user.domain_id"] = string(u.DomainID)
	}
	if err := caller.Authorize(rule, target); err != nil {
		return err
	}
	switch {
	case g == nil:
		return NotFound("group", m.GroupID)
	case u == nil:
		return NotFound("user", m.UserID)
	}
	return nil
}

// AddMember adds a user to a group.
func (s *Service) AddMember(ctx context.Context, caller policy.Caller, m identities.Membership) error {
	return s.writeMembership(ctx, caller, RuleAddMember, &identities.MembershipWriteRequest{Membership: m})
}

// RemoveMember removes a user from a group.
func (s *Service) RemoveMember(ctx context.Context, caller policy.Caller, m identities.Membership) error {
	return s.writeMembership(ctx, caller, RuleRemoveMember, &identities.MembershipWriteRequest{
		Membership: m, Remove: true})
}

func (s *Service) writeMembership(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	req *identities.MembershipWriteRequest) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if err := AuthorizeMembership(st, caller, rule, req.Membership); err != nil {
		return err
	}
	if err := authorizeGroupChange(st, caller, req.Membership.GroupID); err != nil {
		return err
	}
	if !req.Remove && identities.GetMembership(st, req.Membership.UserID, req.Membership.GroupID) != nil {
		return nil // a write could undo a removal that is being committed
	}
	_, err = identities.MembershipWrite.Propose(ctx, s.core, req)
	return err
}
