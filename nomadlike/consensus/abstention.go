package consensus

import (
	"errors"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
)

// entriesPerMessage is the most log entries that a leader sends at once. It must never shrink:
// followers take a message with fewer for the end of the leader's log.
const entriesPerMessage = 128

// abstainKey is in the stable store, so that a restart neither begins nor ends an abstention.
var abstainKey = []byte("KilonovaAbstains")

// The values of abstainKey.
const (
	undecided = iota
	abstaining
	voting
)

var errAbstains = errors.New("this server started with an empty disk, and takes no part in elections until a " +
	"leader has sent it the whole log")

// abstention keeps a node with an empty disk out of elections. The node may have lost entries that
// it acknowledged. With its vote, a server that also lacks them could become the leader, and delete
// them from all others.
type abstention struct {
	stable raft.StableStore
	logger hclog.Logger
	active atomic.Bool
}

func newAbstention(stable raft.StableStore, empty bool, logger hclog.Logger) (*abstention, error) {
	a := &abstention{stable: stable, logger: logger}
	if oldfault.On(oldfault.EmptyDiskVotes) {
		return a, nil
	}
	value, err := stable.GetUint64(abstainKey)
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, err
	}
	if empty && value == undecided {
		a.active.Store(true)
		return a, stable.SetUint64(abstainKey, abstaining)
	}
	a.active.Store(value == abstaining)
	return a, nil
}

func (a *abstention) end() error {
	err := a.stable.SetUint64(abstainKey, voting)
	if err == nil {
		a.active.Store(false)
	}
	return err
}

// screen handles a message for an abstaining node, and reports whether Raft should get it. done is
// closed when the node closes.
func (a *abstention) screen(m *raft.RPC, done <-chan struct{}) bool {
	switch req := m.Command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		m.Respond(nil, errAbstains)
		return false
	case *raft.AppendEntriesRequest:
		if endsLog(req) {
			answer := make(chan raft.RPCResponse, 1)
			go a.endOnSuccess(answer, m.RespChan, done)
			m.RespChan = answer
		}
	}
	return true
}

// endsLog reports whether a follower that accepts a message has every entry that it can have
// acknowledged before: the message reaches the end of the leader's log, in the leader's own term.
func endsLog(req *raft.AppendEntriesRequest) bool {
	term := req.PrevLogTerm
	if n := len(req.Entries); n > 0 {
		term = req.Entries[n-1].Term
	}
	return term == req.Term && len(req.Entries) < entriesPerMessage
}

func (a *abstention) endOnSuccess(from <-chan raft.RPCResponse, to chan<- raft.RPCResponse, done <-chan struct{}) {
	select {
	case r := <-from:
		// If the write fails, the leader's next message leads here again.
		if resp, ok := r.Response.(*raft.AppendEntriesResponse); ok && resp.Success && a.end() == nil {
			a.logger.Info("caught up with the leader, this server may vote")
		}
		to <- r
	case <-done:
	}
}

// guardedStable refuses to store a vote while the node abstains. So the node cannot elect itself,
// not even if the part of the log that it has so far names no other voter.
type guardedStable struct {
	raft.StableStore
	votes *abstention
}

// SetUint64 stores a value, unless it is a vote of an abstaining node.
func (s guardedStable) SetUint64(key []byte, value uint64) error {
	if s.votes.active.Load() && strings.HasPrefix(string(key), "LastVote") {
		return errAbstains
	}
	return s.StableStore.SetUint64(key, value)
}

// RequestPreVote asks for a pre-vote, unless the node abstains or has just resigned.
func (t *edgeTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	if t.votes.active.Load() {
		return errAbstains
	}
	if t.resignedRecently() {
		return errResigned
	}
	return t.NetworkTransport.RequestPreVote(id, target, req, resp)
}
