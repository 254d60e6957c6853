package consensus

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// A leader gets a late answer to an old heartbeat, as after a pause. Its follower has moved on to a
// newer term, so the answer must not count as proof.
func TestOldAnswersProveNothing(t *testing.T) {
	t.Parallel()
	cfg, layer := config("leader", listen(t)), listen(t)
	cfg.Multiplier = 20 // the leader does not step down by itself
	follower := raft.NewNetworkTransportWithLogger(layer, 1, testwait.Timeout, hclog.NewNullLogger())
	defer follower.Close()
	n := alone(t, cfg)
	defer shut(t, n)
	require.NoError(t, n.Barrier(testwait.Timeout))
	n.raft.AddVoter("follower", follower.LocalAddr(), 0, 0)
	// heartbeat accepts entries until a heartbeat arrives, or Verify has returned.
	verified := make(chan error, 1)
	heartbeat := func() raft.RPC {
		for {
			select {
			case err := <-verified:
				t.Fatalf("Verify returned %v without a heartbeat of its own", err)
			case m := <-follower.Consumer():
				req := m.Command.(*raft.AppendEntriesRequest)
				if req.LeaderCommitIndex == 0 {
					return m
				}
				m.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil)
			}
		}
	}
	old := heartbeat()
	go func() { verified <- n.Verify(t.Context()) }()
	fresh := heartbeat() // Raft sends none while the old one is unanswered
	old.Respond(&raft.AppendEntriesResponse{Term: n.Term(), Success: true}, nil)
	fresh.Respond(&raft.AppendEntriesResponse{Term: n.Term() + 1}, nil)
	require.Error(t, <-verified)
}
