package consensus

import (
	"context"
	"strconv"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// edgeTransport works around a defect of hashicorp/raft at the boundary between a snapshot and
// the log entries after it (issues 205 and 697).
//
// A leader sends entries together with the index and term of the preceding entry, and the follower
// checks that it has the same one. If the preceding entry is the last one of the follower's
// snapshot, Raft compares it with the snapshot only while the log is empty. Otherwise it looks into
// the log, does not find the entry there, and refuses. One lost answer after the installation of a
// snapshot is enough: the leader installs the same snapshot again and again.
//
// Everything in a snapshot is committed. So the preceding entry is the right one if its index and
// term are those of the snapshot. edgeTransport then clears them in the message, which makes Raft
// skip its check. Raft still compares the new entries with its log.
type edgeTransport struct {
	*raft.NetworkTransport
	id        raft.ServerID
	votes     *abstention
	transfers transfers
	resigned  atomic.Pointer[resignation]
	heartbeat func(raft.RPC) // see SetHeartbeatHandler
	out       chan raft.RPC
	done      chan struct{} // closed when the node closes
	ended     chan struct{} // closed when relay has returned
}

func newEdgeTransport(id raft.ServerID, votes *abstention, t *raft.NetworkTransport) *edgeTransport {
	return &edgeTransport{NetworkTransport: t, id: id, votes: votes, out: make(chan raft.RPC),
		done: make(chan struct{}), ended: make(chan struct{})}
}

// Consumer returns the channel that Raft receives messages from.
func (t *edgeTransport) Consumer() <-chan raft.RPC { return t.out }

// relay forwards messages from the network to Raft, in order, until stop.
func (t *edgeTransport) relay(ctx context.Context, r *raft.Raft, logs raft.LogStore, verify VerifyFunc) {
	defer close(t.ended)
	first := firstLeader{r, t.votes, verify}
	t.NetworkTransport.SetHeartbeatHandler(func(m raft.RPC) {
		if t.screenSender(m) && first.screen(ctx, m) {
			t.relayHeartbeat(r, m)
		}
	})
	in := t.NetworkTransport.Consumer()
	for {
		select {
		case m := <-in:
			if !t.screenSender(m) || !first.screen(ctx, m) {
				continue
			}
			if t.votes.active.Load() && !t.votes.screen(&m, t.done) {
				continue
			}
			switch m.Command.(type) {
			case *raft.RequestPreVoteRequest, *raft.RequestVoteRequest:
				t.forgetLostLeader(r)
			}
			if req, ok := m.Command.(*raft.AppendEntriesRequest); ok && req.PrevLogEntry > 0 &&
				req.PrevLogEntry != r.LastIndex() && followsSnapshot(req, logs, r.Stats) {
				req.PrevLogEntry, req.PrevLogTerm = 0, 0
			} else if ok && len(req.Entries) > 0 && req.PrevLogEntry < r.LastIndex() {
				index, _ := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
				skipCompacted(req, index)
			}
			t.deliver(m)
		case <-t.done:
			return
		}
	}
}

// deliver waits until Raft takes a message, or the node closes.
func (t *edgeTransport) deliver(m raft.RPC) {
	select {
	case t.out <- m:
	case <-t.done:
	}
}

// stop ends relay and waits for it.
func (t *edgeTransport) stop() {
	close(t.done)
	<-t.ended
}

// followsSnapshot reports whether the entry that precedes a message's entries is missing in the log
// and is the last entry of the snapshot.
func followsSnapshot(req *raft.AppendEntriesRequest, logs raft.LogStore, stats func() map[string]string) bool {
	var prev raft.Log
	if err := logs.GetLog(req.PrevLogEntry, &prev); err == nil && prev.Term == req.PrevLogTerm {
		return false
	}
	s := stats() // the only access to the snapshot's index; slow, but only for messages that Raft would refuse
	return s["last_snapshot_index"] == strconv.FormatUint(req.PrevLogEntry, 10) &&
		s["last_snapshot_term"] == strconv.FormatUint(req.PrevLogTerm, 10)
}

// skipCompacted removes the entries that the follower's snapshot covers. They are committed, so they
// equal the leader's. The leader goes back one entry for each refusal, also for a full disk. Once it is
// before the start of the follower's log, Raft would refuse all its messages.
func skipCompacted(req *raft.AppendEntriesRequest, snapshotIndex uint64) {
	if req.PrevLogEntry >= snapshotIndex {
		return
	}
	count := uint64(len(req.Entries))
	// Raft would also commit entries of the follower that this message has not compared.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+count)
	req.Entries = req.Entries[min(count, snapshotIndex-req.PrevLogEntry):]
	req.PrevLogEntry, req.PrevLogTerm = 0, 0
}
