package commands

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// InstanceLock locks or unlocks an instance. Who locks again what the owner locked changes nothing
// but the reason, as in Nova.
var InstanceLock = fsm.RegisterOnce(25, "instance-lock",
	func(tx *state.Txn, r *instances.InstanceLockRequest) (fsm.None, error) {
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return fsm.None{}, instances.NotFound(r.ID)
		}
		ins := old.Copy()
		ins.UpdatedAt = r.Now
		if r.Lock {
			ins.Locked, ins.LockedReason = true, r.Reason
			if !old.Locked {
				ins.LockedBy = r.By
			}
		} else {
			ins.Locked, ins.LockedBy, ins.LockedReason = false, "", nil
		}
		instances.PutInstance(tx, ins)
		recordAction(tx, r.Action, r.Now)
		return fsm.None{}, nil
	})

// InstanceReset sets an instance's state by an administrator's word, and cancels what runs on it.
var InstanceReset = fsm.RegisterOnce(26, "instance-reset",
	func(tx *state.Txn, r *instances.InstanceResetRequest) (fsm.None, error) {
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return fsm.None{}, instances.NotFound(r.ID)
		}
		if r.VM != instances.VMActive && r.VM != instances.VMError {
			return fsm.None{}, structs.Errorf(structs.KindInvalid, "an instance is reset to %s or %s, not to %q",
				instances.VMActive, instances.VMError, r.VM)
		}
		if err := cmp.Or(checkReset(tx, old), checkFailedEnd(tx, old, "os-resetState", false)); err != nil {
			return fsm.None{}, err
		}
		supersede(tx, old, "an administrator reset the instance's state", r.Now)
		ins, before := instances.GetInstance(tx, r.ID).Copy(), holds(tx, old)
		if other := otherHost(tx, ins); other != "" {
			lookOver(tx, other)
		}
		if ins.MigrationID != "" && settings.Reached(tx, fsm.FormatTrust) {
			ins.BindDevices(tx, r.Now) // ends the bindings to other hosts
		}
		discardCutOffMove(tx, ins)
		endMigration(tx, ins, r.Now)
		balance(tx, ins, before)
		before = holds(tx, ins)
		ins.VM, ins.Task, ins.OperationID, ins.UpdatedAt = r.VM, instances.TaskNone, "", r.Now
		ins.Incomplete = nil // a restored state may not know that the restore has completed
		if old.VM == instances.VMSoftDeleted && settings.Reached(tx, fsm.FormatTrust) {
			ins.DeletedAt = 0
			settleQuota(tx, ins, before) // it counts again
		}
		if r.VM == instances.VMError && ins.Fault == nil {
			ins.Fault = &instances.Fault{Code: 500, Message: "An administrator set the instance to error.", At: r.Now}
		}
		instances.PutInstance(tx, ins)
		recordAction(tx, r.Action, r.Now)
		if err := giveUpSwap(tx, ins, r); err != nil {
			return fsm.None{}, err
		}
		changeNextDisk(tx, ins.ID, r.Now)
		detachDeletedPort(tx, ins.ID, r.Now)
		return fsm.None{}, nil
	})

// checkReset refuses a reset while the instance's host may have given up its guest. The reset would
// destroy the guest on the other host, which is then the only one. It also refuses while a guest
// arrives, because that guest could begin to run after an evacuation has fenced it.
func checkReset(tx *state.Txn, ins *instances.Instance) error {
	c := instances.GetClaim(tx, ins.ID, ins.HostID)
	offloading := ins.VM == instances.VMShelved && c != nil && c.Presence == instances.Uncertain
	if (offloading || ins.VM == instances.VMShelvedOffloaded) && settings.Reached(tx, fsm.FormatGuests) {
		return structs.Errorf(structs.KindConflict, "Cannot 'os-resetState' instance %s while it is in vm_state %s: "+
			"its disk is in an image, and only a shelved instance can be unshelved.", ins.ID, ins.VM)
	}
	op := instances.GetOperation(tx, ins.OperationID)
	if op == nil || !settings.Reached(tx, fsm.FormatTrust) {
		return nil
	}
	inTransit := op.Step == instances.StepMigrate || op.Step == instances.StepHalt || op.ArrivalUnknown() ||
		operation.Of(op.Kind).Reverts
	if inTransit && op.OwnerID == "" || op.Step == instances.StepArrive {
		return structs.Errorf(structs.KindConflict, "Cannot 'os-resetState' instance %s during step %s of its %s: "+
			"its only guest is changing hosts. Wait until the step has ended.", ins.ID, op.Step, op.Kind)
	}
	return nil
}

// recordAction keeps an action that was done at once, for the list of the instance's actions.
func recordAction(tx *state.Txn, op instances.Operation, now structs.Time) {
	if op.ID == "" || instances.GetOperation(tx, op.ID) != nil {
		return
	}
	op.Status, op.CreatedAt, op.UpdatedAt, op.StartedAt, op.FinishedAt = instances.OpSucceeded, now, now, now, now
	instances.PutOperation(tx, &op)
}
