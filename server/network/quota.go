package network

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Quotas returns the limits of the projects that have limits of their own.
func (s *Service) Quotas(ctx context.Context, caller policy.Caller) (map[structs.ProjectID]map[string]int64, error) {
	if err := caller.Authorize(rules["get_quota"], policy.Target{}); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	all := map[structs.ProjectID]map[string]int64{}
	for q := range networks.Quotas(rd) {
		all[q.ProjectID] = networks.QuotaLimits(rd, q.ProjectID)
	}
	return all, nil
}

// Quota returns the limits and the usage of a project. Every reader may see those of its own
// project.
func (s *Service) Quota(ctx context.Context, caller policy.Caller, p structs.ProjectID) (limits, used map[string]int64,
	err error) {
	if err := caller.Authorize(rules["get_quota"], policy.Target{ProjectID: p}); err != nil &&
		!caller.Can(ruleOwnQuota, policy.Target{ProjectID: p}) {
		return nil, nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	return networks.QuotaLimits(rd, p), networks.QuotaUsage(rd, p), nil
}

// SetQuota sets limits of a project and returns all of them. Without force, a limit below the usage
// is refused.
func (s *Service) SetQuota(ctx context.Context, caller policy.Caller, p structs.ProjectID, limits map[string]int64,
	force bool) (map[string]int64, error) {
	if err := caller.Authorize(rules["update_quota"], policy.Target{ProjectID: p}); err != nil {
		return nil, err
	}
	known := networks.DefaultQuotas()
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if _, ok := known[name]; !ok {
			return nil, invalid("HTTPBadRequest", "Unrecognized attribute(s) '%s' (want some of %s)", name,
				strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
		if limits[name] < -1 {
			return nil, invalidInput("quota limit for %s must be -1 or greater.", name)
		}
	}
	before, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	force = force || onlyDefaultGroupExceeds(before, p, limits)
	_, err = networks.QuotaSet.Propose(ctx, s.core, &networks.QuotaSetRequest{ProjectID: p, Limits: limits,
		Force: force})
	if err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return networks.QuotaLimits(rd, p), nil
}

// onlyDefaultGroupExceeds reports whether a project is above the limits only by its default security
// group and that group's first rules. A mere list creates them, whatever the quota says.
func onlyDefaultGroupExceeds(rd state.Reader, p structs.ProjectID, limits map[string]int64) (exceeds bool) {
	g := networks.GetSecurityGroup(rd, networks.DefaultGroupID(p))
	if g == nil {
		return false
	}
	implied := map[string]int64{networks.QuotaGroup: 1}
	for _, rule := range networks.StoredRules(rd, g.ID) {
		if rule.CreateIndex == g.CreateIndex {
			implied[networks.QuotaRule]++
		}
	}
	used := networks.QuotaUsage(rd, p)
	for name, limit := range limits {
		if limit < 0 || limit >= used[name] {
			continue
		}
		if used[name] > implied[name] {
			return false
		}
		exceeds = true
	}
	return exceeds
}

// ResetQuota removes the limits of a project, which then has the defaults.
func (s *Service) ResetQuota(ctx context.Context, caller policy.Caller, p structs.ProjectID) error {
	if err := caller.Authorize(rules["delete_quota"], policy.Target{ProjectID: p}); err != nil {
		return err
	}
	_, err := networks.QuotaReset.Propose(ctx, s.core, &networks.QuotaResetRequest{ProjectID: p})
	return err
}
