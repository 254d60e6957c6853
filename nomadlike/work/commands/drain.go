package commands

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DrainStartRequest disables hosts and begins their drains. A host that is gone is KindNotFound, and one
// that is down is KindConflict.
type DrainStartRequest struct {
	HostIDs []structs.HostID   `codec:"h"`
	Reason  string             `codec:"why,omitempty"` // for disabling them; "" keeps that of a disabled host
	Options moves.DrainOptions `codec:"o"`
	Now     structs.Time       `codec:"now"`
}

// DrainStart begins drains. Its hosts are disabled together, so that none takes the instances of another.
var DrainStart = fsm.RegisterOnce(390, "drain-start", func(tx *state.Txn, r *DrainStartRequest) (fsm.None, error) {
	for _, id := range r.HostIDs {
		old := instances.GetHost(tx, id)
		switch {
		case old == nil:
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "Host %s could not be found.", id)
		case old.Status == instances.HostDown || old.ForcedDown:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "host %s is down, so its guests cannot move; "+
				"`kilonova instance evacuate` rebuilds them on other hosts", old.Name)
		}
		h := old.Copy()
		h.Disabled, h.DisabledReason, h.UpdatedAt = true, cmp.Or(r.Reason, h.DisabledReason, "drained"), r.Now
		instances.PutHost(tx, h)
		moves.StartDrain(tx, id, r.Options, r.Now)
	}
	for _, id := range r.HostIDs { // after all of them are disabled
		instances.DrainBalancers(tx, id, r.Now)
	}
	return fsm.None{}, nil
})

// DrainCancelRequest names a host. One without a running drain is no error.
type DrainCancelRequest struct {
	HostID structs.HostID `codec:"h"`
}

// DrainCancel makes a drain end after its present moves. The host stays disabled.
var DrainCancel = fsm.RegisterOnce(391, "drain-cancel", func(tx *state.Txn, r *DrainCancelRequest) (fsm.None, error) {
	moves.CancelDrain(tx, r.HostID)
	return fsm.None{}, nil
})

// DrainStepRequest has the leader's decisions about a drain. If the drain or the instance of the operation
// has changed, the error is one of structs.IsChanged. A refusal of the operation is that of the request.
type DrainStepRequest struct {
	Drain     moves.Drain                       `codec:"d"` // with the ModifyIndex that the leader has read
	Items     []moves.Item                      `codec:"i,omitempty"`
	Operation *instances.OperationCreateRequest `codec:"op,omitempty"`
}

// DrainStep advances a drain. An operation and its item are written together, so a new leader neither
// repeats nor overlooks a move.
var DrainStep = fsm.Register(392, "drain-step", func(tx *state.Txn, r *DrainStepRequest) (fsm.None, error) {
	if old := moves.GetDrain(tx, r.Drain.HostID); !old.Active() || old.ModifyIndex != r.Drain.ModifyIndex {
		return fsm.None{}, structs.ErrChanged
	}
	if r.Operation != nil {
		if err := beginUnchanged(tx, r.Operation); err != nil {
			return fsm.None{}, err
		}
	}
	for _, it := range r.Items {
		moves.PutItem(tx, &it)
	}
	moves.PutDrain(tx, new(r.Drain))
	return fsm.None{}, nil
})

// beginUnchanged begins an operation whose request has an IfIndex. It fails if the instance has changed.
func beginUnchanged(tx *state.Txn, r *instances.OperationCreateRequest) error {
	id, err := applyOperationCreate(tx, r)
	if id == "" && err == nil || structs.IsKind(err, structs.KindNotFound) {
		return structs.ErrChanged
	}
	return err
}
