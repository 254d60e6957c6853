package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// disk implements consensus.Storage. Like a transaction of the real log store, a write is atomic, and
// durable when it returns.
type disk struct {
	history *history
	writing sync.Mutex // held during a write

	mu       sync.Mutex
	synced   diskData
	unsynced func(*diskData) // the write under way, or nil
	slowness time.Duration   // a sync takes up to this much longer
	full     bool
	hangEnd  time.Time // no sync returns before it
}

type diskData struct {
	logs      map[uint64]raft.Log
	values    map[string]string
	snapshots []*snapshot // newest first
}

func newDisk(h *history) *disk {
	return &disk{history: h, synced: diskData{logs: map[uint64]raft.Log{}, values: map[string]string{}}}
}

// image returns what a new process would find after a loss of power now. The write under way is lost
// in half of the cases.
func (d *disk) image() (image *disk, lostWrite bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	image = &disk{history: d.history,
		synced: diskData{maps.Clone(d.synced.logs), maps.Clone(d.synced.values), d.synced.snapshots}}
	if d.unsynced != nil && rand.N(2) == 0 {
		d.unsynced(&image.synced)
		return image, false
	}
	return image, d.unsynced != nil
}

func (d *disk) degrade(slowness time.Duration, full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slowness, d.full = slowness, full
}

func (d *disk) hang(duration time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hangEnd = time.Now().Add(duration)
}

func (d *disk) write(change func(*diskData)) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full {
		return errors.New("no space left on device")
	}
	d.unsynced = change
	duration := max(rand.N(3*time.Millisecond+d.slowness), time.Until(d.hangEnd))
	d.mu.Unlock()
	time.Sleep(duration)
	d.mu.Lock()
	change(&d.synced)
	d.unsynced = nil
	return nil
}

func (d *disk) bounds() (first, last uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for index := range d.synced.logs {
		if last = max(last, index); first == 0 || index < first {
			first = index
		}
	}
	return first, last
}

func (d *disk) FirstIndex() (uint64, error) { first, _ := d.bounds(); return first, nil }
func (d *disk) LastIndex() (uint64, error)  { _, last := d.bounds(); return last, nil }

func (d *disk) GetLog(index uint64, l *raft.Log) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	found, ok := d.synced.logs[index]
	if !ok {
		return raft.ErrLogNotFound
	}
	*l = found
	return nil
}

func (d *disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *disk) StoreLogs(logs []*raft.Log) error {
	return d.write(func(data *diskData) {
		for _, l := range logs {
			data.logs[l.Index] = *l
			d.history.addEntry(*l, data.idAt(l.Index-1))
		}
	})
}

func (data *diskData) idAt(index uint64) entryID {
	if len(data.snapshots) > 0 && data.snapshots[0].meta.Index == index {
		return entryID{index, data.snapshots[0].meta.Term}
	}
	return entryID{index, data.logs[index].Term}
}

// lastEntry identifies the end of the log.
func (d *disk) lastEntry() entryID {
	_, last := d.bounds()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.synced.idAt(last)
}

func (d *disk) DeleteRange(first, last uint64) error {
	return d.write(func(data *diskData) {
		maps.DeleteFunc(data.logs, func(index uint64, _ raft.Log) bool { return first <= index && index <= last })
	})
}

func (d *disk) Set(key, value []byte) error {
	return d.write(func(data *diskData) { data.values[string(key)] = string(value) })
}

func (d *disk) Get(key []byte) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if value, ok := d.synced.values[string(key)]; ok {
		return []byte(value), nil
	}
	return nil, nil
}

func (d *disk) SetUint64(key []byte, value uint64) error {
	return d.Set(key, strconv.AppendUint(nil, value, 10))
}

func (d *disk) GetUint64(key []byte) (uint64, error) {
	value, _ := d.Get(key)
	return strconv.ParseUint("0"+string(value), 10, 64)
}

func (d *disk) Close() error { return nil }

// snapshot implements raft.SnapshotSink. It does not change after Close.
type snapshot struct {
	bytes.Buffer
	meta  raft.SnapshotMeta
	disk  *disk
	ended bool
}

func (d *disk) Create(version raft.SnapshotVersion, index, term uint64, peers raft.Configuration,
	peersIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &snapshot{disk: d, meta: raft.SnapshotMeta{Version: version, ID: fmt.Sprintf("%06d-%012d", term, index),
		Index: index, Term: term, Configuration: peers, ConfigurationIndex: peersIndex}}, nil
}

func (s *snapshot) ID() string          { return s.meta.ID }
func (s *snapshot) Cancel() error       { s.ended = true; return nil }
func (s *snapshot) open() io.ReadCloser { return io.NopCloser(bytes.NewReader(s.Bytes())) }

func (s *snapshot) Close() error {
	if s.ended {
		return nil
	}
	s.ended, s.meta.Size = true, int64(s.Len())
	return s.disk.write(func(data *diskData) {
		data.snapshots = append([]*snapshot{s}, data.snapshots...)
		slices.SortFunc(data.snapshots, func(a, b *snapshot) int { return int(b.meta.Index) - int(a.meta.Index) })
		s.disk.history.addSnapshot(s)
	})
}

func (d *disk) List() (list []*raft.SnapshotMeta, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.synced.snapshots {
		list = append(list, &s.meta)
	}
	return list, nil
}

func (d *disk) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.synced.snapshots {
		if s.meta.ID == id {
			return &s.meta, s.open(), nil
		}
	}
	return nil, nil, fmt.Errorf("there is no snapshot %s", id)
}
