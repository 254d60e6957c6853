package vmsource

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
	"github.com/kilonova-cloud/kilonova/server/backup"
)

// folder is a directory with plain.raw, a disk that has content.
type folder struct {
	t   *testing.T
	dir string
}

var content = bytes.Repeat([]byte("\x01\x02\x03\x00"), 2<<20)

func newFolder(t *testing.T) folder {
	t.Parallel()
	testtool.Need(t, "qemu-nbd")
	f := folder{t, t.TempDir()}
	f.write("plain.raw", string(content))
	return f
}

func (f folder) path(name string) string { return filepath.Join(f.dir, name) }

func (f folder) write(name, text string) {
	require.NoError(f.t, os.MkdirAll(filepath.Dir(f.path(name)), 0o700))
	require.NoError(f.t, os.WriteFile(f.path(name), []byte(text), 0o600))
}

func (f folder) run(script string) {
	f.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = f.dir
	out, err := cmd.CombinedOutput()
	require.NoError(f.t, err, "%s", out)
}

func (f folder) read(name string, o Options) (*Machine, error) {
	return Read(f.t.Context(), []string{f.path(name)}, o)
}

// requireContent wants that the first disk of a source has the content.
func (f folder) requireContent(name string, o Options) *Machine {
	f.t.Helper()
	m, err := f.read(name, o)
	require.NoError(f.t, err, name)
	require.NoError(f.t, m.Disks[0].Open(f.t.Context(), func(socket string, _ int64) error {
		conn, err := nbd.Dial(f.t.Context(), socket, "")
		require.NoError(f.t, err)
		defer conn.Close()
		got := make([]byte, len(content))
		require.NoError(f.t, conn.Read(got, 0))
		require.True(f.t, bytes.Equal(content, got), name)
		return nil
	}))
	return m
}

func TestDiskFiles(t *testing.T) {
	f := newFolder(t)
	for _, format := range []string{"raw", "qcow2", "vmdk", "vdi", "vpc", "vhdx"} {
		f.run("qemu-img convert -f raw -O " + format + " plain.raw " + format + ".img")
		require.Empty(t, f.requireContent(format+".img", Options{}).Dropped)
	}
	f.run("qemu-img snapshot -c old qcow2.img; qemu-img create -f qcow2 -F raw -b plain.raw top.img; gzip -k plain.raw")
	require.Contains(t, f.requireContent("qcow2.img", Options{}).Dropped[0], "snapshots")
	_, err := f.read("top.img", Options{})
	require.ErrorContains(t, err, "-follow-backing")
	f.requireContent("top.img", Options{FollowBacking: true})
	_, err = f.read("plain.raw.gz", Options{})
	require.ErrorContains(t, err, "compressed with gzip")
	_, err = f.read("vmdk.img", Options{Format: "qcow2"})
	require.ErrorContains(t, err, "want the declared qcow2")

	// A guest can write any header to a raw disk.
	m, err := f.read("top.img", Options{Format: "raw", FollowBacking: true})
	require.NoError(t, err)
	require.Less(t, m.Disks[0].Size, int64(len(content)))
}

func TestChangedAndRunningSources(t *testing.T) {
	f := newFolder(t)
	m := f.requireContent("plain.raw", Options{})
	require.NoError(t, m.CheckUnchanged(t.Context()))
	file, err := os.Open(f.path("plain.raw"))
	require.NoError(t, err)
	require.NoError(t, unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK,
		&unix.Flock_t{Type: unix.F_RDLCK, Start: qemuWriteLock, Len: 1}))
	require.ErrorContains(t, m.CheckUnchanged(t.Context()), "a QEMU writes to")
	f.requireContent("plain.raw", Options{})
	require.NoError(t, file.Close())
	f.run("touch -d yesterday plain.raw")
	require.ErrorContains(t, m.CheckUnchanged(t.Context()), "has changed")
}

