package nomadlike

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Operator is the part of Core that acts on the servers themselves.
type Operator interface {
	// Survey asks every Raft peer for its status. It needs no leader.
	Survey(ctx context.Context) []PeerStatus
	// TransferLeadership makes the leader hand over to the voter with the newest log. It returns
	// KindConflict if there is no other voter.
	TransferLeadership(ctx context.Context) error
	// CheckState makes all servers hash and compare their states, and returns a survey after that.
	CheckState(ctx context.Context) ([]PeerStatus, error)
	// RotateRootKey replaces the key that encrypts logs and snapshots, and returns a survey after that.
	RotateRootKey(ctx context.Context) ([]PeerStatus, error)
}

// PeerStatus is a Raft peer and its answer to a survey.
type PeerStatus struct {
	Peer
	Answer *structs.ServerIdentity // nil if the server did not answer
	// Successor is the id of a different server that answered at this peer's address, or "".
	Successor structs.ServerID
	// ClockAhead is the least by which its clock is ahead of this server's; negative if it is behind.
	ClockAhead time.Duration
}
