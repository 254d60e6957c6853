package agent

import (
	"os"
	"path/filepath"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"
)

func TestSimulatedHostsShareOneIDFile(t *testing.T) {
	t.Parallel()
	dir, old := t.TempDir(), uuid.NewV4().String()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "a-2"), []byte(old), 0o600))
	hosts, err := simulatedHosts(dir, "a", 50)
	require.NoError(t, err)
	require.EqualValues(t, old, hosts[1].id)
	require.NotEqual(t, hosts[0].id, hosts[2].id)
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 2)

	again, err := simulatedHosts(dir, "a", 50)
	require.NoError(t, err)
	require.Equal(t, hosts, again)
	other, err := simulatedHosts(t.TempDir(), "a", 1)
	require.NoError(t, err)
	require.NotEqual(t, hosts[0].id, other[0].id)
}
