package cluster

import (
	"cmp"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// minVoters is the number of voters below which the leader removes none by itself. With fewer, the
// cluster would not survive the loss of another server.
const minVoters = 3

// absences has the times since which servers have answered no survey of this leader.
type absences map[structs.ServerID]time.Time

// after returns the absences after another survey.
func (a absences) after(all []nomadlike.PeerStatus, now time.Time) absences {
	next := absences{}
	for _, p := range all {
		if p.Answer == nil {
			next[p.ID] = cmp.Or(a[p.ID], now)
		}
	}
	return next
}

// deadServer returns a server that has been absent since before limit and can be removed safely, or
// "". At least keep voters must remain, and the healthy ones must be a majority even now.
func deadServer(all []nomadlike.PeerStatus, absent absences, limit time.Time, keep int) structs.ServerID {
	voters, healthy := 0, 0
	for _, p := range all {
		if !p.Voter {
			continue
		}
		if voters++; p.Answer != nil && p.Answer.Problem == "" {
			healthy++
		}
	}
	for _, p := range all {
		if since, ok := absent[p.ID]; ok && since.Before(limit) && healthy > voters/2 && (!p.Voter || voters > keep) {
			return p.ID
		}
	}
	return ""
}

// removeDeadServer removes at most one dead server from Raft. If it returns, it joins as a new one.
func (s *Server) removeDeadServer(all []nomadlike.PeerStatus, absent absences) error {
	id := deadServer(all, absent, time.Now().Add(-s.cfg.DeadServerAfter), max(minVoters, s.cfg.BootstrapExpect))
	if id == "" || s.cfg.DeadServerAfter == 0 {
		return nil
	}
	return s.ifPeersAre(all, func() error {
		s.logger.Warn("removing a dead server from Raft", "server_id", id, "absent_since", absent[id].Round(0))
		return s.node.RemoveServer(id)
	})
}
