package consensus

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// resignedTime is how long a node that has resigned leaves elections to the others.
const resignedTime = 10 * time.Second

var errResigned = errors.New("this server has given up the leadership")

// resignation is the end of this node's leadership in a term.
type resignation struct {
	term uint64
	at   time.Time
}

// Resign ends this node's leadership in a term, without its disk. Raft cannot step down while its main
// loop waits for a write, and goes on sending heartbeats. So the transport drops the messages of that
// term, and the followers elect another leader as if this one had failed.
func (n *Node) Resign(term uint64) { n.transport.resigned.Store(&resignation{term, time.Now()}) }

func (t *edgeTransport) hasResigned(term uint64) bool {
	r := t.resigned.Load()
	return r != nil && term <= r.term
}

func (t *edgeTransport) resignedRecently() bool {
	r := t.resigned.Load()
	return r != nil && time.Since(r.at) < resignedTime
}

// AppendEntries sends entries or a heartbeat, unless the node has resigned.
func (t *edgeTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	if t.hasResigned(req.Term) {
		return errResigned
	}
	return t.NetworkTransport.AppendEntries(id, target, req, resp)
}
