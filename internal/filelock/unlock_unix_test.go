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

func TestChildKeepsTheLock(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "lock")
	wantHeld := func(want bool) {
		t.Helper()
		held, err := Held(path)
		require.NoError(t, err)
		require.Equal(t, want, held)
	}
	wantHeld(false)
	require.NoFileExists(t, path)

	file, err := TakeForChild(path)
	require.NoError(t, err)
	_, err = file.WriteString("text")
	require.ErrorIs(t, err, syscall.EBADF)
	inherited, err := syscall.Dup(int(file.Fd()))
	require.NoError(t, err)
	require.NoError(t, file.Close())
	wantHeld(true)
	_, err = TakeForChild(path)
	require.ErrorIs(t, err, ErrHeld)

	require.NoError(t, syscall.Close(inherited))
	wantHeld(false)
}

func TestWaitGetsTheLockAfterItsHolder(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "lock")
	first, err := Take(path)
	require.NoError(t, err)
	go func() { _ = first.Close() }()
	second, err := Wait(path)
	require.NoError(t, err)
	_, err = Take(path)
	require.ErrorIs(t, err, ErrHeld)
	require.NoError(t, second.Close())
}
