package cluster

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/lease"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// shortestSilence keeps one slow heartbeat from making a host with a very short lease suspect.
const shortestSilence = 10 * time.Second

// suspectSilent marks the hosts as suspect that have missed their heartbeats. Gossip does not find
// a host that has lost only its RPC connection, and is slow when a whole rack is lost. The builds of
// the first host that is down would then go to its neighbors.
func (s *Server) suspectSilent(ctx context.Context) error {
	var changes []instances.HostStatusChange
	r := s.store.Snapshot()
	for _, l := range s.leases.overdue() {
		if h := instances.GetHost(r, l.HostID); h != nil && h.Status == instances.HostUp {
			changes = append(changes, instances.HostStatusChange{HostID: l.HostID, Epoch: l.Epoch,
				Status: instances.HostSuspect, Reason: "its client has missed its heartbeats"})
		}
	}
	return proposeStatus(ctx, asLeader{s}, changes)
}

// overdue returns the leases that were overdue when ended ran last. So a pause of this server makes
// no host suspect, just as it ends no lease.
func (l *leases) overdue() []lease.Holder {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.table == nil || l.checked < l.graceEnd {
		return nil
	}
	return l.table.Overdue(l.checked, shortestSilence)
}
