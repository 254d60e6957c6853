package cluster

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
)

// diskCheckInterval is how often the leader checks its disk.
const diskCheckInterval = 250 * time.Millisecond

// resignOnBadDisk gives up the leadership when this server's disk is bad, and then returns, as it does
// when ctx ends. The server stays the leader unless a majority has good disks: a slow leader is
// better than none.
func (s *Server) resignOnBadDisk(ctx context.Context) {
	for interval := diskCheckInterval; wait.Sleep(ctx, interval); {
		interval = diskCheckInterval
		term, cause := s.node.Term(), s.node.DiskFailure()
		if cause == nil || !s.node.IsLeader() {
			continue
		}
		if good, _, quorum := countDisks(s.quickSurvey(ctx)); good >= quorum && s.node.DiskFailure() != nil {
			s.node.Resign(term)
			s.logger.Error("giving up the leadership because of the disk", "error", cause)
			return
		}
		interval = time.Second
	}
}

// countDisks returns the numbers of voters that report a good and a bad disk, and the majority of all.
func countDisks(all []nomadlike.PeerStatus) (good, bad, quorum int) {
	voters := 0
	for _, p := range all {
		if !p.Voter {
			continue
		}
		if voters++; p.Answer != nil && p.Answer.BadDisk {
			bad++
		} else if p.Answer != nil {
			good++
		}
	}
	return good, bad, voters/2 + 1
}
