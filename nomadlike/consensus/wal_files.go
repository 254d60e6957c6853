package consensus

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// walKey has the list of the files, the segments, in the stable store: a checksum and JSON.
var walKey = []byte("KilonovaWALSegments")

// walFiles gives raft-wal 0.4.0 its files, and works around these defects:
//
//   - It cannot read a segment whose end it has truncated, once it has been opened again (Open).
//   - It refuses all entries if it stopped between filling a segment and starting the next (recover).
//   - A deletion or Close can overtake the start of the next segment (awaitRotation).
//   - It takes a last segment that is missing or damaged for a short one (CommitState, checkTail).
type walFiles struct {
	*segment.Filer
	dir    string
	vfs    types.VFS
	stable raft.StableStore

	rotating  bool      // the last append has filled its segment
	committed chan bool // gets the success of CommitState; capacity 1
}

func newWALFiles(dir string, stable raft.StableStore) *walFiles {
	vfs := walfs.New()
	return &walFiles{Filer: segment.NewFiler(dir, vfs), dir: dir, vfs: vfs, stable: stable,
		committed: make(chan bool, 1)}
}

func (f *walFiles) path(s types.SegmentInfo) string { return filepath.Join(f.dir, segment.FileName(s)) }

// Create opens the file that CommitState has created.
func (f *walFiles) Create(s types.SegmentInfo) (types.SegmentWriter, error) { return f.RecoverTail(s) }

// RecoverTail opens the last segment.
func (f *walFiles) RecoverTail(s types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.RecoverTail(s)
	if err != nil {
		return nil, err
	}
	return walTail{w, f}, nil
}

// Open opens an earlier segment. If it has no index, its entries are found as in the last one.
func (f *walFiles) Open(s types.SegmentInfo) (types.SegmentReader, error) {
	if s.IndexStart == 0 {
		return f.Filer.RecoverTail(s)
	}
	return f.Filer.Open(s)
}

type walTail struct {
	types.SegmentWriter
	files *walFiles
}

// Sealed is called after each append. If it returns true, raft-wal starts the next segment in
// another goroutine.
func (t walTail) Sealed() (bool, uint64, error) {
	sealed, indexStart, err := t.SegmentWriter.Sealed()
	if t.files.rotating = sealed && err == nil; t.files.rotating {
		select {
		case <-t.files.committed: // of an earlier change
		default:
		}
	}
	return sealed, indexStart, err
}

// awaitRotation waits until the start of the next segment, if one is due, holds the lock of the WAL.
// It returns false if that start has failed.
func (f *walFiles) awaitRotation() bool {
	if !f.rotating {
		return true
	}
	f.rotating = false
	return <-f.committed
}

// recover checks the last segment, and adds another one if it is full.
func (f *walFiles) recover() error {
	list, err := walList{f}.Load(f.dir)
	if err != nil || len(list.Segments) == 0 {
		return err
	}
	tail := &list.Segments[len(list.Segments)-1]
	data, err := os.ReadFile(f.path(*tail))
	if err != nil {
		return err
	}
	if len(data) < int(tail.SizeLimit) || !checkTail(data) {
		return fmt.Errorf("%s has lost entries", segment.FileName(*tail))
	}
	w, err := f.Filer.RecoverTail(*tail)
	if err != nil {
		return err
	}
	defer w.Close()
	if sealed, _, err := w.Sealed(); err != nil || !sealed {
		return err
	}
	next := types.SegmentInfo{ID: list.NextSegmentID, BaseIndex: max(tail.BaseIndex, w.LastIndex()+1),
		Codec: tail.Codec, SizeLimit: tail.SizeLimit, CreateTime: time.Now()}
	next.MinIndex = next.BaseIndex
	// The index may be part of an interrupted write, so IndexStart stays 0.
	tail.SealTime, tail.MaxIndex = next.CreateTime, w.LastIndex()
	if w.LastIndex() == 0 {
		list.Segments = list.Segments[:len(list.Segments)-1]
	}
	list.Segments, list.NextSegmentID = append(list.Segments, next), next.ID+1
	return walList{f}.CommitState(list)
}

// A segment has a header and frames. A frame begins with its type (4 bytes) and its length, or, for
// the commit that ends a write, the checksum of that write (4). Frames are aligned to 8 bytes.
const (
	segmentHeaderBytes = 32
	frameHeaderBytes   = 8
)

// checkTail returns false if an intact write follows the point at which raft-wal stops reading. A
// crash can spoil only the last write, so the one before it was damaged later.
func checkTail(data []byte) bool {
	word := func(at int) uint32 { return binary.LittleEndian.Uint32(data[at:]) }
	reached := segmentHeaderBytes
	for at := reached; at >= 0 && at+frameHeaderBytes <= len(data); at += frameHeaderBytes {
		if kind := data[at]; kind == segment.FrameCommit {
			reached = at + frameHeaderBytes
		} else if kind == segment.FrameEntry || kind == segment.FrameIndex {
			at += (int(word(at+4)) + 7) &^ 7
		} else {
			break
		}
	}
	start := 0
	for at := reached; at+frameHeaderBytes <= len(data); at += frameHeaderBytes {
		if word(at) != uint32(segment.FrameCommit) {
			continue
		}
		if start > 0 && at > start && crc32.Checksum(data[start:at], castagnoli) == word(at+4) {
			return false
		}
		start = at + frameHeaderBytes
	}
	return true
}

// walList keeps the list of segments. It implements types.MetaStore.
type walList struct{ *walFiles }

// Load returns the list, which is empty for a new log.
func (l walList) Load(string) (list types.PersistentState, err error) {
	data, err := l.stable.Get(walKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) || err == nil && len(data) == 0 {
		return list, nil
	} else if err != nil {
		return list, err
	}
	if len(data) < crc32.Size || !bytes.Equal(data, withChecksum(data[crc32.Size:])) {
		return list, errors.New("the list of its files in raft.db does not match its checksum")
	}
	return list, json.Unmarshal(data[crc32.Size:], &list)
}

func withChecksum(data []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, castagnoli)), data...)
}

// CommitState stores the list. It creates the last segment first, so that a missing one is damage,
// and a full disk leaves the list as it was.
func (l walList) CommitState(list types.PersistentState) (err error) {
	defer func() {
		select {
		case l.committed <- err == nil:
		default:
		}
	}()
	old, err := l.Load(l.dir)
	if err == nil && list.NextSegmentID != old.NextSegmentID {
		err = l.allocate(list.Segments[len(list.Segments)-1])
	}
	if err != nil {
		return err
	}
	data, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return l.stable.Set(walKey, withChecksum(data))
}

// allocate creates an empty segment. It replaces the remains of an earlier attempt.
func (f *walFiles) allocate(s types.SegmentInfo) error {
	if err := os.Remove(f.path(s)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	file, err := f.vfs.Create(f.dir, segment.FileName(s), uint64(s.SizeLimit))
	if err != nil {
		_ = os.Remove(f.path(s)) // it may hold the last free space
		return err
	}
	return errors.Join(file.Sync(), file.Close()) // also syncs the directory
}

// GetStable is not used: Raft has the stable store itself.
func (l walList) GetStable(key []byte) ([]byte, error) { return l.stable.Get(key) }

// SetStable is not used either.
func (l walList) SetStable(key, value []byte) error { return l.stable.Set(key, value) }

// Close does nothing, because the stable store has another owner.
func (walList) Close() error { return nil }
