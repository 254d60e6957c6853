package socketdir

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func longDir(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), strings.Repeat("x", 120))
	require.NoError(t, os.Mkdir(dir, 0o700))
	return dir
}

func TestLinkHasTheSameNameAfterAReboot(t *testing.T) {
	t.Parallel()
	dir, name := longDir(t), "/"+strings.Repeat("s", 59)
	short, err := Link(dir, len(name))
	require.NoError(t, err)
	defer os.Remove(short)
	listener, err := net.Listen("unix", short+name)
	require.NoError(t, err)
	defer listener.Close()
	require.FileExists(t, dir+name)

	require.NoError(t, os.Remove(short))
	for range 2 {
		_, err = Link(dir, len(name))
		require.NoError(t, err)
		require.FileExists(t, short+name)
	}
}

func TestLinksOfDeletedDirectoriesAreRemoved(t *testing.T) {
	t.Parallel()
	links, deleted := filepath.Join(t.TempDir(), "links"), longDir(t)
	require.NoError(t, makeLink(deleted, links+"/a"))
	require.NoError(t, makeLink(t.TempDir(), links+"/b"))
	require.NoError(t, os.Remove(deleted))
	require.NoError(t, makeLink(t.TempDir(), links+"/c"))
	require.NoFileExists(t, links+"/a")
	require.FileExists(t, links+"/b")
}

func TestForeignLinksAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, makeLink(dir, dir+"/links/a"))
	require.ErrorIs(t, makeLink(t.TempDir(), dir+"/links/a"), os.ErrExist)
	require.ErrorContains(t, makeLink(dir, dir+"/links/a/b"), "other users can change")
	require.NoError(t, os.Chmod(dir+"/links", 0o777))
	require.ErrorContains(t, makeLink(dir, dir+"/links/a"), "other users can change")
}

func TestTempWithLongTMPDIR(t *testing.T) {
	t.Setenv("TMPDIR", longDir(t))
	dir, err := Temp(len("/s"))
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	listener, err := net.Listen("unix", dir+"/s")
	require.NoError(t, err)
	require.NoError(t, listener.Close())
}
