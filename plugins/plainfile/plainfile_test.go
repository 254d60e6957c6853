//go:build unix

package plainfile

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyRegularFilesAreOpened(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	require.NoError(t, os.WriteFile(path("file"), []byte("text"), 0o600))
	require.NoError(t, os.Symlink("file", path("link")))
	require.NoError(t, os.Symlink("missing", path("dangling")))
	require.NoError(t, syscall.Mkfifo(path("pipe"), 0o600))
	for _, other := range []string{path("link"), path("dangling"), path("pipe"), os.DevNull} {
		require.Error(t, Touch(other), other)
		_, err := Read(other)
		require.Error(t, err, other)
	}
	_, err := Read(path("missing"))
	require.ErrorIs(t, err, os.ErrNotExist)

	require.NoError(t, Touch(path("file")))
	text, err := Read(path("file"))
	require.NoError(t, err)
	require.Equal(t, "text", string(text))
}
