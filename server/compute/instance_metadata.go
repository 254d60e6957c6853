package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// SetMetadata adds items to an instance's metadata, and removes all others if replace is set. It
// returns the new metadata. The state machine checks the instance's lock and state, and the quota.
func (s *Service) SetMetadata(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.InstanceID,
	items map[string]string, replace bool) (map[string]string, error) {
	return s.changeMetadata(ctx, caller, rule, id, instances.InstanceMetadataRequest{Set: items, Replace: replace})
}

// DeleteMetadata removes an item from an instance's metadata. A missing item is KindNotFound.
func (s *Service) DeleteMetadata(ctx context.Context, caller policy.Caller, id structs.InstanceID, name string) error {
	_, err := s.changeMetadata(ctx, caller, RuleDeleteMetadata, id, instances.InstanceMetadataRequest{Remove: name})
	return err
}

func (s *Service) changeMetadata(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.InstanceID,
	req instances.InstanceMetadataRequest) (map[string]string, error) {
	_, ins, err := s.Instance(ctx, caller, rule, id)
	if err != nil {
		return nil, err
	}
	req.ID, req.Admin, req.Now = ins.ID, caller.IsAdmin(), s.Time()
	changed, err := commands.InstanceMetadata.Propose(ctx, s.core, &req)
	return changed.Items, err
}

// ClearPassword forgets the encrypted password that a guest has reported. The guest keeps it.
func (s *Service) ClearPassword(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	_, ins, err := s.Instance(ctx, caller, RuleClearPassword, id)
	if err != nil || ins.Password == "" {
		return err
	}
	_, err = commands.InstancePassword.Propose(ctx, s.core, &instances.InstancePasswordRequest{ID: ins.ID,
		Now: s.Time()})
	return err
}
