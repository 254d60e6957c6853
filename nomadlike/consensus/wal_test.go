package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// memoryStable answers for a missing key like bolt.
type memoryStable struct{ *raft.InmemStore }

func (m memoryStable) Get(key []byte) ([]byte, error) {
	value, _ := m.InmemStore.Get(key)
	return value, nil
}

// fullDisk fails the writes to segments while *full is set, after half of their bytes.
type fullDisk struct {
	types.VFS
	full *bool
}

func (d fullDisk) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if *d.full {
		return nil, syscall.ENOSPC
	}
	return d.VFS.Create(dir, name, size)
}

func (d fullDisk) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := d.VFS.OpenWriter(dir, name)
	return fullFile{f, d.full}, err
}

type fullFile struct {
	types.WritableFile
	full *bool
}

func (f fullFile) WriteAt(p []byte, at int64) (int, error) {
	if *f.full {
		n, _ := f.WritableFile.WriteAt(p[:len(p)/2], at)
		return n, syscall.ENOSPC
	}
	return f.WritableFile.WriteAt(p, at)
}

func (fullFile) Sync() error { return nil }

// walModel has a WAL with tiny segments, and the entries that it must hold.
type walModel struct {
	*walLogs
	dir                  string
	stable               memoryStable
	want                 []*raft.Log
	next, term           uint64
	noWrites, noSegments bool
}

func (m *walModel) reopen(t *rapid.T) {
	if m.walLogs != nil {
		require.NoError(t, m.Close())
	}
	files := newWALFiles(m.dir, m.stable)
	files.Filer = segment.NewFiler(m.dir, fullDisk{files.vfs, &m.noWrites})
	files.vfs = fullDisk{files.vfs, &m.noSegments}
	m.walLogs = &walLogs{files: files, segmentBytes: 1024, logger: hclog.NewNullLogger()}
	require.NoError(t, m.open())
}

func (m *walModel) append(t *rapid.T) {
	var es []*raft.Log
	m.term++
	for i, size := range rapid.SliceOfN(rapid.IntRange(1, 500), 1, 3).Draw(t, "sizes") {
		es = append(es, &raft.Log{Index: m.next + uint64(i), Term: m.term, Data: bytes.Repeat([]byte("x"), size)})
	}
	if err := m.StoreLogs(es); err != nil {
		require.True(t, m.noWrites || m.noSegments, "%v", err)
		require.ErrorIs(t, err, syscall.ENOSPC)
		return
	}
	m.want, m.next = append(m.want, es...), m.next+uint64(len(es))
}

// withFault returns an action that appends while a fault is set.
func (m *walModel) withFault(fault *bool) func(*rapid.T) {
	return func(t *rapid.T) {
		*fault = true
		m.append(t)
		m.append(t)
		*fault = false
	}
}

func (m *walModel) pick(t *rapid.T) int {
	if len(m.want) == 0 {
		t.Skip("the log is empty") // rapid chooses another action; the test goes on
	}
	return rapid.IntRange(0, len(m.want)-1).Draw(t, "entry")
}

func (m *walModel) check(t *rapid.T) {
	for _, want := range m.want {
		var got raft.Log
		require.NoError(t, m.GetLog(want.Index, &got))
		require.Equal(t, []any{want.Index, want.Term, want.Data}, []any{got.Index, got.Term, got.Data})
	}
	var first, last uint64
	if len(m.want) > 0 {
		first, last = m.want[0].Index, m.next-1
		require.Equal(t, raft.ErrLogNotFound, m.GetLog(first-1, new(raft.Log)))
	}
	require.Equal(t, raft.ErrLogNotFound, m.GetLog(m.next, new(raft.Log)))
	gotFirst, _ := m.FirstIndex()
	gotLast, _ := m.LastIndex()
	require.Equal(t, []uint64{first, last}, []uint64{gotFirst, gotLast})
}

