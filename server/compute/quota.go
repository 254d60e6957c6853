package compute

import (
	"context"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// SetQuota changes limits of a project, or of one of its users unless user is "". -1 is no limit.
// force allows a limit below the present usage.
func (s *Service) SetQuota(ctx context.Context, caller policy.Caller, project structs.ProjectID, user structs.UserID,
	limits map[string]int64, force bool) error {
	if err := caller.Authorize(RuleUpdateQuota, caller.Own()); err != nil {
		return err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if identities.GetProject(rd, project) == nil {
		return NoProject(project)
	}
	_, err = instances.QuotaUpdate.Propose(ctx, s.core, &instances.QuotaUpdateRequest{ProjectID: project, UserID: user,
		Set: limits, Force: force})
	return err
}

// NoProject is the error for a project that does not exist.
func NoProject(id structs.ProjectID) error {
	return invalid("Project ID %s is not a valid project.", id)
}

// DeleteQuota returns a project, or one of its users unless user is "", to the default limits.
func (s *Service) DeleteQuota(ctx context.Context, caller policy.Caller, project structs.ProjectID,
	user structs.UserID) error {
	if err := caller.Authorize(RuleDeleteQuota, caller.Own()); err != nil {
		return err
	}
	_, err := instances.QuotaDelete.Propose(ctx, s.core, &instances.QuotaDeleteRequest{
		ProjectID: project, UserID: user})
	return err
}

// SetQuotaClass changes limits of a quota class. The class default has the limits of all projects
// without their own.
func (s *Service) SetQuotaClass(ctx context.Context, caller policy.Caller, name string, limits map[string]int64) error {
	if err := caller.Authorize(RuleUpdateQuotaClass, caller.Own()); err != nil {
		return err
	}
	if n := utf8.RuneCountInString(name); n > 255 {
		return invalid("quota_class_name has %d characters, more than 255.", n)
	}
	_, err := instances.QuotaClassUpdate.Propose(ctx, s.core, &instances.QuotaClassUpdateRequest{
		Name: name, Set: limits})
	return err
}
