package command

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// packedFile is a member of an archive.
type packedFile struct {
	name string
	data []byte
}

func tarOf(t *testing.T, files ...packedFile) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: f.name, Size: int64(len(f.data))}))
		_, err := w.Write(f.data)
		require.NoError(t, err)
	}
	require.NoError(t, w.WriteHeader(&tar.Header{Name: "link.img", Typeflag: tar.TypeSymlink, Linkname: "/etc"}))
	require.NoError(t, w.Close())
	return append(out.Bytes(), make([]byte, 8192)...) // tar fills its last record
}

func zipOf(t *testing.T, files ...packedFile) []byte {
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, f := range append([]packedFile{{name: "folder/"}}, files...) {
		member, err := w.Create(f.name)
		require.NoError(t, err)
		_, err = member.Write(f.data)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

var descriptorFile = packedFile{"vm.ovf", []byte(`<?xml version="1.0"?><Envelope/>`)}

func TestDiskIsTakenFromAnArchive(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	raw, vmdk := rawDisk(1), converted(t, "vmdk", "-o", "subformat=streamOptimized")
	qcow2, vhd := converted(t, "qcow2"), converted(t, "vpc", "-o", "subformat=fixed")
	nvram, sums := packedFile{"vm.nvram", make([]byte, 2<<20)}, packedFile{"vm.mf", []byte("SHA1(vm.ovf)= 00\n")}
	for name, c := range map[string]struct {
		file, disk    []byte
		given, format string
	}{
		"vm.ova": {tarOf(t, descriptorFile, packedFile{"1.vmdk", vmdk}, nvram, sums), vmdk, "", "vmdk"},
		"gzip.ova": {tarOf(t, descriptorFile, packedFile{"1.vmdk.gz", pack(t, "gzip", vmdk)}, sums), vmdk, "",
			"vmdk"},
		"xz.tar.xz": {pack(t, "xz", tarOf(t, packedFile{"a.qcow2.xz", pack(t, "xz", qcow2)})), qcow2, "", "qcow2"},
		"vm.tar.gz": {pack(t, "gzip", tarOf(t, packedFile{"disk.raw", raw})), raw, "raw", "raw"},
		"vm.box":    {pack(t, "gzip", tarOf(t, sums, packedFile{"../no suffix", raw})), raw, "", "raw"},
		"vm.vhd.zip": {zipOf(t, packedFile{"README", []byte("Hello")}, packedFile{"folder/VM.VHD", vhd},
			packedFile{"__MACOSX/._VM.VHD", make([]byte, 4096)}), vhd, "", "vhd"},
		"flat.zip": {zipOf(t, packedFile{"a.vmdk", []byte("# Disk DescriptorFile\n")}, packedFile{"a-flat.vmdk", raw}),
			raw, "raw", "raw"},
		"vm.zip.zst": {pack(t, "zstd", zipOf(t, packedFile{"a.qcow2", qcow2})), qcow2, "", "qcow2"},
	} {
		web := webServer(t, map[string][]byte{"/" + name: c.file})
		for _, source := range []string{saved(t, name, c.file), web + "/" + name, "-"} {
			format, data, err := readDisk(t, source, c.file, c.given, fmt.Sprintf("%x", sha256.Sum256(c.file)))
			require.NoError(t, err, source)
			require.Equal(t, c.format, format, source)
			require.True(t, bytes.Equal(c.disk, data), source)
			_, _, err = readDisk(t, source, c.file, c.given, strings.Repeat("0", 64))
			require.ErrorContains(t, err, "has the SHA-256", source)
		}
	}
}

func TestImageContradictsItself(t *testing.T) {
	t.Parallel()
	disk := packedFile{"1.raw.gz", pack(t, "gzip", rawDisk(1))}
	sums := func(data []byte) packedFile {
		return packedFile{"vm.mf", fmt.Appendf(nil, "SHA256(1.raw.gz)= %x\n", sha256.Sum256(data))}
	}
	for _, c := range []struct {
		name  string
		file  []byte
		cause string
	}{
		{"vm.ova", tarOf(t, descriptorFile, disk, sums(disk.data)), ""},
		{"vm.ova", tarOf(t, descriptorFile, disk, sums(nil)), "has the SHA-256"},
		{"vm.ova", tarOf(t, descriptorFile, sums(nil), disk), "has the SHA-256"},
		{"disk.raw.xz", make([]byte, 4096), "its name says xz"},
		{"disk.qcow2.gz", pack(t, "gzip", make([]byte, 4096)), "its name says qcow2"},
		{"disk.raw.gz", pack(t, "gzip", make([]byte, 4096)), ""},
		{"disk.raw.gz", rawDisk(1), ""},
	} {
		_, _, err := readDisk(t, saved(t, c.name, c.file), c.file, "", "")
		if c.cause == "" {
			require.NoError(t, err, c.name)
		} else {
			require.ErrorContains(t, err, c.cause, c.name)
		}
	}
}

func TestArchiveIsRefused(t *testing.T) {
	t.Parallel()
	one, two := packedFile{"1.raw", rawDisk(1)}, packedFile{"2.img", rawDisk(1)}
	ova, zipped := tarOf(t, descriptorFile, one), zipOf(t, one)
	directory := bytes.LastIndex(zipped, []byte("PK\x01\x02"))
	changed := func(at int, value byte) []byte {
		file := bytes.Clone(zipped)
		file[at] ^= value
		return file
	}
	for cause, files := range map[string][][]byte{
		`several disks, such as "1.raw" and "2.img"`: {tarOf(t, descriptorFile, one, two), zipOf(t, one, two),
			pack(t, "gzip", tarOf(t, one, two))},
		"no file in it looks like a disk image": {tarOf(t, descriptorFile), zipOf(t, descriptorFile),
			tarOf(t, packedFile{"boot/grub/boot.img", rawDisk(1)[:512]})},
		"truncated": {ova[:600], ova[:len(ova)/2], zipped[:len(zipped)-30], pack(t, "gzip", ova)[:900],
			tarOf(t, packedFile{"short.raw", rawDisk(2)})},
		"checksum error":                  {changed(directory+16, 1)},
		"with a password, or with":        {changed(directory+8, 1), changed(directory+10, 1)},
		"VMA backup of Proxmox inside zs": {pack(t, "zstd", append([]byte("VMA\x00"), rawDisk(1)...))},
	} {
		for i, file := range files {
			for _, source := range []string{saved(t, "archive", file), "-"} {
				_, _, err := readDisk(t, source, file, "", "")
				require.ErrorContains(t, err, cause, "file %d from %s", i, source)
			}
		}
	}
	_, err := openDisk(t.Context(), saved(t, "two.ova", tarOf(t, descriptorFile, one, two)), nil, "", "")
	require.ErrorContains(t, err, "`kilonova instance import`", "before the upload")
}

func TestImageCreateFromArchives(t *testing.T) {
	c := newCloud(t)
	c.login()
	create := func(code int, file []byte, flags ...string) string {
		r := run(t, append([]string{"image", "create", "new", saved(t, "file", file)}, flags...)...)
		require.Equal(t, code, r.code, r.err)
		return r.err + r.out
	}
	one, two := packedFile{"1.raw", rawDisk(1)}, packedFile{"2.raw", rawDisk(1)}
	require.Contains(t, create(ExitFailed, pack(t, "gzip", tarOf(t, one, two))), "several disks")
	require.Contains(t, create(ExitFailed, []byte("VMA\x00"), "-disk-format", "raw"), "vma extract")
	require.Equal(t, "[]\n", run(t, "image", "list", "-json").out)

	out := create(ExitDone, zipOf(t, one))
	require.Regexp(t, `(?s)the disk "1.raw".*uploaded 1.0 MiB.*active  raw`, out)
	require.NotContains(t, out, "may not boot")
	require.Contains(t, create(ExitDone, bytes.Repeat([]byte{0, 1, 2}, 4096)), "may not boot")
	root := tarOf(t, packedFile{"sbin/init", []byte("#!/bin/sh\n")}, packedFile{"var/disk.img", rawDisk(1)})
	require.NotContains(t, create(ExitDone, pack(t, "gzip", root), "-disk-format", "raw"), "of the archive")
}