func TestWALKeepsItsEntries(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp(root, "")
		require.NoError(t, err)
		m := &walModel{dir: dir, stable: memoryStable{raft.NewInmemStore()}, next: 1}
		m.reopen(t)
		defer func() { require.NoError(t, m.Close()) }()
		t.Repeat(map[string]func(*rapid.T){
			"": m.check, "append": m.append, "restart": m.reopen,
			"failed write": m.withFault(&m.noWrites), "no room for a segment": m.withFault(&m.noSegments),
			"compact": func(t *rapid.T) {
				i := m.pick(t)
				require.NoError(t, m.DeleteRange(m.want[0].Index, m.want[i].Index))
				m.want = m.want[i+1:]
			},
			"conflict": func(t *rapid.T) {
				i := m.pick(t)
				require.NoError(t, m.DeleteRange(m.want[i].Index, m.next-1))
				m.want, m.next = m.want[:i], m.want[i].Index
			},
			"repeated index": func(t *rapid.T) {
				i := m.pick(t)
				m.want, m.next = m.want[:i], m.want[i].Index
				m.append(t)
			},
			"installed snapshot": func(t *rapid.T) {
				m.want, m.next = nil, m.next+10
				m.append(t)
			},
		})
	})
}

// A node keeps its state through both conversions, a new root key and a recovery.
func TestRestartWithOtherLogStores(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	wal := raftDir(filepath.Join(dir, "raft")).wal()
	var want []byte
	for round, store := range []string{StoreBolt, StoreWAL, StoreWAL, "", StoreBolt} {
		cfg := encrypted(t, dir)
		if cfg.LogStore = store; store == "" {
			_, err := Recover(dir, cfg.RootKeyFile, Peer{ID: "a", Addr: cfg.Layer.Addr().String()})
			require.NoError(t, err)
		}
		n := alone(t, cfg)
		require.NoError(t, n.Barrier(10*time.Second))
		if round > 0 {
			require.Equal(t, want, bytesOf(t, cfg.Store))
		}
		if round == 2 {
			require.NoError(t, n.Snapshot())
		}
		require.NoError(t, n.Keys().Adopt(n.Keys().Root().Next()))
		_, err := flavor(t.Context(), n, fmt.Sprint("secret-", round))
		require.NoError(t, err)
		want = bytesOf(t, cfg.Store)
		shut(t, n)
		segments, _ := filepath.Glob(filepath.Join(wal, "*"))
		require.Equal(t, store != StoreBolt, len(segments) > 0)
		for _, path := range segments {
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			require.False(t, bytes.Contains(data, []byte("secret-")))
		}
	}
}

// crashingBolt fails all writes after the first ones.
type crashingBolt struct {
	boltStore
	left int
}

var errCrashed = errors.New("crashed")

func (c *crashingBolt) write(f func() error) error {
	if c.left--; c.left < 0 {
		return errCrashed
	}
	return f()
}

func (c *crashingBolt) Set(k, v []byte) error {
	return c.write(func() error { return c.boltStore.Set(k, v) })
}

func (c *crashingBolt) StoreLog(e *raft.Log) error { return c.StoreLogs([]*raft.Log{e}) }

func (c *crashingBolt) StoreLogs(es []*raft.Log) error {
	return c.write(func() error { return c.boltStore.StoreLogs(es) })
}

func (c *crashingBolt) DeleteRange(from, to uint64) error {
	return c.write(func() error { return c.boltStore.DeleteRange(from, to) })
}

// requireHistory opens the result of writeHistory with a store, and compares the entries.
func requireHistory(t *testing.T, cfg Config, store string) {
	cfg.LogStore = store
	st, err := openStores(cfg, discard)
	require.NoError(t, err)
	defer st.closer.Close()
	for i := uint64(40); i <= 100; i++ {
		var e raft.Log
		require.NoError(t, st.logs.GetLog(i, &e))
		require.Equal(t, int(i)*30, bytes.Count(e.Data, []byte("x")))
	}
	last, err := st.logs.LastIndex()
	require.NoError(t, err)
	require.EqualValues(t, 100, last)
}

