package consensus

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// encrypted returns the configuration of a node with encrypted files in dir.
func encrypted(t testing.TB, dir string) Config {
	cfg := config("a", listen(t))
	cfg.DataDir, cfg.RootKeyFile = dir, filepath.Join(dir, "root-key")
	return cfg
}

func flipByte(t *testing.T, path string, fromEnd int) {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	data[len(data)-fromEnd] ^= 1
	require.NoError(t, os.WriteFile(path, data, 0o600))
}

// Open does not read an encrypted snapshot, so only Read can notice damage near its end.
func TestEncryptedSnapshotIsReadOnce(t *testing.T) {
	t.Parallel()
	cfg := encrypted(t, t.TempDir())
	st, err := openStores(cfg, discard)
	require.NoError(t, err)
	defer st.closer.Close()
	sink, err := st.snaps.Create(1, 50, 1, raft.Configuration{}, 1, nil)
	require.NoError(t, err)
	_, err = sink.Write(make([]byte, 1<<20))
	require.NoError(t, err)
	require.NoError(t, sink.Close())
	path := raftDir(filepath.Join(cfg.DataDir, "raft")).snapshotData(sink.ID())
	flipByte(t, path, 100)
	meta, r, err := st.snaps.Open(sink.ID())
	require.NoError(t, err)
	require.EqualValues(t, 1<<20, meta.Size)
	require.Error(t, discard(r))
	require.NoError(t, r.Close())
	require.NoError(t, os.Truncate(path, 1000))
	_, _, err = st.snaps.Open(sink.ID())
	require.ErrorContains(t, err, "size differs")
}

func TestRestartWithDamagedEncryptedSnapshots(t *testing.T) {
	t.Parallel()
	cfg := encrypted(t, t.TempDir())
	dir := raftDir(filepath.Join(cfg.DataDir, "raft"))
	n := alone(t, cfg)
	for i := range 2 {
		_, err := flavor(t.Context(), n, fmt.Sprint(i))
		require.NoError(t, err)
		require.NoError(t, n.Snapshot())
	}
	want := bytesOf(t, cfg.Store)
	shut(t, n)
	files, err := filepath.Glob(dir.snapshotData("*"))
	require.NoError(t, err)
	require.Len(t, files, 2)
	left := filepath.Join(dir.snapshots(), "9-9-9"+unfinished)
	require.NoError(t, os.Mkdir(left, 0o700))

	flipByte(t, files[1], 20)
	cfg = encrypted(t, cfg.DataDir)
	n, err = New(cfg)
	require.NoError(t, err)
	leads(t, n)
	require.NoError(t, n.Barrier(10*time.Second))
	require.Equal(t, want, bytesOf(t, cfg.Store), "the older snapshot and the log have everything")
	require.NoDirExists(t, left)
	shut(t, n)

	flipByte(t, files[0], 20)
	_, err = New(encrypted(t, cfg.DataDir))
	require.ErrorContains(t, err, "state.bin is damaged")
}

// A large state is dumped. A restart and a follower get the same state from the dump.
func TestSnapshotsOfALargeState(t *testing.T) {
	t.Parallel()
	cfg := encrypted(t, t.TempDir())
	cfg.TrailingLogs = 1
	cfg.Store.KeepDecoded(10)
	tx := cfg.Store.Begin(0)
	for i := range 1000 {
		instances.PutEvaluation(tx, &instances.Evaluation{ID: structs.EvaluationID(fmt.Sprint(i))})
	}
	tx.Commit()
	n := alone(t, cfg)
	for i := range 5 {
		_, err := flavor(t.Context(), n, fmt.Sprint(i))
		require.NoError(t, err)
	}
	require.NoError(t, n.Snapshot())
	want := bytesOf(t, cfg.Store)
	require.NotEqual(t, int64(len(want)), n.StateBytes())

	other := config("b", listen(t))
	follower, err := New(other)
	require.NoError(t, err)
	require.NoError(t, n.AddServer("b", other.Layer.Addr().String()))
	require.Eventually(t, func() bool { return follower.StateBytes() > 0 }, testwait.Timeout, time.Millisecond)
	require.Equal(t, want, bytesOf(t, other.Store))
	shut(t, follower)
	shut(t, n)

	cfg = encrypted(t, cfg.DataDir)
	n, err = New(cfg)
	require.NoError(t, err)
	require.Equal(t, want, bytesOf(t, cfg.Store))
	shut(t, n)
}

func TestUnreadableStateIsNoDamage(t *testing.T) {
	t.Parallel()
	cfg, _, _ := writeHistory(t, 40)
	_, err := openStores(cfg, func(r io.ReadCloser) error { return state.NewStore().Restore(r) })
	require.ErrorContains(t, err, "not a Kilonova snapshot")
	require.NotContains(t, err.Error(), "damaged")
}

// flavorEntry returns a log entry that creates count flavors.
func flavorEntry(t *testing.T, index uint64, count int) *raft.Log {
	var items []fsm.Item
	for i := range count {
		id := fmt.Sprint(index, "-", i)
		body, err := structs.Encode(&instances.FlavorCreateRequest{
			Flavor: instances.Flavor{ID: structs.FlavorID(id), Name: id}})
		require.NoError(t, err)
		items = append(items, fsm.Item{Type: instances.FlavorCreate.Type, Body: body})
	}
	return &raft.Log{Index: index, Data: fsm.EncodeEntry(items)}
}

func TestReplayCommitsInSteps(t *testing.T) {
	t.Parallel()
	store := state.NewStore()
	var commits []uint64
	store.OnCommit(func(index uint64, _ []state.Change) { commits = append(commits, index) })
	var logs []*raft.Log
	for i := range uint64(5) {
		logs = append(logs, flavorEntry(t, i+1, commandsPerTxn/2))
	}
	(&machine{store: store}).ApplyBatch(logs)
	require.Equal(t, []uint64{2, 4, 5}, commits)
}
