package consensus

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/rootkey"
)

// writeHistory leaves a snapshot at index 50 and the entries from first to 100 in a new directory.
// It returns the paths of the log and of the snapshot's data.
func writeHistory(t *testing.T, first uint64) (cfg Config, log, snap string) {
	cfg = Config{DataDir: t.TempDir(), Logger: hclog.NewNullLogger()}
	st, err := openStores(cfg, discard)
	require.NoError(t, err)
	var entries []*raft.Log
	for i := first; i <= 100; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: 1,
			Data: fmt.Appendf(nil, "entry-%d-%s", i, strings.Repeat("x", int(i)*30))})
	}
	require.NoError(t, st.logs.StoreLogs(entries))
	sink, err := st.snaps.Create(1, 50, 1, raft.Configuration{}, 1, nil)
	require.NoError(t, err)
	_, err = sink.Write([]byte("state"))
	require.NoError(t, err)
	require.NoError(t, sink.Close())
	require.NoError(t, st.closer.Close())
	dir := raftDir(filepath.Join(cfg.DataDir, "raft"))
	return cfg, dir.log(), filepath.Join(dir.snapshots(), sink.ID(), "state.bin")
}

// capitalize changes text in a file without changing the file's length.
func capitalize(path, text string) error { return replace(path, text, strings.ToUpper(text)) }

func replace(path, text, with string) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, bytes.ReplaceAll(b, []byte(text), []byte(with)), 0o600)
}

func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		damage func(log, snap string) error
		file   string
	}{
		"entry changed":    {func(log, _ string) error { return capitalize(log, "entry-70-") }, "raft.db"},
		"log cut":          {func(log, _ string) error { return os.Truncate(log, 70000) }, "raft.db"},
		"log cut in meta":  {func(log, _ string) error { return os.Truncate(log, 100) }, "raft.db"},
		"log empty":        {func(log, _ string) error { return os.Truncate(log, 0) }, "raft.db"},
		"log gone":         {func(log, _ string) error { return os.Remove(log) }, "raft.db"},
		"snapshot changed": {func(_, snap string) error { return capitalize(snap, "state") }, "state.bin"},
		"snapshot gone":    {func(_, snap string) error { return os.RemoveAll(filepath.Dir(snap)) }, "snapshots"},
		"snapshot's index changed": {func(_, snap string) error {
			return replace(filepath.Join(filepath.Dir(snap), "meta.json"), `"Index":50`, `"Index":60`)
		}, "meta.json"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg, log, snap := writeHistory(t, 40)
			require.NoError(t, c.damage(log, snap))
			_, err := openStores(cfg, discard)
			require.ErrorContains(t, err, c.file+" is damaged")
			require.ErrorContains(t, err, "move "+filepath.Dir(log)+" away")
		})
	}
}

// An overwritten page is either reported, or the entries after the snapshot are intact.
func TestOverwrittenPages(t *testing.T) {
	t.Parallel()
	cfg, log, _ := writeHistory(t, 40)
	intact, err := os.ReadFile(log)
	require.NoError(t, err)
	size, reported := os.Getpagesize(), 0
	for at := 2 * size; at < len(bytes.TrimRight(intact, "\x00")); at += size {
		for keep, fill := range map[int]byte{0: 0, pageHeaderBytes: 0xa5} {
			b := bytes.Clone(intact)
			copy(b[at+keep:], bytes.Repeat([]byte{fill}, size-keep))
			require.NoError(t, os.WriteFile(log, b, 0o600))
			st, err := openStores(cfg, discard)
			if err != nil {
				require.ErrorContains(t, err, "raft.db")
				reported++
				continue
			}
			for i := uint64(51); i <= 100; i++ {
				var e raft.Log
				require.NoError(t, st.logs.GetLog(i, &e))
				require.Equal(t, int(i)*30, bytes.Count(e.Data, []byte("x")))
			}
			require.NoError(t, st.closer.Close())
		}
	}
	require.NotZero(t, reported)
}

func TestDamagedEntryWithinSnapshot(t *testing.T) {
	t.Parallel()
	cfg, log, _ := writeHistory(t, 40)
	require.NoError(t, capitalize(log, "entry-45-"))
	st, err := openStores(cfg, discard)
	require.NoError(t, err)
	defer st.closer.Close()
	require.Equal(t, raft.ErrLogNotFound, st.logs.GetLog(45, new(raft.Log)))
}

func TestDamagedSnapshotWithCompleteLog(t *testing.T) {
	t.Parallel()
	cfg, _, snap := writeHistory(t, 1)
	require.NoError(t, capitalize(snap, "state"))
	_, err := openStores(cfg, discard)
	require.ErrorContains(t, err, "state.bin is damaged", "Raft does not start if it can load no snapshot")
}

func TestEntriesWithAndWithoutChecksum(t *testing.T) {
	t.Parallel()
	disk := raft.NewInmemStore()
	logs := summedLogs{LogStore: disk, keys: new(rootkey.Ring), snaps: raft.NewInmemSnapshotStore()}
	old, summed := raft.Log{Index: 1, Data: []byte("old")}, raft.Log{Index: 2, Data: []byte("new")}
	require.NoError(t, disk.StoreLog(&old))
	require.NoError(t, logs.StoreLog(&summed))
	var got raft.Log
	for _, want := range []raft.Log{old, summed} {
		require.NoError(t, logs.GetLog(want.Index, &got))
		require.Equal(t, want, got)
	}
	require.NoError(t, disk.GetLog(2, &got))
	got.Term++
	require.NoError(t, disk.StoreLog(&got))
	require.ErrorContains(t, logs.GetLog(2, new(raft.Log)), "entry 2 does not match its checksum")
}
