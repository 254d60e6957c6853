package sharedfs

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// ramfs stands for a file system of the network: it is not among the local ones.
func TestSharedMountNeedsAllOptions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.ErrorIs(t, Check(filepath.Join(dir, "none")), os.ErrNotExist)
	if err := unix.Mount("none", dir, "ramfs", unix.MS_NODEV|unix.MS_NOSUID, ""); err != nil {
		testtool.Missing(t, "cannot mount: "+err.Error())
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	below := filepath.Join(dir, "it's below")
	require.NoError(t, os.Mkdir(below, 0o700))
	require.ErrorContains(t, Check(below), "mount its file system with nodev,nosuid,nosymfollow")

	out, err := exec.Command("sh", "-c", Cure(Check(below))).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NoError(t, Check(dir))
	require.NoError(t, os.Symlink(os.DevNull, filepath.Join(dir, "link")))
	_, err = os.ReadFile(filepath.Join(dir, "link"))
	require.ErrorIs(t, err, unix.ELOOP)
}

func TestOnlyWritableExportsCount(t *testing.T) {
	t.Parallel()
	const exports = "/srv/iso\t*(ro,sync)\n/srv/all\\040guests\t192.0.2.0/24(rw,sync)\n/srv/v\t*(rw,sync)\n"
	for dir, want := range map[string]string{
		"/srv/iso/a": "", "/srv/volumes": "", "/srv": "", "/srv/v": "/srv/v", "/srv/all guests/a": "/srv/all guests",
	} {
		require.Equal(t, want, writableExport(exports, dir), dir)
	}
}
