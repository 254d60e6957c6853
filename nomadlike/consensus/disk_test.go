package consensus

import (
	"bytes"
	"io"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestInstalledSnapshotEndsDiskError(t *testing.T) {
	t.Parallel()
	logger, store := hclog.NewNullLogger(), state.NewStore()
	n := &Node{disk: newDisk(logger)}
	_ = n.disk.wrote(syscall.ENOSPC)
	var saved bytes.Buffer
	require.NoError(t, store.Snapshot().Persist(&saved))
	require.NoError(t, watchedMachine{&machine{store: store, logger: logger}, n.disk}.Restore(io.NopCloser(&saved)))
	require.NoError(t, n.DiskError())
}

func TestCompactedEntriesAreSkipped(t *testing.T) {
	t.Parallel()
	entries := []*raft.Log{{Index: 5}, {Index: 6}}
	sent := raft.AppendEntriesRequest{PrevLogEntry: 4, PrevLogTerm: 1, Entries: entries, LeaderCommitIndex: 20}
	for snapshotIndex, want := range map[uint64]raft.AppendEntriesRequest{
		4: sent,
		5: {Entries: entries[1:], LeaderCommitIndex: 6},
		9: {Entries: entries[2:], LeaderCommitIndex: 6},
	} {
		req := sent
		skipCompacted(&req, snapshotIndex)
		require.Equal(t, want, req)
	}
}
