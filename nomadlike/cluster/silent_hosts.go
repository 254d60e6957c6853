package cluster

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/lease"
)

// shortestSilence keeps one slow heartbeat from making a host with a very short lease suspect.
const shortestSilence = 10 * time.Second

// suspectSilent marks the hosts as suspect that have missed their heartbeats. Gossip does not find
// a host that has lost only its RPC connection, and is slow when a whole rack is lost. The builds of
// the first host that is down would then go to its neighbors.
func (s *Server) suspectSilent(ctx context.Context) {
	var changes []instances.HostStatusChange
	r := s.store.Snapshot()
	for _, l := range s.leases.overdue() {
		if h := instances.GetHost(r, l.HostID); h != nil && h.Status == instances.HostUp {
			changes = append(changes, instances.HostStatusChange{HostID: l.HostID, Epoch: l.Epoch,
				Status: instances.HostSuspect, Reason: "its client has missed its heartbeats"})
		}
	}
	if err := proposeStatus(ctx, asLeader{s}, changes); err != nil {
		s.logger.Debug("cannot mark hosts suspect, retrying", "error", err)
	}
}

// overdue returns the leases that are halfway to their end. It looks at all leases, so it does that
// only once in a leaseCheckPeriod. It returns nothing just after a pause of this server: see ended.
func (l *leases) overdue() []lease.Holder {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.checked < max(l.graceEnd, l.nextOverdue) {
		return nil
	}
	l.nextOverdue = l.checked.Add(leaseCheckPeriod)
	return l.table.Overdue(l.checked, shortestSilence)
}
