package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RebalanceRequest replaces the rebalancer's record, and begins the operations of its new moves. If the
// record or an instance has changed, the error is one of structs.IsChanged.
type RebalanceRequest struct {
	Record     moves.Rebalance                    `codec:"r"` // with the ModifyIndex that the proposer has read
	Operations []instances.OperationCreateRequest `codec:"op,omitempty"`
}

// Rebalance records a cycle of the rebalancer, or the progress of its moves.
var Rebalance = fsm.RegisterOnce(393, "rebalance", func(tx *state.Txn, r *RebalanceRequest) (fsm.None, error) {
	if moves.GetRebalance(tx).ModifyIndex != r.Record.ModifyIndex {
		return fsm.None{}, structs.ErrChanged
	}
	for i := range r.Operations {
		if err := beginUnchanged(tx, &r.Operations[i]); err != nil {
			return fsm.None{}, err
		}
	}
	moves.PutRebalance(tx, new(r.Record))
	return fsm.None{}, nil
})
