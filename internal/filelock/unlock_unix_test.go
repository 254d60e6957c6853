//go:build unix

package filelock

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCopyOfTheDescriptorDoesNotKeepTheLock(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "lock")
	lock, err := Take(path)
	require.NoError(t, err)
	copied, err := syscall.Dup(int(lock.file.Fd())) // as a child has it between fork and exec
	require.NoError(t, err)
	defer func() { _ = syscall.Close(copied) }()
	require.NoError(t, lock.Close())

	lock, err = Take(path)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
}