func TestInterruptedConversion(t *testing.T) {
	t.Parallel()
	for from, to := range map[string]string{StoreBolt: StoreWAL, StoreWAL: StoreBolt} {
		for _, after := range []string{from, to} {
			for writes, done := 0, false; !done; writes++ {
				cfg, log, _ := writeHistory(t, 40)
				requireHistory(t, cfg, from)
				bolt, err := raftboltdb.NewBoltStore(log)
				require.NoError(t, err)
				f := &logFiles{dir: raftDir(filepath.Dir(log)), bolt: &crashingBolt{bolt, writes}, logger: cfg.Logger}
				require.NoError(t, f.open())
				if err = f.use(to); err != nil {
					require.ErrorIs(t, err, errCrashed)
				} else {
					require.GreaterOrEqual(t, writes, 3)
					done = true
				}
				require.NoError(t, f.Close())
				requireHistory(t, cfg, after)
			}
		}
	}
}

func TestConversionSkipsEntriesBeforeAGap(t *testing.T) {
	t.Parallel()
	cfg, _, _ := writeHistory(t, 40)
	st, err := openStores(cfg, discard)
	require.NoError(t, err)
	require.NoError(t, errors.Join(st.logs.StoreLog(&raft.Log{Index: 7}), st.closer.Close()))
	requireHistory(t, cfg, StoreWAL)
}

func TestDamagedWAL(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(segment string) error{
		"entry changed":  func(s string) error { return capitalize(s, "entry-70-") },
		"segment cut":    func(s string) error { return os.Truncate(s, 70000) },
		"segment gone":   os.Remove,
		"directory gone": func(s string) error { return os.RemoveAll(filepath.Dir(s)) },
		"raft.db gone":   func(s string) error { return os.Remove(filepath.Join(s, "..", "..", "raft.db")) },
		"list changed":   func(s string) error { return capitalize(filepath.Join(s, "..", "..", "raft.db"), "Min") },
		"block zeroed": func(s string) error {
			f, err := os.OpenFile(s, os.O_WRONLY, 0)
			if err == nil {
				_, err = f.WriteAt(make([]byte, 4096), 65536)
			}
			return errors.Join(err, f.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg, log, _ := writeHistory(t, 40)
			cfg.LogStore = StoreWAL
			st, err := openStores(cfg, discard)
			require.NoError(t, err)
			require.NoError(t, errors.Join(st.logs.StoreLog(&raft.Log{Index: 101, Term: 1}), st.closer.Close()))
			segments, _ := filepath.Glob(filepath.Join(filepath.Dir(log), "wal", "*"))
			require.Len(t, segments, 1)
			require.NoError(t, damage(segments[0]))
			cfg.LogStore = StoreBolt // a conversion must not hide the damage
			_, err = openStores(cfg, discard)
			require.ErrorContains(t, err, " is damaged")
		})
	}
}

// BenchmarkLogStore appends one encrypted entry at a time, and syncs it.
func BenchmarkLogStore(b *testing.B) {
	for _, size := range []int{2 << 10, 16 << 10, 256 << 10} {
		for _, store := range []string{StoreBolt, StoreWAL} {
			b.Run(fmt.Sprintf("%dKiB/%s", size>>10, store), func(b *testing.B) {
				cfg := encrypted(b, b.TempDir())
				cfg.LogStore = store
				st, err := openStores(cfg, discard)
				require.NoError(b, err)
				defer st.closer.Close()
				b.SetBytes(int64(size))
				data := make([]byte, size)
				for index := uint64(1); b.Loop(); index++ {
					require.NoError(b, st.logs.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}))
				}
			})
		}
	}
}

// A write whose sync has failed may have reached the file. A new leader then replaces the entry before it.
func TestWALRemovesItsEndAfterAFailedWrite(t *testing.T) {
	t.Parallel()
	bolt, err := raftboltdb.NewBoltStore(filepath.Join(t.TempDir(), "raft.db"))
	require.NoError(t, err)
	defer bolt.Close()
	l, err := openWAL(t.TempDir(), bolt, 1<<16, hclog.NewNullLogger())
	require.NoError(t, err)
	defer l.Close()
	for index := range uint64(11) {
		require.NoError(t, l.StoreLog(&raft.Log{Index: index + 1, Term: 2}))
	}
	l.failed = true
	require.NoError(t, l.DeleteRange(10, 10))
	last, err := l.LastIndex()
	require.NoError(t, err)
	require.EqualValues(t, 9, last)
}
