package secretfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/windows"
)

// `make e2e-wine` runs these tests. Wine keeps only whether everyone has access, and a changed list
// always inherits there.

func openToAll(t *testing.T, path string) {
	sd, err := windows.SecurityDescriptorFromString("D:(A;OICI;FA;;;WD)")
	require.NoError(t, err)
	acl, _, err := sd.DACL()
	require.NoError(t, err)
	require.NoError(t, windows.SetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION,
		nil, nil, acl, nil))
	require.True(t, isOpen(t, path))
}

func isOpen(t *testing.T, path string) bool {
	closed, err := CheckDir(path)
	require.NoError(t, err)
	return !closed
}

func TestPrivateOnWindows(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "closed", "open")
	require.NoError(t, MakeDir(dir))
	openToAll(t, dir)
	for _, path := range []string{filepath.Join(dir, "key"), filepath.Join(dir, "a", "b", "key")} {
		require.NoError(t, Install(path, []byte("old")))
		require.NoError(t, Install(path, []byte("new")))
		require.False(t, isOpen(t, path))
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, "new", string(text))
	}
	require.False(t, isOpen(t, filepath.Join(dir, "a")))

	f, err := os.Create(filepath.Join(dir, "a", "output"))
	require.NoError(t, err)
	defer f.Close()
	openToAll(t, f.Name())
	require.NoError(t, Restrict(f))
	require.False(t, isOpen(t, f.Name()))

	require.True(t, isOpen(t, dir))
	require.NoError(t, MakeDir(dir))
	require.False(t, isOpen(t, dir))
}
