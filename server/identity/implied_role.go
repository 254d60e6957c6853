package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of implied roles.
var (
	RuleCreateImpliedRole = policy.Define("identity:create_implied_role", Admin)
	RuleDeleteImpliedRole = policy.Define("identity:delete_implied_role", Admin)
)

// CreateImpliedRole gives the role implied to everyone who has the role prior.
func (s *Service) CreateImpliedRole(ctx context.Context, caller policy.Caller, prior, implied structs.RoleID) error {
	return s.writeImpliedRole(ctx, caller, RuleCreateImpliedRole, &identities.ImpliedRoleWriteRequest{
		ImpliedRole: identities.ImpliedRole{PriorID: prior, ImpliedID: implied}})
}

// DeleteImpliedRole ends that the role prior implies the role implied.
func (s *Service) DeleteImpliedRole(ctx context.Context, caller policy.Caller, prior, implied structs.RoleID) error {
	return s.writeImpliedRole(ctx, caller, RuleDeleteImpliedRole, &identities.ImpliedRoleWriteRequest{
		ImpliedRole: identities.ImpliedRole{PriorID: prior, ImpliedID: implied}, Remove: true})
}

func (s *Service) writeImpliedRole(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	req *identities.ImpliedRoleWriteRequest) error {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if !req.Remove && identities.GetImpliedRole(st, req.ImpliedRole.PriorID, req.ImpliedRole.ImpliedID) != nil {
		return nil // a write could undo a removal that is being committed
	}
	_, err = identities.ImpliedRoleWrite.Propose(ctx, s.core, req)
	return err
}
