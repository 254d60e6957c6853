package consensus

import (
	"bytes"
	"io"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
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
