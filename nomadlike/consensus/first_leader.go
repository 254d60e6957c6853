package consensus

import (
	"context"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// VerifyFunc returns nil if the server at addr leads in the term, and a majority has confirmed that
// during the call.
type VerifyFunc func(ctx context.Context, addr string, term uint64) error

// firstLeader checks the first leader that contacts a node with an empty disk.
//
// The node may have forgotten an election. It would then accept the leader from before that election,
// and give it a majority for reads and writes. So the leader must first get a majority without this
// node. Raft then stores the leader's term, and refuses earlier ones by itself.
type firstLeader struct {
	raft   *raft.Raft
	votes  *abstention
	verify VerifyFunc
}

// screen reports whether Raft should get a message. If not, it answers the sender.
func (f firstLeader) screen(ctx context.Context, m raft.RPC) bool {
	if !f.votes.active.Load() || f.raft.CurrentTerm() > 0 {
		return true
	}
	var addr string
	var term uint64
	switch req := m.Command.(type) {
	case *raft.AppendEntriesRequest:
		addr, term = string(req.Addr), req.Term
	case *raft.InstallSnapshotRequest:
		addr, term = string(req.Addr), req.Term
	default:
		return true
	}
	err := f.verify(ctx, addr, term)
	if err != nil && ctx.Err() == nil {
		f.votes.logger.Warn("cannot verify the first leader of this empty server", "addr", addr, "error", err)
		go refuse(m, fmt.Errorf("this server started with an empty disk, and cannot verify the leader: %w", err))
	}
	return err == nil
}

// refuse answers a message with an error. It first reads a snapshot to its end, because the transport
// would take the rest for the next message.
func refuse(m raft.RPC, err error) {
	if m.Reader != nil {
		_, _ = io.Copy(io.Discard, m.Reader)
	}
	m.Respond(nil, err)
}
