package target

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Opening a named pipe blocks, as a call of a dead NFS mount does.
func TestHangingDirectory(t *testing.T) {
	t.Parallel()
	dir, w := t.TempDir(), Writer{Cluster: "c1"}
	target := claimed(t, Options{Dir: dir})
	key, pipe := filepath.Join(dir, keyName), filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	require.NoError(t, os.Remove(key))
	require.NoError(t, os.Symlink(pipe, key))
	store := target.store.(*timedDirectory)

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, target.Claim(ctx, w), context.DeadlineExceeded)
	store.timeout = 100 * time.Millisecond
	requireKind(t, structs.KindUnavailable, target.Claim(t.Context(), w), "its file system has not answered")

	store.timeout = callTimeout
	require.NoError(t, os.Remove(key))
	require.NoError(t, target.Claim(t.Context(), w), "calls that still hang do not block a target that works again")

	release, err := os.OpenFile(pipe, os.O_RDWR, 0)
	require.NoError(t, err)
	defer release.Close()
	require.Eventually(t, func() bool { return store.abandoned.Load() == 0 }, time.Minute, time.Millisecond)
}

func TestHangingRemovalBlocksTheTarget(t *testing.T) {
	t.Parallel()
	target := claimed(t, Options{Dir: t.TempDir()})
	store, release := target.store.(*timedDirectory), make(chan struct{})
	require.Error(t, store.removal(t.Context(), time.Millisecond, func() error {
		<-release
		return nil
	}))
	_, err := target.Folder("i1").Has(t.Context(), Sum{})
	requireKind(t, structs.KindUnavailable, err, "have not returned")
	close(release)
	require.Eventually(t, func() bool { return store.removing.Load() == 0 }, time.Minute, time.Millisecond)
	require.False(t, has(t, target.Folder("i1"), Sum{}))
}
