package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDevRunDir(t *testing.T) {
	t.Parallel()
	own, usual := filepath.Join(t.TempDir(), "run"), filepath.Join(t.TempDir(), "host")
	require.Equal(t, usual, devRunDir(own, usual))
	require.NoError(t, os.Mkdir(own, 0o711))
	require.Equal(t, usual, devRunDir(own, usual), "no volume is connected")
	require.Equal(t, own, devRunDir(own, filepath.Join(os.DevNull, "host")), "the usual one cannot be made")
	require.NoError(t, os.WriteFile(filepath.Join(own, "a.nbd"), nil, 0o600))
	require.Equal(t, own, devRunDir(own, usual), "a guest uses the socket")
}
