package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// After an election all hosts renew their leases, and many also open their streams again. A lease that ends stops
// guests, while a late stream only delays work. So renewals come first.

const (
	// leaderWait is how long a heartbeat waits for the end of an election. A refusal would make its host connect
	// to every other server, which knows no leader either.
	leaderWait = 3 * time.Second
	// renewalBacklog is the number of unanswered heartbeats from which new streams wait, for at most longestYield.
	renewalBacklog = 16
	longestYield   = 30 * time.Second
)

// renewals counts the heartbeats that this server is answering.
type renewals struct {
	open atomic.Int64
	head chan struct{} // has an element while a caller of yield watches open
}

// yield waits while heartbeats pile up.
func (r *renewals) yield(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, longestYield)
	defer cancel()
	select {
	case r.head <- struct{}{}:
		defer func() { <-r.head }()
	case <-ctx.Done():
	}
	for r.open.Load() >= renewalBacklog && pause(ctx, 0) {
	}
}

// awaitLeader waits until this server leads or knows a leader. One that has long been without a leader may be cut
// off, and does not hold up its hosts.
func (s *Server) awaitLeader(ctx context.Context) {
	began := time.Now()
	for attempt := 0; !s.isEstablished() && time.Since(began) < leaderWait; attempt++ {
		if _, ok := s.otherLeader(); ok || s.stalls.watch().Err() != nil || !s.leaderless.pause(ctx, attempt) {
			return
		}
	}
}

// leaseRecovery measures the time from the start of a leadership until every host has renewed its lease or is
// down. leases.mu guards it.
type leaseRecovery struct {
	logger  hclog.Logger
	began   time.Time
	awaited map[structs.HostID]bool
	down    int
	arrived structs.Time  // by leases.clock, of the last first renewal
	took    time.Duration // set when awaited has become empty
}

func newLeaseRecovery(r state.Reader, logger hclog.Logger) leaseRecovery {
	awaited := map[structs.HostID]bool{}
	for h := range instances.Hosts(r) {
		if h.Status != instances.HostDown {
			awaited[h.ID] = true
		}
	}
	return leaseRecovery{logger: logger, began: time.Now(), awaited: awaited}
}

// settle stops waiting for a host.
func (r *leaseRecovery) settle(id structs.HostID, renewed bool) {
	if !r.awaited[id] {
		return
	}
	delete(r.awaited, id)
	if !renewed {
		r.down++
	}
	if len(r.awaited) == 0 {
		r.took = time.Since(r.began)
		r.logger.Info("leases renewed after the election", "took", r.took.Round(time.Millisecond), "down", r.down)
	}
}

// recovered returns the number of hosts that have yet to reach this leader, and how long all have needed so far.
func (l *leases) recovered() (awaited int, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.recovery.awaited); n > 0 {
		return n, time.Since(l.recovery.began)
	}
	return 0, l.recovery.took
}
