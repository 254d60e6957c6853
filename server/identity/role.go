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

// RoleRules are the rules for one action on roles. Roles that belong to a domain have a rule of
// their own.
type RoleRules struct{ Global, Domain *policy.Rule }

// The rules for roles.
var (
	RulesGetRole = RoleRules{policy.DefineForTarget("identity:get_role",
		"("+AdminOrReader+") or (role:manager and rule:domain_managed_target_role)"),
		policy.Define("identity:get_domain_role", AdminOrReader)}
	RulesCreateRole = RoleRules{policy.DefineForTarget("identity:create_role", Admin),
		policy.Define("identity:create_domain_role", Admin)}
	RulesUpdateRole = RoleRules{policy.DefineForTarget("identity:update_role", Admin),
		policy.Define("identity:update_domain_role", Admin)}
	RulesDeleteRole = RoleRules{policy.DefineForTarget("identity:delete_role", Admin),
		policy.Define("identity:delete_domain_role", Admin)}
)

// authorize checks the rule for a role. An unknown role, nil, counts as a global one, so that
// callers who may not see roles cannot probe for ids.
func (r RoleRules) authorize(caller policy.Caller, x *identities.Role) error {
	if x != nil && x.DomainID != "" {
		return caller.Authorize(caller.RequireInstead(r.Domain), roleTarget(x))
	}
	return caller.Authorize(r.Global, roleTarget(x))
}

func roleTarget(x *identities.Role) policy.Target {
	if x == nil {
		return policy.Target{}
	}
	return NewTarget("target.role.id", string(x.ID), "target.role.name", x.Name, "target.role.domain_id",
		string(x.DomainID))
}

// FindRole returns a role if the rules allow the caller to act on it.
func FindRole(st state.Reader, caller policy.Caller, rules RoleRules, id structs.RoleID) (*identities.Role, error) {
	x := identities.GetRole(st, id)
	if err := rules.authorize(caller, x); err != nil {
		return nil, err
	}
	if x == nil {
		return nil, NotFound("role", id)
	}
	return x, nil
}

// CreateRole creates a role in a domain, or a global one if domain is "". apply sets its values.
func (s *Service) CreateRole(ctx context.Context, caller policy.Caller, domain structs.DomainID,
	apply func(*identities.Role) error) (*identities.Role, error) {
	x := identities.Role{ID: structs.RoleID(nomadlike.NewHexID()), DomainID: domain}
	if err := RulesCreateRole.authorize(caller, &x); err != nil {
		return nil, err
	}
	if err := apply(&x); err != nil {
		return nil, err
	}
	_, err := identities.RoleWrite.Propose(ctx, s.core, &identities.RoleWriteRequest{Role: x})
	return &x, err
}

// UpdateRole changes a role.
func (s *Service) UpdateRole(ctx context.Context, caller policy.Caller, id structs.RoleID,
	change Change[*identities.Role]) (*identities.Role, error) {
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.Role, error) {
		old, err := FindRole(st, caller, RulesUpdateRole, id)
		if err != nil {
			return nil, err
		}
		x := *old
		if err := change.Apply(&x); err != nil {
			return nil, err
		}
		if old.Immutable == identities.Yes && !change.MakesMutable {
			return nil, errImmutable("role", string(id))
		}
		_, err = identities.RoleWrite.Propose(ctx, s.core, &identities.RoleWriteRequest{
			Role: x, Index: old.ModifyIndex})
		return &x, err
	})
}

// DeleteRole removes a role with its grants.
func (s *Service) DeleteRole(ctx context.Context, caller policy.Caller, id structs.RoleID) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	x, err := FindRole(st, caller, RulesDeleteRole, id)
	if err != nil {
		return err
	}
	if x.Immutable == identities.Yes {
		return errImmutableDelete("role", string(id))
	}
	_, err = identities.RoleDelete.Propose(ctx, s.core, &identities.RoleDeleteRequest{ID: id})
	return err
}

// RoleRef names a role by its id, or a global role by its name.
type RoleRef struct {
	ID   structs.RoleID `json:"id"`
	Name string         `json:"name"`
}

func (ref RoleRef) find(st state.Reader) (*identities.Role, error) {
	if ref.ID != "" {
		if x := identities.GetRole(st, ref.ID); x != nil {
			return x, nil
		}
		return nil, NotFound("role", ref.ID)
	}
	if x := identities.RoleByName(st, "", ref.Name); x != nil {
		return x, nil
	}
	return nil, NotFound("role", ref.Name)
}
