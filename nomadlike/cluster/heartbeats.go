package cluster

import (
	"context"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// A large cluster multiplies the interval of heartbeats and the lease by a factor, the stretch.
//
// A host never gets a longer lease than its LongestLease, for which every later leader waits, also
// one of an older version. Only a registration raises that field, so the leader asks hosts to
// register, a few at a time. The field stays when the cluster shrinks.

const (
	// beatJitter is the largest share by which a stretched interval is shortened.
	beatJitter = 0.1
	// beatsPerRegistration is the number of allowed heartbeats for each registration that the leader
	// requests to record a longer lease.
	beatsPerRegistration = 10
	// hostsPerCommand keeps commands about many hosts far below fsm.MaxEntryBytes.
	hostsPerCommand = 500
)

// stretchFor returns the stretch for a number of hosts: a power of two, so that it rarely changes.
// capacity is the number of hosts that need none; 0 is any. The present stretch falls only when the
// hosts fill three quarters of the lower one.
func stretchFor(hosts int, capacity float64, present time.Duration) time.Duration {
	stretch := time.Duration(1)
	for capacity > 0 && (float64(hosts) > capacity || stretch < present && float64(hosts) > capacity*3/4) {
		stretch, capacity = 2*stretch, 2*capacity
	}
	return stretch
}

// bound limits the heartbeats of all hosts, whose interval is beat, to a rate. 0 is no limit.
func (l *leases) bound(perSecond int, beat time.Duration) {
	if perSecond > 0 {
		l.capacity = float64(perSecond) * beat.Seconds() * (1 - beatJitter)
		l.askEvery = beatsPerRegistration * time.Second / time.Duration(perSecond)
	}
}

// stretched returns the present stretch.
func (l *leases) stretched() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.stretch, 1)
}

// lengthen extends a lease that was just renewed for base, as far as the stretch wants and the
// host's record allows, and returns its length. register is true if the host is to record a longer
// lease now.
func (l *leases) lengthen(h *instances.Host, base time.Duration) (ttl time.Duration, register bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stretch <= 1 || !l.renew(h.ID, h.Epoch) {
		return base, false
	}
	at, want := l.clock(), base*l.stretch
	if h.LongestLease < want && at >= l.nextAsk {
		l.nextAsk = at.Add(l.askEvery)
		return base, true
	}
	ttl = max(base, min(want, h.LongestLease))
	l.table.Extend(h.ID, at.Add(withMargin(ttl)))
	return ttl, false
}

// stretchBeat lengthens the lease and the interval in the answer to a client with one host. Clients
// with many simulated hosts send few messages anyway.
func (s *Server) stretchBeat(b instances.HostBeat, resp *instances.HostHeartbeatResponse) {
	// The state is read after the renewal. From then on the host cannot go down, which alone lowers
	// LongestLease.
	h := instances.GetHost(s.store.Snapshot(), b.HostID)
	if h == nil || h.Epoch != b.Epoch {
		return
	}
	ttl, register := s.leases.lengthen(h, s.cfg.LeaseTTL)
	if register {
		resp.Register = append(resp.Register, h.ID)
	}
	if ttl > s.cfg.LeaseTTL {
		resp.LeaseTTLMS = ttl.Milliseconds()
		resp.BeatMS = int64(float64(resp.BeatMS) * float64(ttl) / float64(s.cfg.LeaseTTL) * jitterOf(h.ID))
	}
}

// jitterOf returns a factor for a host's interval, so that hosts that began together drift apart.
// It is constant, because a client sends a heartbeat at once when its interval changes.
func jitterOf(id structs.HostID) float64 {
	return 1 - beatJitter*float64(crc32.ChecksumIEEE([]byte(id)))/(1<<32)
}

// proposeStatus changes the status of hosts, with as many commands as their number needs.
func proposeStatus(ctx context.Context, p fsm.Proposer, changes []instances.HostStatusChange) error {
	for part := range slices.Chunk(changes, hostsPerCommand) {
		req := &instances.HostStatusRequest{Changes: part, Now: now()}
		if _, err := commands.HostStatus.Propose(ctx, p, req); err != nil {
			return err
		}
	}
	return nil
}

func proposeMetrics(ctx context.Context, p fsm.Proposer, hosts []instances.HostMeasured) error {
	for part := range slices.Chunk(hosts, hostsPerCommand) {
		if _, err := commands.HostMetrics.Propose(ctx, p, &instances.HostMetricsRequest{Hosts: part}); err != nil {
			return err
		}
	}
	return nil
}

// beatReports collects the changes that heartbeats cause in a large cluster. The leader writes them
// once a second. A later heartbeat repeats a lost status, or brings newer metrics.
type beatReports struct {
	mu       sync.Mutex
	suspects map[structs.HostID]*instances.Host // as they were at their heartbeats
	metrics  map[structs.HostID]instances.HostMeasured
}

func (b *beatReports) add(suspects []*instances.Host, metrics []instances.HostMeasured) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.suspects == nil {
		b.suspects, b.metrics = map[structs.HostID]*instances.Host{}, map[structs.HostID]instances.HostMeasured{}
	}
	for _, h := range suspects {
		b.suspects[h.ID] = h
	}
	for _, m := range metrics {
		b.metrics[m.HostID] = m
	}
}

// write proposes the collected changes. A host whose status has changed since its heartbeat, for
// example because its client has left, keeps that status.
func (b *beatReports) write(ctx context.Context, p fsm.Proposer, r state.Reader) error {
	b.mu.Lock()
	suspects, metrics := slices.Collect(maps.Values(b.suspects)), slices.Collect(maps.Values(b.metrics))
	b.suspects, b.metrics = nil, nil
	b.mu.Unlock()
	suspects = slices.DeleteFunc(suspects, func(was *instances.Host) bool {
		h := instances.GetHost(r, was.ID)
		return h == nil || h.StatusAt != was.StatusAt
	})
	return errors.Join(proposeStatus(ctx, p, upAgain(suspects)), proposeMetrics(ctx, p, metrics))
}

func (s *Server) writeBeatReports(ctx context.Context) error {
	return s.reports.write(ctx, asLeader{s}, s.store.Snapshot())
}

func upAgain(suspects []*instances.Host) (up []instances.HostStatusChange) {
	for _, h := range suspects {
		up = append(up, instances.HostStatusChange{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostUp})
	}
	return up
}
