package consensus

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// A small state gets a snapshot after defaultEntries, at most once in defaultInterval.
	defaultEntries  = 8192
	defaultInterval = 2 * time.Minute
	// logShare is the inverse of the share of a snapshot's size that the log must reach before the
	// next one. It trades the time of a replay against the cost of snapshots under load. After
	// quietInterval, quietLogShare is enough, so that a cluster under less load restarts sooner.
	logShare      = 32
	quietLogShare = 200
	quietInterval = 10 * time.Minute
	// replayBytes of log take about fifteen seconds to replay. They end the wait for defaultInterval.
	replayBytes = 64 << 20

	defaultTrailing = 10240
	maxTrailing     = 500_000
	// catchUpTime is how long a follower has to install a snapshot and fetch the entries after it.
	catchUpTime = 15 * time.Minute

	scheduleTick = 5 * time.Second
)

// growth measures the log since the last snapshot.
type growth struct {
	entries, bytes int64
	snapshotBytes  int64
}

// due reports whether a snapshot is due at a time after the last one. early, below 1, makes the
// servers of a cluster write theirs at different times.
func (g growth) due(passed time.Duration, early float64) bool {
	bytes := int64(float64(g.bytes) / early)
	large := bytes >= g.snapshotBytes/logShare || bytes >= g.snapshotBytes/quietLogShare && passed >= quietInterval
	return large && (bytes >= replayBytes || g.entries >= defaultEntries && passed >= defaultInterval)
}

// trailing returns the number of entries to keep before a snapshot: those that are a quarter of its
// size. A follower that restarts with a large state is away for long, and then needs no snapshot.
func (g growth) trailing() uint64 {
	return uint64(min(max(defaultTrailing, g.snapshotBytes/4*g.entries/max(g.bytes, 1)), maxTrailing))
}

// growthMeter is a growth for concurrent use.
type growthMeter struct {
	mu  sync.Mutex
	now growth
}

func (m *growthMeter) get() growth {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now
}

func (m *growthMeter) applied(l *raft.Log) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now.entries++
	m.now.bytes += int64(len(l.Data))
}

// covered records a snapshot of a size that includes the log up to the earlier value g.
func (m *growthMeter) covered(g growth, size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now = growth{max(0, m.now.entries-g.entries), max(0, m.now.bytes-g.bytes), size}
}

// StateBytes returns the size of the last snapshot that this node wrote or restored, or 0.
func (n *Node) StateBytes() int64 { return n.growth.get().snapshotBytes }

// transfers has the snapshots that followers are installing, or have just installed.
type transfers struct {
	mu sync.Mutex
	to map[raft.ServerID]transfer
}

type transfer struct {
	index uint64
	began time.Time
}

// InstallSnapshot sends a snapshot, and records that the follower will need the entries after it.
func (t *edgeTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.transfers.set(id, transfer{req.LastLogIndex, time.Now()})
	err := t.NetworkTransport.InstallSnapshot(id, target, req, resp, data)
	if err != nil || !resp.Success {
		t.transfers.set(id, transfer{})
	}
	return err
}

func (t *transfers) set(id raft.ServerID, v transfer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.to == nil {
		t.to = map[raft.ServerID]transfer{}
	}
	t.to[id] = v
}

// needed returns the number of entries up to last that followers need after their snapshots.
func (t *transfers) needed(last uint64) (entries uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, v := range t.to {
		if time.Since(v.began) < catchUpTime && v.index < last {
			entries = max(entries, last-v.index)
		}
	}
	return entries
}

// every calls f at an interval until ctx ends.
func every(ctx context.Context, interval time.Duration, f func()) {
	for {
		select {
		case <-time.After(interval):
			f()
		case <-ctx.Done():
			return
		}
	}
}

// scheduleSnapshots takes snapshots by the size of the log until ctx ends. Raft counts only entries.
func (n *Node) scheduleSnapshots(ctx context.Context, interval time.Duration) {
	last, early, failed := time.Now(), 1-rand.Float64()/5, false
	every(ctx, cmp.Or(interval, scheduleTick), func() {
		passed := time.Since(last)
		if interval != 0 {
			passed = defaultInterval // the operator has chosen the pause between snapshots
		}
		due := n.growth.get().due(passed, early) || n.dueForSpace(time.Since(last))
		if due && (!failed || passed >= defaultInterval) {
			failed = n.Snapshot() != nil // Raft logs the error
			last, early = time.Now(), 1-rand.Float64()/5
		}
	})
}

// adaptTrailing sets the number of entries that the next compaction keeps. Without those that follow
// a snapshot in transit, its follower would need the next snapshot, and so on while the load lasts.
func (n *Node) adaptTrailing() {
	n.trailing.Lock()
	defer n.trailing.Unlock()
	c := n.raft.ReloadableConfig()
	// The log grows until the next call, by less than defaultTrailing.
	needed := n.transport.transfers.needed(n.raft.LastIndex())
	want := max(n.growth.get().trailing(), needed+defaultTrailing)
	if needed == 0 && n.tight() {
		want = tightTrailing
	}
	if want != c.TrailingLogs {
		c.TrailingLogs = want
		_ = n.raft.ReloadConfig(c) // the other values are those that it has accepted
	}
}

// compactionStep is the number of entries that one write removes from the start of the log.
const compactionStep = 1024

// steppedLogs compacts the log in steps, between which Raft can append.
type steppedLogs struct{ raft.LogStore }

// DeleteRange removes entries. It removes the end of the log at once, because a crash between two
// steps would leave a gap.
func (l steppedLogs) DeleteRange(from, to uint64) error {
	last, err := l.LastIndex()
	for err == nil && to < last && from+compactionStep <= to {
		if err = l.LogStore.DeleteRange(from, from+compactionStep-1); err == nil {
			next := from + compactionStep
			from, err = l.FirstIndex() // skips the gap that an installed snapshot leaves
			from = max(from, next)
		}
	}
	if err != nil || from > to {
		return err
	}
	return l.LogStore.DeleteRange(from, to)
}
