package command

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime/pprof"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func snapshotOfNothing(t *testing.T) []byte {
	file, err := backup.Create(state.NewStore().Snapshot(), nil, "a long passphrase", "test", time.Now())
	require.NoError(t, err)
	return file
}

func TestCommandsReplaceOnlyTheirOwnKindOfFile(t *testing.T) {
	t.Parallel()
	archive, err := debugArchive("kilonova-debug-1", time.Now(), []api.DebugFile{{Name: "a"}})
	require.NoError(t, err)
	var heap, cpu, stacks bytes.Buffer
	require.NoError(t, pprof.Lookup("heap").WriteTo(&heap, 0))
	require.NoError(t, pprof.Lookup("goroutine").WriteTo(&stacks, 2))
	require.NoError(t, pprof.StartCPUProfile(&cpu))
	pprof.StopCPUProfile()
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, snapshotFile.checkReplace(path))
	require.ErrorContains(t, snapshotFile.checkReplace(t.TempDir()), "not a regular file")
	for _, file := range []struct {
		kind string
		data []byte
	}{{"", []byte("notes")}, {snapshotFile.name, snapshotOfNothing(t)}, {debugFile.name, archive},
		{profileFile.name, heap.Bytes()}, {profileFile.name, cpu.Bytes()}, {stacksFile.name, stacks.Bytes()}} {
		require.NoError(t, os.WriteFile(path, file.data, 0o600))
		for _, kind := range []fileKind{snapshotFile, debugFile, profileFile, stacksFile} {
			require.Equal(t, kind.name == file.kind, kind.checkReplace(path) == nil, "%s over %s", kind.name, file.kind)
		}
	}
}

func TestDamagedSnapshotDoesNotReplaceThePreviousOne(t *testing.T) {
	t.Parallel()
	path, whole := filepath.Join(t.TempDir(), "snap"), snapshotOfNothing(t)
	require.NoError(t, keepPrevious(path))
	for _, data := range [][]byte{whole, whole[:len(whole)-1]} {
		require.NoError(t, os.WriteFile(path, data, 0o600))
		require.NoError(t, keepPrevious(path))
		previous, err := os.ReadFile(path + previousSuffix)
		require.NoError(t, err)
		require.Equal(t, whole, previous)
	}
}
