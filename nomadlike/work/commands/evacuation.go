package commands

import (
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// This file lets an evacuation begin in the states that Nova refuses, although they have lost their meaning when the
// host lost its power.

// lostPower reports whether the host of an idle instance is down, and its guest is proven off.
func lostPower(r state.Reader, ins *instances.Instance) bool {
	h := instances.GetHost(r, ins.HostID)
	return h != nil && h.Status == instances.HostDown && h.ProvesOff(ins) && ins.OperationID == "" &&
		settings.Reached(r, fsm.FormatKeeping)
}

// withoutPause returns a paused instance of a lost host as stopped, and any other instance as it is.
func withoutPause(r state.Reader, ins *instances.Instance) *instances.Instance {
	if ins.VM != instances.VMPaused || !lostPower(r, ins) {
		return ins
	}
	ins = ins.Copy()
	ins.VM, ins.Power = instances.VMStopped, instances.PowerShutdown
	return ins
}

// confirmsFirst reports whether an evacuation confirms the instance's resize before it begins. The old guest of the
// resize has no data, and is in the way if the instance is to return to its former host.
func confirmsFirst(r state.Reader, ins *instances.Instance) bool {
	return ins.VM == instances.VMResized && !ins.HasDataOnHost() && lostPower(r, ins)
}

// confirmForEvacuation begins the confirmation, which keeps the arguments of the evacuation for evacuateConfirmed.
func confirmForEvacuation(tx *state.Txn, ins *instances.Instance, t *operation.Table,
	r *instances.OperationCreateRequest) (structs.OperationID, error) {
	op := r.Operation
	// The confirmation cannot be undone, so what would refuse the evacuation must do that now.
	if err := protectGuests(tx, ins, t, new(op)); err != nil {
		return "", err
	}
	op.Kind = instances.OpConfirmResize
	op.Args.PriorVM, op.Args.ThenEvacuate = ins.VM, true
	if err := prepareEnd(tx, ins, &op, r.Now); err != nil {
		return "", err
	}
	return begin(tx, ins, op, r.Now)
}

// evacuateConfirmed begins the evacuation that a confirmation was for. If the host has returned meanwhile, the
// evacuation is refused and the instance stays.
func evacuateConfirmed(tx *state.Txn, confirmation *instances.Operation, now structs.Time) {
	if !confirmation.Args.ThenEvacuate || confirmation.Status != instances.OpSucceeded {
		return
	}
	id := uuids.Derive(uuids.OID, string(confirmation.ID)+"/evacuate")
	op := instances.Operation{ID: structs.OperationID(id), InstanceID: confirmation.InstanceID,
		ProjectID: confirmation.ProjectID, UserID: confirmation.UserID, RequestID: confirmation.RequestID,
		Kind: instances.OpEvacuate, Args: confirmation.Args}
	op.Args.ThenEvacuate = false
	_, _ = applyOperationCreate(tx, &instances.OperationCreateRequest{Operation: op, Admin: true, Now: now})
}
