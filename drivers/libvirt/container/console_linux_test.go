package container

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

func TestConsoleLogIsCutAsItGrows(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	terminal, log := filepath.Join(dir, "tty"), filepath.Join(dir, domain.ConsoleLog)
	require.NoError(t, syscall.Mkfifo(terminal, 0o600))
	sizes := make(chan int64, 100)
	a := &Attachment{}
	require.NoError(t, a.serveConsole(terminal, dir, func() {
		if info, err := os.Stat(log); err == nil && os.Truncate(log, 0) == nil {
			sizes <- info.Size()
		}
	}))
	defer a.wait.Wait()
	defer a.release()
	require.NoError(t, os.WriteFile(terminal, make([]byte, 32*cutEvery), 0o600))
	for range 10 {
		require.Less(t, testwait.Receive(t, sizes), int64(3*cutEvery))
	}
}
