package consensus

import "github.com/hashicorp/raft"

// SetHeartbeatHandler receives the function by which Raft handles heartbeats outside its main loop.
// It only stores the function, because relay must check each heartbeat first.
func (t *edgeTransport) SetHeartbeatHandler(handle func(raft.RPC)) { t.heartbeat = handle }

// relayHeartbeat passes a heartbeat to Raft. One that makes Raft write its term goes through the main
// loop, because Raft has no lock for such writes: a slow write of an older term could replace a newer one.
func (t *edgeTransport) relayHeartbeat(r *raft.Raft, m raft.RPC) {
	term, own := m.Command.(*raft.AppendEntriesRequest).Term, r.CurrentTerm()
	if term < own || term == own && r.State() == raft.Follower {
		t.heartbeat(m)
	} else {
		t.deliver(m)
	}
}
