package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// The values of Tuning.LogStore.
const (
	StoreBolt = "bolt"
	StoreWAL  = "wal"
)

// walMark is the index of an entry in bolt which says that the log is in the WAL. To write or delete
// it is the one step that switches stores. A version without the WAL finds entries missing before
// it, and refuses to start, where it would otherwise vote with an empty log.
const walMark = math.MaxInt64

func (d raftDir) wal() string { return filepath.Join(string(d), "wal") }

// boltStore is raft.db. It always has the term and the vote.
type boltStore interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// logFiles has the log of a data directory in one of the two stores.
type logFiles struct {
	dir    raftDir
	bolt   boltStore
	wal    *walLogs // nil while the log is in bolt
	logger hclog.Logger
}

// open opens the WAL if it has the log.
func (f *logFiles) open() error {
	last, err := f.bolt.LastIndex()
	if err != nil || last != walMark {
		return err
	}
	if list, _ := f.bolt.Get(walKey); len(list) == 0 {
		return f.dir.damaged(f.dir.log(), errors.New("the list of the log's files is missing"))
	}
	f.wal, err = openWAL(f.dir.wal(), f.bolt, walSegmentBytes, f.logger)
	if err != nil && (errors.Is(err, fs.ErrNotExist) || !errors.As(err, new(syscall.Errno))) {
		return f.dir.damaged(f.dir.wal(), err)
	}
	return err
}

// current returns the store that has the log, and its path.
func (f *logFiles) current() (raft.LogStore, string) {
	if f.wal != nil {
		return f.wal, f.dir.wal()
	}
	return f.bolt, f.dir.log()
}

// Close closes both stores.
func (f *logFiles) Close() error { return errors.Join(f.closeWAL(), f.bolt.Close()) }

func (f *logFiles) closeWAL() (err error) {
	if f.wal != nil {
		err, f.wal = f.wal.Close(), nil
	}
	return err
}

// use moves the log to the named store; "" leaves it where it is. The old store stays valid until
// the copy is complete.
func (f *logFiles) use(name string) error {
	err := f.clearUnused() // after an interrupted call
	switch {
	case err != nil:
	case name == StoreWAL && f.wal == nil:
		err = f.moveToWAL()
	case name == StoreBolt && f.wal != nil:
		err = f.moveToBolt()
	default:
		return nil
	}
	if err != nil {
		return fmt.Errorf("consensus: cannot convert the log in %s: %w", f.dir, err)
	}
	f.logger.Info("log converted", "store", name)
	return f.clearUnused()
}

// clearUnused empties the store that does not have the log.
func (f *logFiles) clearUnused() error {
	if f.wal != nil {
		first, err := f.bolt.FirstIndex()
		if err != nil || first == walMark {
			return err
		}
		return steppedLogs{f.bolt}.DeleteRange(first, walMark-1)
	}
	if list, _ := f.bolt.Get(walKey); len(list) > 0 { // a missing key is an error
		if err := f.bolt.Set(walKey, []byte{}); err != nil {
			return err
		}
	}
	return os.RemoveAll(f.dir.wal())
}

func (f *logFiles) moveToWAL() error {
	if err := os.Mkdir(f.dir.wal(), 0o700); err != nil {
		return err
	}
	parent, err := os.Open(string(f.dir))
	if err != nil {
		return err
	}
	if err := errors.Join(parent.Sync(), parent.Close()); err != nil {
		return err
	}
	if f.wal, err = openWAL(f.dir.wal(), f.bolt, walSegmentBytes, f.logger); err != nil {
		return err
	}
	if err := copyLog(f.wal, f.bolt); err != nil {
		return err
	}
	return f.bolt.StoreLog(&raft.Log{Index: walMark, Type: raft.LogNoop})
}

func (f *logFiles) moveToBolt() error {
	if err := copyLog(f.bolt, f.wal); err != nil {
		return err
	}
	if err := f.bolt.DeleteRange(walMark, walMark); err != nil {
		return err
	}
	return f.closeWAL()
}

// copyBytes is the size of the entries that copyLog writes at once.
const copyBytes = 4 << 20

// copyLog copies entries as they are stored, with their encryption and checksums. It skips a missing or
// unreadable entry and all before it, because checkHistory has verified that a snapshot covers them.
func copyLog(to, from raft.LogStore) error {
	last, err := from.LastIndex()
	if err != nil {
		return err
	}
	before := last
	for before > 0 {
		var e raft.Log
		if from.GetLog(before, &e) != nil || e.Index != before {
			break
		}
		before--
	}
	var batch []*raft.Log
	for index, size := before+1, 0; index <= last; index++ {
		e := new(raft.Log)
		if err := from.GetLog(index, e); err != nil {
			return err
		}
		if batch, size = append(batch, e), size+len(e.Data); size >= copyBytes || index == last {
			if err := to.StoreLogs(batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
	}
	return nil
}
