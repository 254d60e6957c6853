package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// raftDir is the directory with the log and the snapshots. They are checked before Raft starts,
// because Raft and bbolt panic on most kinds of damage.
type raftDir string

func (d raftDir) log() string        { return filepath.Join(string(d), "raft.db") }
func (d raftDir) snapshots() string  { return filepath.Join(string(d), "snapshots") }
func (d raftDir) quarantine() string { return filepath.Join(string(d), "quarantine") }

// Quarantine closes a node whose state is wrong, so that it cannot lead or pass the state on, and
// keeps it from starting with its present data. It returns the cause with the way to repair it.
func (n *Node) Quarantine(cause error) error {
	if n.dataDir == "" {
		return errors.Join(cause, n.Close())
	}
	d := raftDir(filepath.Join(n.dataDir, "raft"))
	return errors.Join(d.damaged(string(d), cause), atomicfile.Write(d.quarantine(), []byte(cause.Error()), 0o600),
		n.Close())
}

// damaged returns the error for a damaged file, with the way to repair the server.
func (d raftDir) damaged(path string, cause error) error {
	return fmt.Errorf("%s is damaged: %w. If the other servers have a leader, move %s away and restart this "+
		"server: the leader sends the state again. Otherwise run `kilonova operator raft recover` on an intact "+
		"server, or `kilonova operator snapshot restore` in a new cluster", path, cause, d)
}

// guard runs read, and reports a panic or a fault in the mapped log file as damage.
func (d raftDir) guard(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = d.damaged(d.log(), fmt.Errorf("its structure is invalid (%v)", p))
		}
	}()
	return read()
}

// checkFile returns an error unless the log file is new or bbolt can open it safely.
func (d raftDir) checkFile() error {
	if cause, err := os.ReadFile(d.quarantine()); err == nil {
		return d.damaged(string(d), errors.New(string(cause)))
	}
	info, err := os.Stat(d.log())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if snaps, _ := os.ReadDir(d.snapshots()); len(snaps) > 0 {
			return d.damaged(d.log(), errors.New("the file is missing"))
		}
		if _, err := os.Stat(d.wal()); err == nil {
			return d.damaged(d.log(), errors.New("the file is missing"))
		}
		return nil
	case err != nil:
		return err
	case info.Size() == 0:
		return d.damaged(d.log(), errors.New("the file is empty"))
	}
	db, err := bbolt.Open(d.log(), 0o600, &bbolt.Options{ReadOnly: true, Timeout: 2 * time.Second})
	if errors.Is(err, bolterrors.ErrTimeout) || errors.As(err, new(syscall.Errno)) {
		return fmt.Errorf("consensus: cannot open %s (is another agent using this data directory?): %w", d.log(), err)
	}
	if err != nil {
		return d.damaged(d.log(), err)
	}
	defer db.Close()
	if err := db.View(func(tx *bbolt.Tx) error { return checkPages(tx, info.Size()) }); err != nil {
		return d.damaged(d.log(), err)
	}
	return nil
}

// discard reads a snapshot only to verify it.
func discard(snapshot io.ReadCloser) error {
	_, err := io.Copy(io.Discard, snapshot)
	return err
}

// checkHistory verifies the data from which Raft builds the state: the newest intact snapshot, and
// all entries after it. These must reach at least as far as any damaged snapshot. It passes the
// snapshot to load, so that the file is read once.
func (l summedLogs) checkHistory(files *fileSnapshots, load func(io.ReadCloser) error) error {
	last, logErr := l.LastIndex()
	snaps, snapErr := l.snaps.List()
	if err := errors.Join(logErr, snapErr); err != nil {
		return fmt.Errorf("consensus: %w", err)
	}
	var from uint64
	var badSnapshot error
	for _, s := range snaps {
		if !strings.HasPrefix(s.ID, fmt.Sprintf("%d-%d-", s.Term, s.Index)) { // no checksum covers them
			return l.dir.damaged(filepath.Join(l.dir.snapshots(), s.ID, "meta.json"),
				errors.New("its term or index differs from the name of the snapshot"))
		}
		damage, err := files.read(s.ID, load)
		if err != nil {
			return fmt.Errorf("consensus: cannot restore %s: %w", l.dir.snapshotData(s.ID), err)
		}
		if damage == nil {
			from = s.Index
			break
		}
		l.logger.Warn("snapshot is damaged", "file", l.dir.snapshotData(s.ID), "error", damage)
		last, files.damaged = max(last, s.Index), append(files.damaged, s.ID)
		badSnapshot = cmp.Or(badSnapshot, l.dir.damaged(l.dir.snapshotData(s.ID), damage))
	}
	if from == 0 && badSnapshot != nil {
		return badSnapshot
	}
	// Raft reads the last entry even if the snapshot includes it.
	for index := max(1, min(from+1, last)); index <= last; index++ {
		err := l.read(index, new(raft.Log))
		if errors.Is(err, raft.ErrLogNotFound) {
			return cmp.Or(badSnapshot, l.dir.damaged(l.dir.snapshots(),
				fmt.Errorf("no snapshot includes entry %d, which is not in %s either", index, l.path)))
		}
		if err != nil {
			return l.dir.damaged(l.path, err)
		}
	}
	return nil
}
