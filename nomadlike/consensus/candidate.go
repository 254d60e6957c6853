package consensus

import "github.com/hashicorp/raft"

// forgetLostLeader works around a defect of hashicorp/raft, before Raft answers a request for a vote.
//
// A candidate that receives a snapshot of its own term records the sender as its leader, but remains a
// candidate. Only followers forget a leader that is silent, and a node with a leader refuses all votes.
// So if the sender has failed, the other two of three servers may never elect a leader.
//
// A heartbeat without a sender makes the node a follower without a leader. It changes neither the term,
// nor the vote, nor the log.
func (t *edgeTransport) forgetLostLeader(r *raft.Raft) {
	if addr, _ := r.LeaderWithID(); addr != "" && r.State() == raft.Candidate {
		t.inject(&raft.AppendEntriesRequest{RPCHeader: noSender, Term: r.CurrentTerm()})
	}
}

// campaign makes this node start an election without waiting for a timeout.
func (t *edgeTransport) campaign() { t.inject(&raft.TimeoutNowRequest{RPCHeader: noSender}) }

var noSender = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// inject passes a request to Raft as if it came from the network, and drops the answer.
func (t *edgeTransport) inject(request any) {
	select {
	case t.out <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-t.done:
	}
}
