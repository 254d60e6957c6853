package consensus

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
)

// fileSnapshots has the snapshots of a data directory.
type fileSnapshots struct {
	sealedSnapshots
	dir raftDir
	// damaged has the ids that List leaves out. Only checkHistory writes it, before Raft starts.
	damaged  []string
	creating sync.Mutex // so that a failed Create does not remove the directory of another
}

// openSnapshots opens the directory of snapshots, and removes those that a crash left unfinished.
// The caller must hold the lock of the log file.
func (d raftDir) openSnapshots(keys *rootkey.Ring, logger hclog.Logger) (*fileSnapshots, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(string(d), 2, logger)
	if err != nil {
		return nil, err
	}
	for _, path := range d.unfinishedSnapshots() {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return &fileSnapshots{sealedSnapshots: sealedSnapshots{files, keys}, dir: d}, err
}

// unfinished ends the name of a snapshot's directory while Raft writes it.
const unfinished = ".tmp"

// unfinishedSnapshots returns the directories of the snapshots that are being written, or were given up.
func (d raftDir) unfinishedSnapshots() (paths []string) {
	all, _ := os.ReadDir(d.snapshots()) // List reports such an error
	for _, e := range all {
		if filepath.Ext(e.Name()) == unfinished {
			paths = append(paths, filepath.Join(d.snapshots(), e.Name()))
		}
	}
	return paths
}

func (d raftDir) snapshotData(id string) string { return filepath.Join(d.snapshots(), id, "state.bin") }

// List returns the snapshots that are not known to be damaged, the newest first.
func (s *fileSnapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.sealedSnapshots.List()
	return slices.DeleteFunc(all, func(m *raft.SnapshotMeta) bool { return slices.Contains(s.damaged, m.ID) }), err
}

// Open returns a snapshot with its decrypted size. Raft's store reads the whole file for its
// checksum first. An encrypted file needs no such pass: Read authenticates each part before it
// returns it, and fails if the end is missing.
func (s *fileSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	all, err := s.List()
	i := slices.IndexFunc(all, func(m *raft.SnapshotMeta) bool { return m.ID == id })
	if err != nil || i < 0 {
		return s.sealedSnapshots.Open(id)
	}
	file, err := os.Open(s.dir.snapshotData(id))
	if err != nil {
		return nil, nil, err
	}
	stored := all[i].Size
	if info, err := file.Stat(); err != nil || info.Size() != stored {
		return nil, nil, errors.Join(errors.New("its size differs from that in meta.json"), err, file.Close())
	}
	meta, plain, err := s.decrypt(all[i], file)
	if err == nil && meta.Size == stored { // not encrypted
		_ = plain.Close()
		return s.sealedSnapshots.Open(id)
	}
	return meta, plain, err
}

// read passes a snapshot to load. damage is an error of the file, err any other error of load.
func (s *fileSnapshots) read(id string, load func(io.ReadCloser) error) (damage, err error) {
	_, file, damage := s.Open(id)
	if damage != nil {
		return damage, nil
	}
	defer file.Close()
	r := &watchedReader{Reader: file}
	if err := load(io.NopCloser(r)); r.err == nil {
		return nil, err
	}
	return r.err, nil
}

// watchedReader counts bytes, and remembers an error other than io.EOF.
type watchedReader struct {
	io.Reader
	bytes int64
	err   error
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if r.bytes += int64(n); err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// Create begins a snapshot that is synced in steps.
func (s *fileSnapshots) Create(version raft.SnapshotVersion, index, term uint64, peers raft.Configuration,
	peersIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	s.creating.Lock()
	defer s.creating.Unlock()
	running := s.dir.unfinishedSnapshots()
	sink, err := s.sealedSnapshots.Create(version, index, term, peers, peersIndex, transport)
	if err != nil { // Raft's store leaves its new directory behind
		for _, path := range s.dir.unfinishedSnapshots() {
			if !slices.Contains(running, path) {
				err = errors.Join(err, os.RemoveAll(path))
			}
		}
		return nil, err
	}
	// Raft's sink hides its file, but a sync through any descriptor covers all of the file.
	file, err := os.OpenFile(s.dir.snapshotData(sink.ID()+unfinished), os.O_WRONLY, 0)
	if err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return &syncedSink{SnapshotSink: sink, file: file, dir: filepath.Join(s.dir.snapshots(), sink.ID())}, nil
}

// syncBytes is the most data of a snapshot that waits for the disk. A sync of the log can have to
// wait for all of it.
const syncBytes = 8 << 20

type syncedSink struct {
	raft.SnapshotSink
	file interface {
		Sync() error
		Truncate(int64) error
		io.Closer
	}
	dir      string // of the snapshot when it is complete
	unsynced int
}

func (s *syncedSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	if s.unsynced += n; err == nil && s.unsynced >= syncBytes {
		s.unsynced, err = 0, s.file.Sync()
	}
	return n, err
}

func (s *syncedSink) Close() error { return s.end(s.SnapshotSink.Close()) }

func (s *syncedSink) Cancel() error { return s.end(s.SnapshotSink.Cancel()) }

// end frees the space of a snapshot that is not complete, and returns err. When the disk is full, Raft's sink
// neither removes its file nor closes it, so the disk would stay full.
func (s *syncedSink) end(err error) error {
	defer s.file.Close()
	if _, missing := os.Stat(s.dir); err == nil || !errors.Is(missing, fs.ErrNotExist) {
		return err
	}
	return errors.Join(err, s.file.Truncate(0), os.RemoveAll(s.dir+unfinished))
}
