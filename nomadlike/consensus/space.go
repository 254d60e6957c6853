package consensus

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/diskspace"
)

const (
	// maxSpareBytes holds a segment of the WAL, or tens of thousands of deletions.
	maxSpareBytes = 32 << 20
	// tightTrailing is the number of entries that stay after a snapshot on a nearly full disk.
	tightTrailing = 16
	// tightInterval is the least time between two snapshots on such a disk. A second is added for each MiB.
	tightInterval = 15 * time.Second
)

// spare is the log's own room: a file that occupies space until a write finds the disk full. The reserve alone
// does not protect the log, because guests and other programs can use it up. The zero spare has no room.
type spare struct {
	path string
	mu   sync.Mutex // held while the size changes
}

func (s *spare) size() int64 {
	info, err := os.Stat(s.path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// refill gives the file its whole size, unless the disk would then have too little left.
func (s *spare) refill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	space, err := diskspace.Measure(filepath.Dir(s.path))
	has, want := s.size(), min(space.Reserve()/2, maxSpareBytes)
	if err != nil || has >= want || space.Free-(want-has) < space.Reserve()/2 {
		return
	}
	f, err := os.OpenFile(s.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return // the next probe tries again
	}
	_ = diskspace.Allocate(f, want) // not every file system can
	_ = f.Close()
}

// release gives up to bytes back to the file system, and reports whether there were any.
func (s *spare) release(bytes int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	has := s.size()
	return has > 0 && os.Truncate(s.path, max(has-bytes, 0)) == nil
}

// use repeats a write that finds the disk full. It releases little at a time, because whatever has filled the
// disk may take what the write leaves.
func (s *spare) use(write func() error) error {
	err := write()
	for bytes := int64(probeBytes); isFull(err) && s.release(bytes); bytes *= 2 {
		err = write()
	}
	return err
}

// isFull reads the text of an error, because Raft's cache of the log keeps nothing else of it.
func isFull(err error) bool {
	has := func(code syscall.Errno) bool { return strings.Contains(err.Error(), code.Error()) }
	return err != nil && (has(syscall.ENOSPC) || has(syscall.EDQUOT))
}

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