func TestOVA(t *testing.T) {
	f := newFolder(t)
	f.write("shop/shop.ovf", strings.Replace(appliance, "shop disk", "shop%20disk", 1))
	f.run(`qemu-img convert -f raw -O vmdk -o subformat=streamOptimized plain.raw "shop/shop disk.vmdk"`)
	image, err := os.ReadFile(f.path("shop/shop disk.vmdk"))
	require.NoError(t, err)
	f.write("shop/shop.mf", fmt.Sprintf("\ufeffSHA256 (shop disk.vmdk) = %X\r\n", sha256.Sum256(image)))
	f.run("tar -cf flat.ova -C shop .; tar -cf nested.OVA shop")
	for _, name := range []string{"flat.ova", "nested.OVA", "shop/shop.ovf"} {
		require.NoError(t, f.requireContent(name, Options{}).Verify(t.Context()))
	}
	f.run(`cp plain.raw "shop/shop disk.vmdk"; tar -cf raw.ova -C shop .; head -c 5000000 raw.ova >short.ova`)
	require.ErrorContains(t, f.requireContent("raw.ova", Options{}).Verify(t.Context()), "damaged")
	_, err = f.read("short.ova", Options{})
	require.ErrorContains(t, err, "whole tar archive")
}

func TestPackageReachesNoOtherFile(t *testing.T) {
	f := newFolder(t)
	f.write("shop/shop.ovf", strings.Replace(appliance, "shop disk.vmdk", "disk", 1))
	for name, script := range map[string]string{
		"link":         `ln -s "$PWD/plain.raw" shop/disk`,
		"backing file": `qemu-img create -f qcow2 -F raw -b "$PWD/plain.raw" shop/disk`,
		"data file":    `qemu-img create -f qcow2 -o "data_file=$PWD/data.raw" shop/disk 8M`,
		"extent":       `qemu-img create -f vmdk -o subformat=monolithicFlat shop/disk 8M`,
		"parent": `qemu-img convert -O vmdk plain.raw base.vmdk
			qemu-img create -f vmdk -F vmdk -b "$PWD/base.vmdk" shop/disk`,
		// QEMU reads the descriptor up to its first NUL. It rewrites the text with a random CID, and a short CID
		// leaves old bytes after that NUL.
		"parent in a comment": `qemu-img convert -O vmdk plain.raw base.vmdk; cp base.vmdk shop/disk
			end=$(dd if=shop/disk bs=512 skip=1 count=20 | head -z -n 1 | tr -d '\0' | wc -c)
			echo "# parentFileNameHint=\"$PWD/base.vmdk\"" | dd of=shop/disk bs=1 seek=$((512 + end)) conv=notrunc
			qemu-img info shop/disk | grep 'backing file'`,
	} {
		f.run("rm -f shop/disk; " + script + "; tar -cf shop.ova -C shop .")
		for _, source := range []string{"shop.ova", "shop/shop.ovf"} {
			_, err := f.read(source, Options{FollowBacking: true})
			require.Error(t, err, "%s in %s", name, source)
			require.NotContains(t, err.Error(), "qemu-nbd", "QEMU has opened the %s", name)
		}
	}
}

func TestMovedExportReadsItsOwnFiles(t *testing.T) {
	f := newFolder(t)
	f.write("old/plain.raw", strings.Repeat("a later export", 1<<20))
	f.write("domain.xml", `<domain><name>a</name><memory>1</memory><os><type>hvm</type></os><devices>
		<disk type='file'><source file='`+f.path("old/plain.raw")+`'/><target dev='vda'/></disk></devices></domain>`)
	moved := f.requireContent(".", Options{})
	other, err := f.read("domain.xml", Options{})
	require.NoError(t, err)
	require.NotEqual(t, other.Origin(), moved.Origin())
	f.run("rm plain.raw; ln -s old/plain.raw")
	_, err = f.read(".", Options{})
	require.ErrorContains(t, err, "the directory lacks")
}

func TestUEFIVariables(t *testing.T) {
	f := newFolder(t)
	f.write("domain.xml", `<domain><name>a</name><memory>1</memory><os firmware='efi'><type>hvm</type>
		<nvram>/elsewhere/vars.fd</nvram></os><devices>
		<disk type='file'><source file='/elsewhere/plain.raw'/><target dev='vda'/></disk></devices></domain>`)
	store := make([]byte, 4<<20) // as on a logical volume
	copy(store[40:], "_FVH")
	binary.LittleEndian.PutUint64(store[32:], backup.VariablesSize)
	f.write("vars.fd", string(store))
	packed, err := f.requireContent(".", Options{}).Variables(t.Context())
	require.NoError(t, err)
	plain, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	got, err := io.ReadAll(plain)
	require.NoError(t, err)
	require.True(t, bytes.Equal(store[:backup.VariablesSize], got))

	binary.LittleEndian.PutUint64(store[32:], 128<<10)
	f.write("vars.fd", string(store[:128<<10]))
	m := f.requireContent("domain.xml", Options{})
	require.False(t, m.HasVariables())
	require.Contains(t, m.Dropped[0], "4 MiB build")
}
