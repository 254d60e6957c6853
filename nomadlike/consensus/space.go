package consensus

import (
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	// maxSpareBytes holds a segment of the WAL, or tens of thousands of deletions.
	maxSpareBytes = 32 << 20
	// tightTrailing is the number of entries that stay after a snapshot on a nearly full disk.
	tightTrailing = 16
	// tightInterval is the least time between two snapshots on such a disk. A second is added for each MiB.
	tightInterval = 15 * time.Second
)

// Space returns the space of the log's disk. It is zero without a data directory, or if it cannot be measured.
func (n *Node) Space() (space diskspace.Space) {
	if n.dataDir != "" {
		space, _ = diskspace.Measure(filepath.Join(n.dataDir, "raft"))
	}
	return space
}

// ShortOfSpace reports whether the state should not grow. It may use half of the reserve, so that a cloud
// whose images have reached the reserve goes on working. The next two snapshots must fit, too: Raft removes an old
// one only after it has written a new one.
func (n *Node) ShortOfSpace() bool {
	space, g := n.Space(), n.growth.get()
	return space.Total > 0 && space.Free < space.Reserve()/2+2*(g.snapshotBytes+g.bytes)
}

// tight reports whether the log should be kept short, at the price of more snapshots.
func (n *Node) tight() bool { return n.Space().NearlyFull() || n.ShortOfSpace() }

// dueForSpace reports whether a snapshot is due at a time after the last one, because it frees the log's space.
func (n *Node) dueForSpace(passed time.Duration) bool {
	g := n.growth.get()
	pause := tightInterval + time.Duration(g.snapshotBytes>>20)*time.Second
	return g.entries > 0 && passed >= pause && n.tight() && !n.Space().Exhausted(0)
}
