package disktool

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/confine"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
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

// The header changes after checkDataFile has read it, as another host or a QEMU can do.
func TestProgramsOpenNoFileThatAHeaderNames(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img", "qemu-nbd")
	if !confine.CanLimit(t.Context(), "qemu-img") {
		testtool.Missing(t, "the kernel lacks Landlock")
	}
	const q = QemuImg("qemu-img")
	ctx, dir := t.Context(), t.TempDir()
	disk := &domain.Disk{Path: filepath.Join(dir, "disk"), Format: "qcow2"}
	source := &domain.Disk{Path: filepath.Join(dir, "source"), Format: "raw"}
	forged, private := filepath.Join(dir, "forged"), filepath.Join(dir, "private")
	_, err := Run(ctx, "qemu-img", "create", "-f", "qcow2", "-o", "data_file_raw=on,data_file="+private, forged, "1M")
	require.NoError(t, err)
	header, err := os.ReadFile(forged)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(source.Path, bytes.Repeat([]byte{1}, 1<<20), 0o600))
	forge := func() { require.NoError(t, os.WriteFile(disk.Path, header, 0o600)) }
	denied := private + "': Permission denied"

	require.NoError(t, q.Create(ctx, disk, 1<<20, nil))
	p := newProgram(string(q), "map")
	require.ErrorContains(t, p.open(ctx, q, Source{Disk: disk}, func(n confine.Node) error {
		forge()
		p.Args = append(p.Args, confine.Name(n))
		return p.run(ctx)
	}), denied)
	require.ErrorContains(t, q.CopyInto(ctx, source, disk), denied)
	require.ErrorContains(t, confine.ShareNode(ctx, nil, nil, nodeOf(disk), func(socket string) error {
		_, err := Run(ctx, "qemu-img", "info", "nbd+unix://?socket="+socket)
		return err
	}), denied)
}

// The header of a flat VMDK disk names a second file, and checkDataFile does not read it.
func TestDaemonOpensNoFileThatAHeaderNames(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img", "qemu-storage-daemon")
	if !confine.CanLimit(t.Context(), "qemu-storage-daemon") {
		testtool.Missing(t, "the kernel lacks Landlock")
	}
	dir := t.TempDir()
	disk := &domain.Disk{Path: filepath.Join(dir, "disk.vmdk"), Format: "vmdk"}
	_, err := Run(t.Context(), "qemu-img", "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", disk.Path, "1M")
	require.NoError(t, err)

	exports := Exports{Socket: filepath.Join(dir, "s"), Sources: []Source{{Name: "root", Disk: disk}}}
	use := func(context.Context, []driver.OpenedDisk) error { return nil }
	err = QemuImg("qemu-img").Serve(t.Context(), exports, use)
	require.ErrorContains(t, err, "disk-flat.vmdk': Permission denied")
}

// qemu-img removes the file when it gives up the derivation of a key.
func TestCreateIsRepeatedWithoutItsFile(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	dir := t.TempDir()
	script, disk := filepath.Join(dir, "qemu-img"), &domain.Disk{Path: filepath.Join(dir, "disk"), Format: "qcow2"}
	require.NoError(t, os.WriteFile(script, []byte(`#!/bin/sh
[ "$1" = create ] && mkdir "$0.tried" && { rm "${0%/*}/disk"; echo no accurate CPU usage >&2; exit 1; }
exec qemu-img "$@"`), 0o700))
	// Wait out ETXTBSY: a child that another test forks can inherit the descriptor of WriteFile.
	require.Eventually(t, func() bool { return exec.Command(script, "--version").Run() == nil }, time.Minute,
		time.Millisecond)
	require.NoError(t, QemuImg(script).Create(t.Context(), disk, 1<<20, nil))
	require.DirExists(t, script+".tried")
}
