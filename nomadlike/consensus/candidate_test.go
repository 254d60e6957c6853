package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// The leader sends a snapshot and then fails. The snapshot arrives after the election has begun.
func TestCandidateVotesAfterALateSnapshot(t *testing.T) {
	t.Parallel()
	s := newScripted(t)
	voters := []raft.Server{{ID: "leader", Address: s.trans.LocalAddr()}, {ID: "follower", Address: s.addr},
		{ID: "third", Address: "127.0.0.1:1"}}
	s.installWith(2, 65, voters)
	require.True(t, s.send(2, 65, 2, 65), "this ends the abstention")
	require.Eventually(t, func() bool { return s.follower.raft.State() == raft.Candidate },
		testwait.Timeout, time.Millisecond)
	s.installWith(2, 70, voters)

	req := &raft.RequestPreVoteRequest{Term: 3, LastLogIndex: 80, LastLogTerm: 2,
		RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("third"), Addr: []byte(voters[2].Address)}}
	var resp raft.RequestPreVoteResponse
	require.NoError(t, s.trans.RequestPreVote("follower", s.addr, req, &resp))
	require.True(t, resp.Granted)
}

// The node has the id of one voter and the address of another, so it asks itself for that one's vote.
func TestCandidateCountsItselfOnce(t *testing.T) {
	t.Parallel()
	s := newScripted(t)
	s.installWith(2, 65, []raft.Server{{ID: "leader", Address: "127.0.0.1:1"}, {ID: "follower", Address: "127.0.0.1:2"},
		{ID: "lost", Address: s.addr}})
	require.True(t, s.send(2, 65, 2, 65), "this ends the abstention")

	own := raft.RPCHeader{ProtocolVersion: 3, ID: []byte("follower"), Addr: []byte(s.addr)}
	preVote := &raft.RequestPreVoteRequest{RPCHeader: own, Term: 3, LastLogIndex: 65, LastLogTerm: 2}
	require.ErrorContains(t, s.trans.RequestPreVote("lost", s.addr, preVote, &raft.RequestPreVoteResponse{}), "same id")
	vote := &raft.RequestVoteRequest{RPCHeader: own, Term: 3, LastLogIndex: 65, LastLogTerm: 2}
	require.ErrorContains(t, s.trans.RequestVote("lost", s.addr, vote, &raft.RequestVoteResponse{}), "same id")
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: own, Term: 3}
	require.ErrorContains(t, s.trans.AppendEntries("lost", s.addr, heartbeat, &raft.AppendEntriesResponse{}), "same id")
	require.EqualValues(t, 2, s.follower.raft.CurrentTerm())
}
