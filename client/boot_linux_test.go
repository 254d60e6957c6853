package client

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHostAsksSystemdWhetherItShutsDown(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	require.False(t, machineStopping(t.Context()), "without systemd")
	for state, want := range map[string]bool{"degraded": false, "stopping": true} {
		script := "#!/bin/sh\necho " + state + "\nexit 1\n"
		require.NoError(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700))
		require.Equal(t, want, machineStopping(t.Context()), state)
	}
}
