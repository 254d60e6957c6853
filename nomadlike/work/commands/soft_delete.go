package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// checkSoftDelete keeps a soft delete from cancelling an operation that may already have removed the
// guest from its host. It returns the id of a running deletion. It refuses during a move, because the
// soft delete would destroy the guest on the other host, which may be the only one. It also
// refuses during an unshelve or offload, where there may be no guest to keep.
func checkSoftDelete(tx *state.Txn, ins *instances.Instance, t *operation.Table) (structs.OperationID, error) {
	running := instances.GetOperation(tx, ins.OperationID)
	if !t.ClosesMigration || running == nil || !settings.Reached(tx, fsm.FormatTrust) {
		return "", nil
	}
	switch other := operation.Of(running.Kind); {
	case other.Deletes || other.ClosesMigration:
		return running.ID, nil
	case operation.Places(other.Kind) && !other.Creates || other.Ends || other.FreesClaim:
		return "", structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s while its %s is being done: wait "+
			"until it has ended, or force the deletion.", t.Action, ins.ID, running.Kind)
	}
	return "", nil
}

// recountSoftDeleted books the quota of a soft-deleted instance that goes into the state error, where it
// counts again. ins is the caller's copy.
func recountSoftDeleted(tx *state.Txn, ins *instances.Instance) {
	if ins.VM == instances.VMSoftDeleted && settings.Reached(tx, fsm.FormatTrust) {
		ins.VM, ins.DeletedAt = instances.VMError, 0
		settleQuota(tx, ins, quotaHold{})
	}
}
