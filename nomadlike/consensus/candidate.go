package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// forgetLostLeader works around a defect of hashicorp/raft, before Raft answers a request for a vote.
//
// A snapshot can arrive after its receiver has become a candidate. If the terms are equal, Raft
// records the sender as the leader, but the node remains a candidate. Only followers forget a silent
// leader, and a node with a leader refuses to vote for others. So if the sender has failed, the other
// two of three servers may never elect a leader.
//
// To clear the leader, this function passes Raft a heartbeat with an empty sender. The node becomes
// a follower, and keeps its term, its vote and its log.
func (t *edgeTransport) forgetLostLeader(r *raft.Raft) {
	if addr, _ := r.LeaderWithID(); addr != "" && r.State() == raft.Candidate {
		t.inject(&raft.AppendEntriesRequest{RPCHeader: noSender, Term: r.CurrentTerm()})
	}
}

// screenSender reports whether Raft should get a message, and refuses one from this node's own id. Raft does not
// check who answers at an address. So a node at the address of another voter would ask itself, and count twice.
func (t *edgeTransport) screenSender(m raft.RPC) bool {
	message, ok := m.Command.(raft.WithRPCHeader)
	if !ok || raft.ServerID(message.GetRPCHeader().ID) != t.id {
		return true
	}
	go refuse(m, fmt.Errorf("the server at %s has the same id as the sender, %s", t.LocalAddr(), t.id))
	return false
}

// campaign makes this node start an election without waiting for a timeout.
func (t *edgeTransport) campaign() { t.inject(&raft.TimeoutNowRequest{RPCHeader: noSender}) }

var noSender = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// inject passes a request to Raft as if it came from the network, and drops the answer.
func (t *edgeTransport) inject(request any) {
	t.deliver(raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)})
}
