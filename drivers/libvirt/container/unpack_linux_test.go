package container

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	diskSize = 1 << 20
	rootID   = domain.FirstID + 5*domain.IDs
)

// unpack unpacks /sbin and these files, which have zeros, into the folder root below dir.
func unpack(t *testing.T, dir string, files ...tar.Header) error {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, h := range append(files, tar.Header{Name: "sbin/", Typeflag: tar.TypeDir}) {
		require.NoError(t, w.WriteHeader(&h))
		_, err := w.Write(make([]byte, h.Size))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "root"), 0o755))
	return Unpack(t.Context(), &archive, filepath.Join(dir, "root"), diskSize, rootID)
}

func link(kind byte, name, to string) tar.Header {
	return tar.Header{Typeflag: kind, Name: name, Linkname: to}
}

func TestNoFileBelongsToTheHost(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, unpack(t, dir, link(tar.TypeSymlink, "alias", "program"),
		tar.Header{Name: "alias", Mode: 0o6755}, tar.Header{Name: "../../up/file"},
		tar.Header{Name: "device", Typeflag: tar.TypeChar}, tar.Header{Name: "pipe", Typeflag: tar.TypeFifo}))
	var names []string
	require.NoError(t, filepath.Walk(filepath.Join(dir, "root"), func(path string, info os.FileInfo, err error) error {
		require.NoError(t, err)
		owner := info.Sys().(*syscall.Stat_t)
		require.Equal(t, []uint32{rootID, rootID}, []uint32{owner.Uid, owner.Gid}, path)
		names = append(names, info.Name())
		return nil
	}))
	require.Equal(t, []string{"root", "alias", "program", "sbin", "up", "file"}, names)
}

func TestBadArchives(t *testing.T) {
	t.Parallel()
	half := tar.Header{Name: "same", Size: diskSize / 2}
	skipped := tar.Header{Name: "skipped", Typeflag: 'Z', Size: diskSize / 2}
	notes := tar.Header{Name: "f", PAXRecords: map[string]string{"comment": strings.Repeat("a", diskSize/2)}}
	for _, c := range []struct {
		why   string
		files []tar.Header
	}{
		{"escapes", []tar.Header{link(tar.TypeSymlink, "out", "../outside"), {Name: "out"}}},
		{"escapes", []tar.Header{link(tar.TypeSymlink, "up", ".."), link(tar.TypeLink, "out", "up/outside")}},
		{"no such file", []tar.Header{link(tar.TypeLink, "out", "../outside")}},
		{"cannot be unpacked", []tar.Header{{Name: "d/f"}, link(tar.TypeLink, "twin", "d")}},
		{"too long", []tar.Header{{Name: strings.Repeat("d/", 2100) + "f"}}},
		{"does not fit", []tar.Header{half, half, half}},
		{"does not fit", []tar.Header{skipped, skipped, skipped}},
		{"does not fit", []tar.Header{notes, notes, notes}},
	} {
		dir := t.TempDir()
		outside := filepath.Join(dir, "outside")
		require.NoError(t, os.WriteFile(outside, []byte("kept"), 0o600))
		err := unpack(t, dir, c.files...)
		require.ErrorIs(t, err, driver.ErrInvalid, c.why)
		require.ErrorContains(t, err, c.why)
		text, err := os.ReadFile(outside)
		require.NoError(t, err)
		require.Equal(t, "kept", string(text))
	}
}
