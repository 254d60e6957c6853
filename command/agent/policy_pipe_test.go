//go:build unix

package agent

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// A policy file that blocks keeps neither a reload nor the end of the agent waiting.
func TestPolicyFileThatBlocks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, pipe, other := filepath.Join(dir, "policy.yaml"), filepath.Join(dir, "pipe"), filepath.Join(dir, "other.yaml")
	require.NoError(t, os.WriteFile(path, []byte("{}"), 0o600))
	require.NoError(t, os.WriteFile(other, []byte(aggregates+": '@'\n"), 0o600))
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	k, err := newPolicyKeeper(path, false, hclog.NewNullLogger())
	require.NoError(t, err)
	require.ErrorContains(t, k.load(pipe, false), "is a named pipe")

	require.NoError(t, os.Remove(path))
	require.NoError(t, os.Symlink(pipe, path)) // stands for a file system that hangs
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { k.run(ctx, time.Millisecond); close(done) }()
	var writer *os.File
	require.Eventually(t, func() bool { // succeeds once poll has opened the pipe
		writer, err = os.OpenFile(pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err == nil
	}, timeout, time.Millisecond)
	defer writer.Close()
	require.NoError(t, k.load(other, false))
	require.True(t, opened(k.live))
	cancel()
	<-done
}
