package consensus

import (
	"context"
	"fmt"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestSnapshotIsDue(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	for name, c := range map[string]struct {
		growth growth
		passed time.Duration
		due    bool
	}{
		"few entries":             {growth{8000, 4 * mib, mib}, time.Hour, false},
		"many entries":            {growth{8192, 4 * mib, mib}, 2 * time.Minute, true},
		"many entries, too soon":  {growth{8192, 4 * mib, mib}, time.Minute, false},
		"long replay":             {growth{300, 64 * mib, mib}, time.Second, true},
		"large state, little log": {growth{25000, 74 * mib, 2400 * mib}, 9 * time.Minute, false},
		"large state, after long": {growth{25000, 12 * mib, 2400 * mib}, 10 * time.Minute, true},
		"large state, idle":       {growth{25000, 11 * mib, 2400 * mib}, time.Hour, false},
		"large state, much log":   {growth{25000, 75 * mib, 2400 * mib}, time.Second, true},
	} {
		require.Equal(t, c.due, c.growth.due(c.passed, 1), name)
	}
	require.EqualValues(t, defaultTrailing, growth{8192, 4 * mib, mib}.trailing())
	require.EqualValues(t, 45000, growth{30000, 400 * mib, 2400 * mib}.trailing())
}

func TestSnapshotsFollowTheSizeOfTheLog(t *testing.T) {
	t.Parallel()
	cfg := encrypted(t, t.TempDir())
	cfg.SnapshotInterval = 5 * time.Millisecond
	n := alone(t, cfg)
	_, err := flavor(t.Context(), n, "a")
	require.NoError(t, err)
	require.EqualValues(t, 1, n.growth.get().entries)
	n.growth.applied(&raft.Log{Data: make([]byte, replayBytes)})
	require.Eventually(t, func() bool { return n.StateBytes() > 0 }, testwait.Timeout, time.Millisecond)
	want := growth{snapshotBytes: int64(len(bytesOf(t, cfg.Store)))}
	require.Equal(t, want, n.growth.get())
	shut(t, n)

	n, err = New(encrypted(t, cfg.DataDir))
	require.NoError(t, err)
	defer shut(t, n)
	require.Equal(t, want, n.growth.get())
}

func TestEntriesAreKeptForAFollowerWithASnapshot(t *testing.T) {
	t.Parallel()
	cfg := config("a", listen(t))
	cfg.TrailingLogs = 1
	n := alone(t, cfg)
	defer shut(t, n)
	write := func(name string) {
		for i := range 20 {
			_, err := flavor(t.Context(), n, fmt.Sprint(name, i))
			require.NoError(t, err)
		}
	}
	write("before")
	require.NoError(t, n.Snapshot())
	at := n.raft.LastIndex()
	other := config("b", listen(t))
	follower, err := New(other)
	require.NoError(t, err)
	defer shut(t, follower)
	require.NoError(t, n.AddServer("b", other.Layer.Addr().String()))
	require.Eventually(t, func() bool { return follower.StateBytes() > 0 }, testwait.Timeout, time.Millisecond)
	write("after")
	n.adaptTrailing()
	require.Equal(t, n.raft.LastIndex()-at+defaultTrailing, n.raft.ReloadableConfig().TrailingLogs)

	n.transport.transfers.set("b", transfer{at, time.Now().Add(-catchUpTime)})
	n.adaptTrailing()
	require.EqualValues(t, defaultTrailing, n.raft.ReloadableConfig().TrailingLogs)
}

func TestEncoderIsPaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &pacedWriter{ctx: ctx, w: io.Discard, processors: 2}
		encode := func(bytes int) time.Duration {
			began := time.Now()
			time.Sleep(time.Second)
			_, err := w.Write(make([]byte, bytes))
			require.NoError(t, err)
			return time.Since(began)
		}
		require.Equal(t, time.Second, encode(unpacedBytes+1))
		require.Equal(t, 2500*time.Millisecond, encode(1))
		w.processors = 8
		require.Equal(t, time.Second, encode(1))
		cancel()
		_, err := w.Write(nil)
		require.ErrorIs(t, err, context.Canceled)
	})
}

type countedSyncs struct {
	*os.File
	count int
}

func (c *countedSyncs) Sync() error { c.count++; return nil }

func TestSnapshotIsSyncedInSteps(t *testing.T) {
	t.Parallel()
	st, err := openStores(encrypted(t, t.TempDir()), discard)
	require.NoError(t, err)
	defer st.closer.Close()
	sink, err := st.snaps.Create(1, 1, 1, raft.Configuration{}, 1, nil)
	require.NoError(t, err)
	syncs := &countedSyncs{File: sink.(*syncedSink).file.(*os.File)}
	sink.(*syncedSink).file = syncs
	for range 5 {
		_, err = sink.Write(make([]byte, syncBytes/2))
		require.NoError(t, err)
	}
	require.Equal(t, 2, syncs.count)
	require.NoError(t, sink.Cancel())
}

type recordedDeletes struct {
	raft.LogStore
	ranges [][2]uint64
}

func (r *recordedDeletes) DeleteRange(from, to uint64) error {
	r.ranges = append(r.ranges, [2]uint64{from, to})
	return r.LogStore.DeleteRange(from, to)
}

func TestCompactionInSteps(t *testing.T) {
	t.Parallel()
	disk := &recordedDeletes{LogStore: raft.NewInmemStore()}
	for i := range uint64(5000) {
		require.NoError(t, disk.StoreLog(&raft.Log{Index: i + 1}))
	}
	require.NoError(t, steppedLogs{disk}.DeleteRange(1, 2100))
	require.NoError(t, steppedLogs{disk}.DeleteRange(2500, 5000))
	require.Equal(t, [][2]uint64{{1, 1024}, {1025, 2048}, {2049, 2100}, {2500, 5000}}, disk.ranges)
}
