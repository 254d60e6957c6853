package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Lock lets only administrators change an instance until it is unlocked. The reason may be nil.
func (s *Service) Lock(ctx context.Context, caller policy.Caller, id structs.InstanceID, reason *string) error {
	_, ins, err := s.Instance(ctx, caller, RuleLock, id)
	if err != nil {
		return err
	}
	_, err = commands.InstanceLock.Propose(ctx, s.core, &instances.InstanceLockRequest{ID: ins.ID, Lock: true,
		By: lockedBy(caller, ins), Reason: reason, Action: newOperation(caller, ins, instances.OpLock), Now: s.Time()})
	return err
}

// Unlock removes the lock of an instance. A lock that an administrator of another project has set
// needs a further rule.
func (s *Service) Unlock(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	_, ins, err := s.Instance(ctx, caller, RuleUnlock, id)
	if err != nil {
		return err
	}
	if ins.Locked && ins.LockedBy == instances.LockedByAdmin && lockedBy(caller, ins) == instances.LockedByOwner {
		if err := caller.Authorize(ruleUnlockOverride, owner(ins)); err != nil {
			return err
		}
	}
	_, err = commands.InstanceLock.Propose(ctx, s.core, &instances.InstanceLockRequest{ID: ins.ID,
		Action: newOperation(caller, ins, instances.OpUnlock), Now: s.Time()})
	return err
}

// lockedBy returns Nova's locked_by for a lock that the caller sets.
func lockedBy(caller policy.Caller, ins *instances.Instance) string {
	if caller.ProjectID == ins.ProjectID {
		return instances.LockedByOwner
	}
	return instances.LockedByAdmin
}
