package atomicfile

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFailureKeepsTheOldFileAndLeavesNoOther(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, folder := filepath.Join(dir, "file"), filepath.Join(dir, "folder")
	require.NoError(t, Write(path, []byte("the first"), 0o600))
	require.NoError(t, Write(path, []byte("second"), 0o600))
	require.ErrorIs(t, Replace(path+".missing", path), fs.ErrNotExist)
	require.NoError(t, os.Mkdir(folder, 0o700))
	require.Error(t, Write(folder, nil, 0o600))

	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "second", string(text))
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 2)
}
