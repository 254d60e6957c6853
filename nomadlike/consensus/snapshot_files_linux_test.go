package consensus

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// A snapshot that fills the disk gives all of its space back at once, so that the log can go on.
func TestFailedSnapshotFreesItsSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		testtool.Missing(t, "cannot mount a small file system: "+err.Error())
	}
	defer func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	free := func() uint64 {
		var fs syscall.Statfs_t
		require.NoError(t, syscall.Statfs(dir, &fs))
		return fs.Bfree
	}
	st, err := openStores(encrypted(t, dir), discard)
	require.NoError(t, err)
	defer st.closer.Close()
	create := func() (raft.SnapshotSink, error) { return st.snaps.Create(1, 1, 1, raft.Configuration{}, 1, nil) }
	before, files := free(), raftDir(filepath.Join(dir, "raft"))
	for _, end := range []func(raft.SnapshotSink) error{raft.SnapshotSink.Cancel, raft.SnapshotSink.Close} {
		sink, err := create()
		require.NoError(t, err)
		for err == nil {
			_, err = sink.Write(make([]byte, 1000))
		}
		require.Error(t, end(sink))
		require.Equal(t, before, free())
		require.Empty(t, files.unfinishedSnapshots())
	}

	require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "other"), make([]byte, 4<<20), 0o600), syscall.ENOSPC)
	_, err = create()
	require.Error(t, err)
	require.Empty(t, files.unfinishedSnapshots())
}
