package cluster

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
)

// probeLeader records when this server cannot call the leader. Raft needs only the connections that
// the leader opens, so it keeps a leader that no request or heartbeat can reach.
func (s *Server) probeLeader(ctx context.Context) {
	var failingTerm uint64
	var since time.Time
	for {
		select {
		case <-time.After(surveyInterval):
		case <-ctx.Done():
			return
		}
		term, began := s.node.Term(), time.Now()
		var err error
		if addr, other := s.otherLeader(); other {
			_, err = s.identify(ctx, addr)
		}
		if err == nil {
			term = 0
		}
		if term != failingTerm {
			failingTerm, since = term, began
		}
		if err == nil || time.Since(since) >= stallTimeout {
			s.unreachedTerm.Store(term)
		}
	}
}

// yieldIfUnreachable transfers the leadership if a majority of the voters cannot call this server.
func (s *Server) yieldIfUnreachable(all []nomadlike.PeerStatus) error {
	voters, cut := 0, 0
	for _, p := range all {
		if !p.Voter {
			continue
		}
		if voters++; p.Answer != nil && p.Answer.UnreachedTerm == s.node.Term() {
			cut++
		}
	}
	if cut <= voters/2 {
		return nil
	}
	s.logger.Warn("most servers cannot call this one, transferring leadership", "addr", s.cfg.Advertise)
	return s.node.TransferLeadership()
}
