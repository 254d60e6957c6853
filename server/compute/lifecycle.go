package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// SetLifecycle removes rules from the lifecycle of an instance, and adds others.
func (s *Service) SetLifecycle(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	remove, add instances.Lifecycle) error {
	_, ins, err := s.Instance(ctx, caller, RuleUpdate, id)
	if err == nil {
		_, err = commands.LifecycleSet.Propose(ctx, s.core, &instances.LifecycleRequest{ID: ins.ID, Clear: remove,
			Set: add, Admin: caller.IsAdmin(), Now: s.Time()})
	}
	return err
}

// SetUserData replaces the user data of a stopped instance. As in Nova that needs the right to rebuild it.
func (s *Service) SetUserData(ctx context.Context, caller policy.Caller, id structs.InstanceID, data []byte) error {
	_, ins, err := s.Instance(ctx, caller, RuleRebuild, id)
	if err == nil {
		err = (&CreateSpec{Name: "any", UserData: data}).Validate()
	}
	if err == nil {
		_, err = commands.UserDataSet.Propose(ctx, s.core, &instances.UserDataRequest{ID: ins.ID, Data: data,
			Admin: caller.IsAdmin(), Now: s.Time()})
	}
	return err
}
