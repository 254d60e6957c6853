package volume

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of group types. RuleShowGroupTypeSpecs hides their specs.
var (
	RuleCreateGroupType    = Policy.Define("group:group_types:create", admin)
	RuleUpdateGroupType    = Policy.Define("group:group_types:update", admin)
	RuleDeleteGroupType    = Policy.Define("group:group_types:delete", admin)
	RuleShowGroupTypeSpecs = Policy.Define("group:access_group_types_specs", admin)

	RuleListGroupSpecs   = Policy.Define("group:group_types_specs:get_all", admin)
	RuleShowGroupSpec    = Policy.Define("group:group_types_specs:get", admin)
	RuleCreateGroupSpecs = Policy.Define("group:group_types_specs:create", admin)
	RuleUpdateGroupSpec  = Policy.Define("group:group_types_specs:update", admin)
	RuleDeleteGroupSpec  = Policy.Define("group:group_types_specs:delete", admin)
)

func seesGroupType(caller policy.Caller, t *volumes.GroupType) bool {
	return t != nil && (t.Public || caller.IsAdmin())
}

// GroupTypes returns the group types that the caller may use.
func (s *Service) GroupTypes(ctx context.Context, caller policy.Caller) ([]*volumes.GroupType, error) {
	rd, err := s.read(ctx, caller, RuleAnyUser)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Collect(volumes.GroupTypes(rd)), func(t *volumes.GroupType) bool {
		return !seesGroupType(caller, t)
	}), nil
}

// GroupType returns a group type if the caller may see it, and the rule of the purpose allows the caller.
func (s *Service) GroupType(ctx context.Context, caller policy.Caller, purpose *policy.Rule,
	id string) (*volumes.GroupType, error) {
	rd, err := s.read(ctx, caller, purpose)
	if err != nil {
		return nil, err
	}
	if t := volumes.GetGroupType(rd, id); seesGroupType(caller, t) {
		return t, nil
	}
	return nil, volumes.NotFound("Group type", id)
}

// CreateGroupType creates a group type. c must have a name.
func (s *Service) CreateGroupType(ctx context.Context, caller policy.Caller,
	c volumes.TypeChanges) (*volumes.GroupType, error) {
	if err := caller.Authorize(RuleCreateGroupType, caller.Own()); err != nil {
		return nil, err
	}
	return volumes.GroupTypeWrite.Propose(ctx, s.core, &volumes.GroupTypeRequest{ID: nomadlike.NewUUID(), Create: true,
		Changes: c, Now: now()})
}

// UpdateGroupType changes a group type or its specs. purpose is the rule of that change.
func (s *Service) UpdateGroupType(ctx context.Context, caller policy.Caller, purpose *policy.Rule, id string,
	c volumes.TypeChanges) (*volumes.GroupType, error) {
	if _, err := s.GroupType(ctx, caller, purpose, id); err != nil {
		return nil, err
	}
	return volumes.GroupTypeWrite.Propose(ctx, s.core, &volumes.GroupTypeRequest{ID: id, Changes: c, Now: now()})
}

// DeleteGroupType deletes a group type.
func (s *Service) DeleteGroupType(ctx context.Context, caller policy.Caller, id string) error {
	if _, err := s.GroupType(ctx, caller, RuleDeleteGroupType, id); err != nil {
		return err
	}
	return propose(ctx, s, volumes.GroupTypeDelete, &volumes.GroupTypeDeleteRequest{ID: id})
}
