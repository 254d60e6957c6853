package volume

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of quotas.
var (
	RuleShowQuotas       = Policy.DefineForTarget("volume_extension:quotas:show", reader)
	RuleUpdateQuotas     = Policy.DefineForTarget("volume_extension:quotas:update", admin)
	RuleResetQuotas      = Policy.DefineForTarget("volume_extension:quotas:delete", admin)
	RuleShowQuotaClass   = Policy.Define("volume_extension:quota_classes:get", admin)
	RuleUpdateQuotaClass = Policy.Define("volume_extension:quota_classes:update", admin)

	ruleShowUsage = Policy.DefineForTarget("limits_extension:used_limits", reader)
)

// Quota is a limit, -1 for none, and how much of it is used.
type Quota struct{ Limit, Used int64 }

// quotasOf returns quotas by their names in the API, without those of types that the caller may not
// see.
func (s *Service) quotasOf(ctx context.Context, caller policy.Caller, p structs.ProjectID) (map[string]Quota, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	limits, used, quotas := volumes.QuotaLimits(rd, p), volumes.QuotaUsage(rd, p), map[string]Quota{}
	for key, name := range volumes.QuotaNames(rd, func(t *volumes.Type) bool { return seesType(caller, t) }) {
		limit, set := limits[name]
		if !set {
			limit = -1
		}
		quotas[key] = Quota{limit, used[name]}
	}
	return quotas, nil
}

// authorizeProject applies a rule to a project. Only administrators reach other projects.
func authorizeProject(caller policy.Caller, rule *policy.Rule, p structs.ProjectID) error {
	target := policy.Target{ProjectID: p}
	if p == volumes.DefaultClass {
		return errNoProject
	}
	return cmp.Or(caller.Authorize(rule, target), caller.Authorize(policy.SeeProject, target))
}

// Quotas returns the quotas of a project by their names in the API.
func (s *Service) Quotas(ctx context.Context, caller policy.Caller, p structs.ProjectID) (map[string]Quota, error) {
	if err := authorizeProject(caller, RuleShowQuotas, p); err != nil {
		return nil, err
	}
	return s.quotasOf(ctx, caller, p)
}

// DefaultQuotas returns the quotas that a project has without limits of its own.
func (s *Service) DefaultQuotas(ctx context.Context, caller policy.Caller,
	p structs.ProjectID) (map[string]Quota, error) {
	if err := authorizeProject(caller, RuleShowQuotas, p); err != nil {
		return nil, err
	}
	return s.quotasOf(ctx, caller, volumes.DefaultClass)
}

// Limits is Quotas with the rule of the absolute limits. It returns nil if that refuses the caller.
func (s *Service) Limits(ctx context.Context, caller policy.Caller, p structs.ProjectID) (map[string]Quota, error) {
	if target := (policy.Target{ProjectID: p}); !caller.Can(ruleShowUsage, target) ||
		!caller.Can(policy.SeeProject, target) {
		return nil, nil
	}
	return s.quotasOf(ctx, caller, p)
}

// SetQuotas sets limits of a project, and returns all its quotas.
func (s *Service) SetQuotas(ctx context.Context, caller policy.Caller, p structs.ProjectID,
	limits map[string]int64) (map[string]Quota, error) {
	if err := authorizeProject(caller, RuleUpdateQuotas, p); err != nil {
		return nil, err
	}
	if err := propose(ctx, s, volumes.QuotaSet, &volumes.QuotaRequest{ProjectID: p, Limits: limits}); err != nil {
		return nil, err
	}
	return s.quotasOf(ctx, caller, p)
}

// ResetQuotas removes the limits that a project has of its own.
func (s *Service) ResetQuotas(ctx context.Context, caller policy.Caller, p structs.ProjectID) error {
	if err := authorizeProject(caller, RuleResetQuotas, p); err != nil {
		return err
	}
	return propose(ctx, s, volumes.QuotaSet, &volumes.QuotaRequest{ProjectID: p, Reset: true})
}

// QuotaClass returns the quotas that all projects inherit.
func (s *Service) QuotaClass(ctx context.Context, caller policy.Caller) (map[string]Quota, error) {
	if err := caller.Authorize(RuleShowQuotaClass, caller.Own()); err != nil {
		return nil, err
	}
	return s.quotasOf(ctx, caller, volumes.DefaultClass)
}

// SetQuotaClass sets limits that all projects inherit, and returns all of them.
func (s *Service) SetQuotaClass(ctx context.Context, caller policy.Caller,
	limits map[string]int64) (map[string]Quota, error) {
	if err := proposeAs(ctx, s, caller, RuleUpdateQuotaClass, volumes.QuotaSet,
		&volumes.QuotaRequest{ProjectID: volumes.DefaultClass, Limits: limits}); err != nil {
		return nil, err
	}
	return s.quotasOf(ctx, caller, volumes.DefaultClass)
}
