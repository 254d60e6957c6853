package consensus

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// walSegmentBytes is the size of one file of the log. It is allocated when the file is created.
const walSegmentBytes = 16 << 20

// walLogs stores the log with raft-wal. Unlike raft-wal itself, it accepts the same calls as bolt,
// and works again after a failed write. See walFiles for the other differences.
// BenchmarkLogStore compares it with bolt.
type walLogs struct {
	files        *walFiles
	segmentBytes int
	logger       hclog.Logger

	writing sync.Mutex
	// failed is true if the last write failed. writing guards it and closed.
	failed, closed bool

	mu  sync.RWMutex // held for writing, with writing, while files are closed
	wal *wal.WAL
}

// openWAL opens the log in dir, which must exist. stable has the list of its files.
func openWAL(dir string, stable raft.StableStore, segmentBytes int, logger hclog.Logger) (*walLogs, error) {
	l := &walLogs{files: newWALFiles(dir, stable), segmentBytes: segmentBytes, logger: logger}
	if err := l.open(); err != nil {
		return nil, err
	}
	return l, nil
}

// open reads the files. If it fails, an earlier WAL stays open for readers.
func (l *walLogs) open() error {
	if err := l.files.recover(); err != nil {
		return err
	}
	next, err := wal.Open(l.files.dir, wal.WithMetaStore(walList{l.files}), wal.WithSegmentFiler(l.files),
		wal.WithSegmentSize(l.segmentBytes), wal.WithLogger(l.logger))
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wal != nil {
		_ = l.wal.Close() // never fails
	}
	l.wal = next
	return nil
}

// write calls change. After an error raft-wal refuses all later entries, so the next call opens the
// files again.
func (l *walLogs) write(change func() error) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.failed && !l.closed {
		if err := l.open(); err != nil {
			return err
		}
	}
	err := change()
	l.failed = !l.files.awaitRotation() || err != nil
	return err
}

// StoreLog stores one entry.
func (l *walLogs) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs stores consecutive entries. Raft leaves a gap only after a snapshot that includes all
// earlier entries. It repeats an index only after a write that failed, but may have reached the file.
func (l *walLogs) StoreLogs(es []*raft.Log) error {
	return l.write(func() error {
		last, err := l.wal.LastIndex()
		switch {
		case err != nil || last == 0 || len(es) == 0:
		case es[0].Index > last+1:
			err = l.deleteRange(0, last)
		case es[0].Index <= last:
			err = l.deleteRange(es[0].Index, last)
		}
		if err != nil {
			return err
		}
		return l.wal.StoreLogs(es)
	})
}

// DeleteRange removes entries from the start or from the end of the log.
func (l *walLogs) DeleteRange(from, to uint64) error {
	return l.write(func() error {
		// After a failed write, the file may have entries beyond the end that Raft knows.
		if first, err := l.wal.FirstIndex(); err == nil && from > first {
			last, _ := l.wal.LastIndex()
			to = max(to, last)
		}
		return l.deleteRange(from, to)
	})
}

func (l *walLogs) deleteRange(from, to uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wal.DeleteRange(from, to)
}

// FirstIndex returns the index of the first entry, or 0.
func (l *walLogs) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.wal.FirstIndex()
}

// LastIndex returns the index of the last entry, or 0.
func (l *walLogs) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.wal.LastIndex()
}

// GetLog reads an entry.
func (l *walLogs) GetLog(index uint64, e *raft.Log) (err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	defer func() {
		if p := recover(); p != nil { // the decoder panics on some damage
			err = fmt.Errorf("its structure is invalid (%v)", p)
		}
	}()
	if first, err := l.wal.FirstIndex(); err == nil && index < first {
		return raft.ErrLogNotFound // raft-wal returns deleted entries of its last file
	}
	if err = l.wal.GetLog(index, e); errors.Is(err, wal.ErrNotFound) {
		return raft.ErrLogNotFound
	}
	return err
}

// Close closes the files.
func (l *walLogs) Close() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	return l.wal.Close()
}
