package disktool

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// TestCopiesOfAnImage copies an image that only its owner can read, by itself and below an overlay.
func TestCopiesOfAnImage(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img", "qemu-io")
	q, ctx, dir := QemuImg("qemu-img"), t.Context(), t.TempDir()
	disk := func(name, format string) *domain.Disk {
		return &domain.Disk{Path: filepath.Join(dir, name), Format: format}
	}
	write := func(d *domain.Disk, command string) {
		_, err := Run(ctx, "qemu-io", "-c", command, ChainOf(d))
		require.NoError(t, err)
	}
	image, overlay, raw := disk("image", "qcow2"), disk("overlay", "qcow2"), disk("raw", "raw")
	want := append(bytes.Repeat([]byte{1}, 1<<20), make([]byte, 1<<20)...)
	check := func() {
		got, err := os.ReadFile(raw.Path)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))
	}
	require.NoError(t, q.Create(ctx, image, 1<<20, nil))
	write(image, "write -P 1 0 1M")
	require.NoError(t, os.Chmod(image.Path, 0o600))
	require.NoError(t, os.WriteFile(raw.Path, make([]byte, 2<<20), 0o600))
	require.NoError(t, q.CopyInto(ctx, image, raw))
	check()

	overlay.Base = image
	require.NoError(t, q.Create(ctx, overlay, 1<<20, image))
	write(overlay, "write -P 2 0 1")
	want[0] = 2
	require.NoError(t, q.Resize(ctx, overlay, 2<<20))
	require.NoError(t, q.Check(ctx, overlay))
	require.NoError(t, q.CopyTo(ctx, overlay, raw.Path, "raw"))
	check()
	base, err := BackingFile(overlay.Path)
	require.NoError(t, err)
	require.Equal(t, image.Path, base)
}
