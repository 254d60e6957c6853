package libvirt

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
)

// Files stand for the volumes, and the commands are checked. TestLVMAndSRIOV in e2e/host runs LVM itself.
func TestLogicalVolumes(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("qemu-img"); err != nil && os.Getenv("KILONOVA_TEST_LIBVIRT") != "1" {
		t.Skip("qemu-img is missing")
	}
	dir := t.TempDir()
	group := filepath.Join(dir, "vg")
	require.NoError(t, os.Mkdir(group, 0o700))
	var commands []string
	lvm := func(_ context.Context, program string, args ...string) ([]byte, error) {
		line := program + " " + strings.Join(args, " ")
		commands = append(commands, strings.NewReplacer(dir, "/dev", testID, "ID").Replace(line))
		switch program {
		case "lvcreate":
			return nil, sparse(filepath.Join(group, args[4]), 2*mib)
		case "lvrename":
			return nil, os.Rename(filepath.Join(group, args[1]), filepath.Join(group, args[2]))
		case "lvremove":
			return nil, os.Remove(args[1])
		}
		return []byte("  4096 1024\n"), nil
	}
	s := &storage{dir: dir, kind: "lvm", qemuImg: "qemu-img",
		volumes: &disktool.VolumeGroup{Name: "vg", Devices: dir, Run: lvm}}
	image := &domain.Disk{Path: filepath.Join(dir, "image"), Format: "raw"}
	require.NoError(t, os.WriteFile(image.Path, bytes.Repeat([]byte("data"), 1024), 0o600))

	for range 2 {
		require.NoError(t, s.create(t.Context(), testID, domain.Root, 2*mib, image, nil))
	}
	root := s.find(testID, domain.Root)
	require.True(t, root.Block)
	content, err := os.ReadFile(root.Path)
	require.NoError(t, err)
	require.Equal(t, "data", string(content[:4]))
	require.NoError(t, s.grow(t.Context(), root, mib))
	require.NoError(t, s.grow(t.Context(), root, gib))
	total, free, err := s.space(t.Context())
	require.NoError(t, err)
	require.Equal(t, []int64{4096, 1024}, []int64{total, free})
	require.NoError(t, s.removeAll(t.Context(), testID))
	require.Equal(t, []string{
		"lvcreate --yes --size 2097152b --name ID_root.new vg",
		"lvrename vg ID_root.new ID_root",
		"lvextend --size 1073741824b /dev/vg/ID_root",
		"vgs --noheadings --nosuffix --units b --options vg_size,vg_free vg",
		"blkdiscard --force --zeroout /dev/vg/ID_root",
		"lvremove --force /dev/vg/ID_root",
	}, commands)
}
