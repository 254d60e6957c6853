package consensus

import (
	"io"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Storage keeps Raft's data in place of the files in the data directory. The simulator has one.
type Storage interface {
	raft.LogStore
	raft.StableStore
	raft.SnapshotStore
	io.Closer
}

// NewMachine returns the state machine of a node, to replay a log without Raft.
func NewMachine(store *state.Store) raft.FSM {
	return &machine{store: store, logger: hclog.NewNullLogger()}
}
