package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// stateCheckInterval is how often the servers compare their states. A check encodes the whole
	// state.
	stateCheckInterval = 10 * time.Minute
	// stateCheckTimeout is how long a server waits for the hashes of the others.
	stateCheckTimeout = time.Minute
	// stateCheckBytes is the size of state for which the interval and the timeout are added again.
	stateCheckBytes = 512 << 20
)

// stateCheckFactor returns the factor for the interval and the timeout of checks, which keeps their
// share of the processor the same for states of all sizes.
func stateCheckFactor(stateBytes int64) int { return 1 + int(stateBytes/stateCheckBytes) }

// checkTurns counts the intervals since the last check.
type checkTurns int

// due is called at the start of a leadership and after each interval.
func (t *checkTurns) due(stateBytes int64) bool {
	if *t++; int(*t) <= stateCheckFactor(stateBytes) {
		return false
	}
	*t = 1
	return true
}

var errDiverged = structs.Errorf(structs.KindUnavailable,
	"the state of this server differs from that of the others; its log says how to rebuild it")

// stateChecks has this server's part in the comparison of states.
type stateChecks struct {
	pending  chan state.Reader // the newest state that waits to be hashed
	newest   atomic.Pointer[structs.StateHash]
	diverged atomic.Bool
}

// add replaces the pending state. Only the state machine calls it.
func (c *stateChecks) add(r state.Reader) {
	select {
	case <-c.pending:
	default:
	}
	c.pending <- r
}

// startStateChecks makes the leader begin a check regularly, but not when it has just taken over.
func (s *Server) startStateChecks(ctx context.Context) (func(), error) {
	var turns checkTurns
	return periodic(stateCheckInterval, nil, func(ctx context.Context) (err error) {
		if turns.due(s.node.StateBytes()) && len(s.AllPeers()) > 1 {
			_, err = settings.StateCheck.Propose(ctx, asLeader{s}, &fsm.None{})
		}
		return err
	})(ctx)
}

// CheckState begins a check now, and returns the survey with the hashes.
func (s *Server) CheckState(ctx context.Context) ([]nomadlike.PeerStatus, error) {
	_, index, err := settings.StateCheck.ProposeIndex(ctx, s, &fsm.None{})
	if err != nil {
		return nil, err
	}
	return s.awaitHashes(ctx, index), nil
}

// awaitHashes surveys the servers until the healthy ones have hashed their state at index or later.
func (s *Server) awaitHashes(ctx context.Context, index uint64) []nomadlike.PeerStatus {
	waiting, cancel := context.WithTimeout(ctx, stateCheckTimeout*time.Duration(stateCheckFactor(s.node.StateBytes())))
	defer cancel()
	for attempt := 0; ; attempt++ {
		all := s.Survey(ctx)
		hashing := slices.ContainsFunc(all, func(p nomadlike.PeerStatus) bool {
			return p.Answer != nil && p.Answer.Problem == "" && p.Answer.Check.Index < index
		})
		if !hashing || !pause(waiting, attempt) {
			return all
		}
	}
}

// runStateChecks hashes and compares the state at each check, until ctx ends.
func (s *Server) runStateChecks(ctx context.Context) {
	for {
		select {
		case r := <-s.checks.pending:
			sum := sha256.New()
			if err := r.Persist(consensus.Paced(ctx, sum)); ctx.Err() != nil {
				return
			} else if err != nil {
				s.logger.Error("cannot hash the state", "error", err)
				continue
			}
			own := structs.StateHash{Index: r.Index(), Hash: hex.EncodeToString(sum.Sum(nil))}
			s.checks.newest.Store(&own)
			s.compareState(own, s.awaitHashes(ctx, own.Index))
		case <-ctx.Done():
			return
		}
	}
}

// compareState stops this server if a majority of the voters agrees on another state. So a check
// never takes the majority away.
func (s *Server) compareState(own structs.StateHash, all []nomadlike.PeerStatus) {
	voters, votes, most := 0, map[string]int{}, 0
	for _, p := range all {
		if p.Voter {
			voters++
		}
		if p.Answer == nil || p.Answer.Check.Index != own.Index || p.Answer.Check == own {
			continue
		}
		s.logger.Error("another server has a different state", "server_id", p.ID, "index", own.Index)
		if hash := p.Answer.Check.Hash; p.Voter {
			votes[hash]++
			most = max(most, votes[hash])
		}
	}
	if most > voters/2 {
		s.checks.diverged.Store(true)
		s.logger.Error("this server has stopped serving", "error", s.node.Quarantine(
			fmt.Errorf("its state at index %d differs from that of the majority", own.Index)))
	}
}
