package cluster

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func newClock(cfg Config) *clock.Guard {
	if cfg.DataDir == "" {
		return clock.New(cfg.WallClock, "")
	}
	return clock.New(cfg.WallClock, filepath.Join(cfg.DataDir, clock.File))
}

// WallClock implements nomadlike.Core.
func (s *Server) WallClock() *clock.Guard { return s.clock }

// wallTime returns the time of this server's clock, which may be wrong.
func (s *Server) wallTime() structs.Time { return structs.TimeOf(s.clock.Now()) }

// trustedTime is clock.Guard.Trusted. The time 0 that it returns during a hold is before all others.
func (s *Server) trustedTime() (structs.Time, bool) {
	at, ok := s.clock.Trusted()
	return structs.TimeOf(at), ok
}

// recordClock keeps the file with which the next start checks the clock.
func (s *Server) recordClock(ctx context.Context) {
	duty.Loop{Every: time.Minute}.Run(ctx, func(*duty.Round) error { return s.clock.Record() })
}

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
		if p.Answer != nil {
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

// compareClocks gives the answers of a survey to the guard, and logs when this clock begins or ceases to differ.
func (s *Server) compareClocks(all []nomadlike.PeerStatus) {
	var others []clock.Status
	for _, p := range all {
		if p.ID != s.cfg.ID && p.Answer != nil {
			others = append(others, clock.Status{Now: p.Answer.Clock.Time(), Step: p.Answer.ClockStep,
				Witness: p.Answer.ClockWitness})
		}
	}
	// A server that gets no answers learns nothing about its clock.
	if len(others) == 0 && len(all) != 1 {
		return
	}
	was, offset := s.clockError() != nil, clockOffset(all)
	s.clock.Compare(others, offset)
	if s.clock.Status().Step != 0 {
		_ = s.clock.Record() // a new server has recorded its own time at its start; recordClock reports errors
	}
	if wrong := s.clockError() != nil; wrong && !was {
		s.logger.Error("the clock of this server differs from the others", "ahead", offset.Round(time.Second))
	} else if was && !wrong {
		s.logger.Info("the clock of this server agrees with the others again")
	}
}

// yieldIfClockWrong transfers the leadership if most clocks differ from this one. It takes the leader's own
// survey, in which its clock wins a tie.
func (s *Server) yieldIfClockWrong(all []nomadlike.PeerStatus) error {
	if s.clockError() == nil || clockOffset(all).Abs() <= clock.MaxOffset {
		return nil
	}
	s.logger.Warn("the clock of this server is wrong, transferring leadership")
	return s.node.TransferLeadership()
}

// clockError returns an error if this server's clock is wrong.
func (s *Server) clockError() error {
	offset, how := s.clock.Status().Offset, "ahead of"
	if offset.Abs() <= clock.MaxOffset {
		return nil
	}
	if offset < 0 {
		how = "behind"
	}
	return structs.Errorf(structs.KindUnavailable, "the clock of this server is %s %s the others",
		offset.Abs().Round(time.Second), how)
}
