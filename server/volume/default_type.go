package volume

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of the default types of projects.
var (
	RuleListDefaultTypes = Policy.Define("volume_extension:default_get_all", admin)
	RuleShowDefaultType  = Policy.DefineForTarget("volume_extension:default_get", admin)
	RuleSetDefaultType   = Policy.DefineForTarget("volume_extension:default_set_or_update", admin)
	RuleUnsetDefaultType = Policy.DefineForTarget("volume_extension:default_unset", admin)
)

// DefaultType returns the type of the caller's volumes that ask for none.
func (s *Service) DefaultType(ctx context.Context, caller policy.Caller) (*volumes.Type, error) {
	rd, err := s.read(ctx, caller, RuleShowType)
	if err != nil {
		return nil, err
	}
	return volumes.DefaultTypeOf(rd, caller.ProjectID), nil
}

// ProjectDefaults returns the default types that were set for projects.
func (s *Service) ProjectDefaults(ctx context.Context, caller policy.Caller) ([]*volumes.ProjectDefault, error) {
	rd, err := s.read(ctx, caller, RuleListDefaultTypes)
	if err != nil {
		return nil, err
	}
	return slices.Collect(volumes.ProjectDefaults(rd)), nil
}

// ProjectDefault returns the default type that was set for a project.
func (s *Service) ProjectDefault(ctx context.Context, caller policy.Caller,
	p structs.ProjectID) (*volumes.ProjectDefault, error) {
	if err := authorizeProject(caller, RuleShowDefaultType, p); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if d := volumes.GetProjectDefault(rd, p); d != nil {
		return d, nil
	}
	return nil, volumes.NotFound("Default type for project", p)
}

// SetProjectDefault makes the type with an id or name the default of a project.
func (s *Service) SetProjectDefault(ctx context.Context, caller policy.Caller, p structs.ProjectID,
	ref string) (*volumes.ProjectDefault, error) {
	if err := authorizeProject(caller, RuleSetDefaultType, p); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if identities.GetProject(rd, p) == nil {
		return nil, volumes.NotFound("Project", p)
	}
	t, err := typeNamed(rd, caller, ref)
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "%s", err)
	}
	return &volumes.ProjectDefault{ProjectID: p, TypeID: t.ID},
		propose(ctx, s, volumes.DefaultTypeSet, &volumes.DefaultTypeRequest{ProjectID: p, TypeID: t.ID})
}

// UnsetProjectDefault removes the default type of a project, which need not exist.
func (s *Service) UnsetProjectDefault(ctx context.Context, caller policy.Caller, p structs.ProjectID) error {
	if err := authorizeProject(caller, RuleUnsetDefaultType, p); err != nil {
		return err
	}
	return propose(ctx, s, volumes.DefaultTypeSet, &volumes.DefaultTypeRequest{ProjectID: p})
}
