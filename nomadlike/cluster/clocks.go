package cluster

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxClockOffset is the largest difference between the clocks of healthy servers.
const maxClockOffset = 10 * time.Second

// clockAhead returns the least by which a clock is ahead of this one, if it showed theirs during a call.
func clockAhead(theirs, sent, received structs.Time) time.Duration {
	if theirs == 0 {
		return 0
	}
	return theirs.Sub(min(max(theirs, sent), received))
}

// clockOffset returns by how much this server's clock is ahead of the median of all servers' clocks.
// An even number of clocks has two medians, and the one nearer to the leader's clock counts. So if two
// servers disagree, the leader stays healthy.
func clockOffset(all []nomadlike.PeerStatus) time.Duration {
	var clocks []time.Duration
	var leader time.Duration
	for _, p := range all {
		if p.Answer != nil && p.Answer.Clock != 0 {
			if clocks = append(clocks, p.ClockAhead); p.Leader {
				leader = p.ClockAhead
			}
		}
	}
	if len(clocks) == 0 {
		return 0
	}
	slices.Sort(clocks)
	low, high := clocks[(len(clocks)-1)/2], clocks[len(clocks)/2]
	if (high - leader).Abs() < (low - leader).Abs() {
		return -high
	}
	return -low
}

// noteClock records the offset of this server's clock, and logs when it passes the limit.
func (s *Server) noteClock(offset time.Duration) {
	was := time.Duration(s.clockOffset.Swap(int64(offset))).Abs() > maxClockOffset
	if wrong := offset.Abs() > maxClockOffset; wrong && !was {
		s.logger.Error("the clock of this server differs from the others", "ahead", offset.Round(time.Second))
	} else if was && !wrong {
		s.logger.Info("the clock of this server agrees with the others again")
	}
}

// clockError returns an error if this server's clock is wrong.
func (s *Server) clockError() error {
	offset, how := time.Duration(s.clockOffset.Load()), "ahead of"
	if offset.Abs() <= maxClockOffset {
		return nil
	}
	if offset < 0 {
		how = "behind"
	}
	return structs.Errorf(structs.KindUnavailable, "the clock of this server is %s %s the others",
		offset.Abs().Round(time.Second), how)
}
