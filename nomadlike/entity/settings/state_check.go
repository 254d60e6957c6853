package settings

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// StateCheck makes every server hash its state at the same index. It changes nothing.
var StateCheck = fsm.Register(174, "state-check", func(*state.Txn, *fsm.None) (fsm.Checkpoint, error) {
	return fsm.Checkpoint{}, nil
})
