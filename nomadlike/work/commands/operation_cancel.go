package commands

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// cancelledCause is the error of a cancelled operation.
const cancelledCause = "an administrator cancelled it"

// OperationCancel ends an operation on request of an administrator.
var OperationCancel = fsm.Register(220, "operation-cancel", applyOperationCancel)

func applyOperationCancel(tx *state.Txn, r *instances.OperationCancelRequest) (fsm.None, error) {
	prior := instances.GetOperation(tx, r.ID)
	if prior == nil {
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "Operation %s could not be found.", r.ID)
	}
	if wasCancelled(prior) {
		return fsm.None{}, nil
	}
	if err := operation.CheckInterrupt(prior); err != nil {
		return fsm.None{}, err
	}
	o := instances.Outcome{Error: cancelledCause, ErrorKind: structs.KindConflict}
	if ins := instances.GetInstance(tx, prior.InstanceID); ins != nil {
		o.Power = ins.Power
	}
	op, decision := operation.Interrupt(prior, o, r.Now)
	applyDecision(tx, prior, op, decision, o, r.Now)
	if op.Status.Final() && prior.Step != instances.StepPlace {
		lookOver(tx, prior.HostID) // no undoing step replaces the host's task, so a reconciliation ends it
	}
	return fsm.None{}, nil
}

// wasCancelled reports whether OperationCancel has failed the operation.
func wasCancelled(op *instances.Operation) bool {
	return op.Signal == instances.SignalAbort && strings.HasPrefix(op.Error, cancelledCause)
}
