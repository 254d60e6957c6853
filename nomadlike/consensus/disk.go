package consensus

import (
	"cmp"
	"errors"
	"io"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// disk knows whether Raft on this server can write. See disk_watch.go for writes that do not return.
type disk struct {
	logger hclog.Logger
	closed chan struct{}
	spare  diskspace.Spare // the log's own room

	mu sync.Mutex
	// err and probeErr are the results of Raft's last write and of the last probe, without file names.
	err, probeErr error
	ticks         int         // counts the calls of tick
	pending       map[int]int // number of running writes, by the tick at which they began
	slowUntil     int         // the tick from which the disk no longer counts as slow
	slowEnded     int         // the tick at which the last write ended, if it was slow; else 0
	hangs         bool        // a write takes hangTime more than the limit, or is slow like the one before
	limit         int         // the ticks from which a write is slow; 0 before the first tick
}

func newDisk(logger hclog.Logger) *disk {
	return &disk{logger: logger, closed: make(chan struct{}), pending: map[int]int{},
		spare: diskspace.Spare{Max: maxSpareBytes, Step: probeBytes}}
}

// wrote records the result of a write and returns it. It logs only changes, not every failure.
func (d *disk) wrote(err error) error {
	d.record(&d.err, err)
	return err
}

// write runs a write of Raft, with the spare room if it needs that, and records the result.
func (d *disk) write(write func() error) error {
	return d.wrote(d.timed(func() error { return d.spare.Use(write) }))
}

// record stores a result in a field of d. It logs without the lock, because the log may be on the
// same disk.
func (d *disk) record(last *error, err error) {
	d.mu.Lock()
	was := *last
	*last = reason(err)
	d.mu.Unlock()
	switch {
	case err != nil && was == nil:
		d.logger.Error("cannot write to the disk of the Raft log", "error", err)
	case err == nil && was != nil:
		d.logger.Info("can write to the disk of the Raft log again")
	}
}

// reason reduces the error of a write to the system's error code. API users see it, and must not
// see file names. The full error is in the log.
func reason(err error) error {
	var code syscall.Errno
	if errors.As(err, &code) {
		return code
	}
	return err
}

// close ends pending calls of insist.
func (d *disk) close() { close(d.closed) }

// insist repeats a write of Raft's term or vote until it succeeds. Raft panics if such a write
// fails, and a disk that is full for a minute would end the agent. A server that waits here takes
// no part in elections, as it must not without a durable vote. If the node is closed in the
// meantime, insist ends the calling goroutine: to return would let Raft act on a term that was not
// saved.
func (d *disk) insist(write func() error) error {
	for d.write(write) != nil {
		t := time.NewTimer(250 * time.Millisecond)
		select {
		case <-t.C:
		case <-d.closed:
			t.Stop()
			runtime.Goexit()
		}
	}
	return nil
}

// DiskError returns an error while writes to the disk of the log fail, hang or take seconds.
func (n *Node) DiskError() error { return n.disk.problem() }

// DiskFailure is DiskError without a single slow write, which a busy disk has too.
func (n *Node) DiskFailure() error { return n.disk.failure() }

func (d *disk) failure() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hangs {
		return errSlowDisk
	}
	return cmp.Or(d.err, d.probeErr)
}

func (d *disk) problem() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ticks < d.slowUntil {
		return errSlowDisk
	}
	return cmp.Or(d.err, d.probeErr)
}

// watchedLogs is a log store that records the result of each write.
type watchedLogs struct {
	raft.LogStore
	disk *disk
}

// StoreLog stores one entry.
func (l watchedLogs) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs stores entries. Raft returns the error to the proposers of the entries.
func (l watchedLogs) StoreLogs(es []*raft.Log) error {
	if err := l.disk.write(func() error { return l.LogStore.StoreLogs(es) }); err != nil {
		return structs.Errorf(structs.KindUnavailable, "the server cannot write to its disk: %w", reason(err))
	}
	return nil
}

// DeleteRange removes entries, for which both stores need some room.
func (l watchedLogs) DeleteRange(from, to uint64) error {
	return l.disk.spare.Use(func() error { return l.LogStore.DeleteRange(from, to) })
}

// watchedStable stores Raft's term and vote. Its writes block until they succeed.
type watchedStable struct {
	raft.StableStore
	disk *disk
}

// Set saves the value; it blocks while the disk refuses writes.
func (s watchedStable) Set(k, v []byte) error {
	return s.disk.insist(func() error { return s.StableStore.Set(k, v) })
}

// SetUint64 saves the value; it blocks while the disk refuses writes.
func (s watchedStable) SetUint64(k []byte, v uint64) error {
	// Raft writes its term again at each start, which must work on a full disk. After a failed
	// write insist does not return, so a stored value is durable.
	if old, err := s.GetUint64(k); err == nil && old == v {
		return nil
	}
	return s.disk.insist(func() error { return s.StableStore.SetUint64(k, v) })
}

// watchedMachine counts a snapshot from the leader as a successful write, because Raft stores it before
// it restores it. In an idle cluster, no write of the log follows.
type watchedMachine struct {
	*machine
	disk *disk
}

// Restore replaces the state with that of a stored snapshot.
func (m watchedMachine) Restore(snapshot io.ReadCloser) error {
	_ = m.disk.wrote(nil)
	return m.machine.Restore(snapshot)
}
