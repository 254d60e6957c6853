package balancer

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// DefaultQuota returns the number of balancers of a project without a limit of its own.
func DefaultQuota() int64 { return networks.DefaultQuotas()[networks.QuotaBalancer] }

// Quota returns the number of balancers that a project may have; -1 is any. The Network API has the same limit.
func (s *Service) Quota(ctx context.Context, caller policy.Caller, p structs.ProjectID) (int64, error) {
	if err := caller.Authorize(RuleQuota, policy.Target{ProjectID: p}); err != nil {
		return 0, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return 0, err
	}
	return networks.QuotaLimits(rd, p)[networks.QuotaBalancer], nil
}

// Quotas returns the limits that differ from the default.
func (s *Service) Quotas(ctx context.Context, caller policy.Caller) (map[structs.ProjectID]int64, error) {
	if err := caller.Authorize(RuleQuotas, caller.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	all := map[structs.ProjectID]int64{}
	for q := range networks.Quotas(rd) {
		if limit, set := q.Limits[networks.QuotaBalancer]; set && limit != DefaultQuota() {
			all[q.ProjectID] = limit
		}
	}
	return all, nil
}

// SetQuota sets the limit of a project. Its balancers stay if it has more.
func (s *Service) SetQuota(ctx context.Context, caller policy.Caller, p structs.ProjectID, limit int64) error {
	if err := caller.Authorize(RuleSetQuota, caller.Own()); err != nil {
		return err
	}
	if limit < -1 {
		return invalid("the quota is %d (want -1 or more).", limit)
	}
	_, err := networks.QuotaSet.Propose(ctx, s.core,
		&networks.QuotaSetRequest{ProjectID: p, Limits: map[string]int64{networks.QuotaBalancer: limit}, Force: true})
	return err
}
