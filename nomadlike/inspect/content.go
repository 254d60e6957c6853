package inspect

import (
	"bytes"
	"net/http"
	"strings"
)

// HeadSize is the number of bytes from the start of a file that the functions of this file need.
const HeadSize = 0x8800

// Compressions that distributions use for disk images.
const (
	Gzip  = "gzip"
	XZ    = "xz"
	Bzip2 = "bzip2"
	Zstd  = "zstd"
)

// Archives in which disks are published.
const (
	Tar = "tar"
	Zip = "zip"
)

// vma is the archive of Proxmox's backups.
const vma = "VMA"

type signature struct {
	at   int64
	text string
	name string
}

var compressions = []signature{{0, "\x1f\x8b\x08", Gzip}, {0, "\xfd7zXZ\x00", XZ}, {0, "BZh", Bzip2},
	{0, "\x28\xb5\x2f\xfd", Zstd}, {0, "\x50\x2a\x4d\x18", Zstd}, // pzstd begins with a skippable frame
	{0, "\x04\x22\x4d\x18", "lz4"}, {0, "LZIP", "lzip"}, {0, "\x89LZO", "lzop"}, {0, "\x5d\x00\x00", "lzma"}}

var archives = []signature{{257, "ustar", Tar}, {0, "PK\x03\x04", Zip}, {0, "7z\xbc\xaf\x27\x1c", "7z"},
	{0, "Rar!\x1a\x07", "rar"}, {0, "VMA\x00", vma}}

// layouts are what a disk without a partition table begins with. FAT and NTFS have a boot sector.
var layouts = []signature{{0x438, "\x53\xef", "ext"}, {0, "XFSB", "XFS"}, {0, "hsqs", "SquashFS"},
	{0x400, "\xe2\xe1\xf5\xe0", "EROFS"}, {0, "LUKS\xba\xbe", "LUKS"}, {sector, "LABELONE", "LVM"}}

func imageOf(head []byte) image { return image{bytes.NewReader(head), int64(len(head))} }

func match(head []byte, all []signature) string {
	for _, s := range all {
		if imageOf(head).has(s.at, s.text) {
			return s.name
		}
	}
	return ""
}

// Compression returns the name of the program that has compressed a file, or "".
func Compression(head []byte) string { return match(head, compressions) }

// Archive returns the kind of archive that a file is, or "".
func Archive(head []byte) string { return match(head, archives) }

// HasLayout reports whether a raw disk begins with a partition table, a boot sector or a common file system.
func HasLayout(head []byte) bool {
	return (hasBootSector(head) && !isKernel(head)) || match(head, layouts) != ""
}

func hasBootSector(head []byte) bool { return imageOf(head).has(510, "\x55\xaa") }

// Format returns the disk format of a file. Unlike Inspect it takes a fixed VHD for raw, because its
// signature is at the end.
func Format(head []byte) string {
	for _, f := range readers {
		if f.is(imageOf(head)) {
			return f.format
		}
	}
	return Raw
}

// NoDisk returns what a file of the format Raw is instead of a disk, and the remedy. The first
// completes "the file is ...". Both are empty if the file may be a disk.
func NoDisk(head []byte) (what, remedy string) {
	const download = "check the address that it came from"
	if name := Compression(head); name != "" {
		return "compressed with " + name, "unpack it first"
	}
	if Archive(head) == vma {
		return "a VMA backup of Proxmox", "get its disks with `vma extract` first"
	}
	if name := Archive(head); name != "" {
		return "a " + name + " archive", "extract the disk from it first"
	}
	switch media := http.DetectContentType(bytes.TrimPrefix(head, []byte("\ufeff"))); {
	case len(head) == 0:
		return "empty", download
	case strings.HasPrefix(media, "text/html"):
		return "an HTML page", download
	case strings.HasPrefix(media, "text/"):
		return "text", download
	case len(head) < sector:
		return "shorter than a sector", download
	}
	return "", ""
}

const sector = 512

// LeastSize returns the size in bytes that a raw disk has at least according to its partition table,
// or an ISO 9660 image according to its volume descriptor. It returns 0 for other files.
func LeastSize(head []byte) int64 {
	switch m, format := imageOf(head), Format(head); {
	case format == ISO && len(head) >= HeadSize && head[0x8000] == 1: // a primary volume descriptor
		return int64(littleEndian.Uint32(head[0x8050:])) * int64(littleEndian.Uint16(head[0x8080:]))
	case format != Raw || len(head) < 2*sector || !hasBootSector(head) || isKernel(head):
		return 0
	case m.has(sector, "EFI PART"): // the last sector has the backup of the header
		return int64(min(littleEndian.Uint64(head[sector+32:]), 1<<53)+1) * sector
	}
	var end int64
	for entry := range chunks(head[446:510], 16) {
		if entry[0]&^0x80 != 0 { // boot code of a file system, not a table
			return 0
		}
		if kind := entry[4]; kind != 0 && kind != 0xee { // 0xee protects a GPT and may exceed the disk
			end = max(end, int64(littleEndian.Uint32(entry[8:]))+int64(littleEndian.Uint32(entry[12:])))
		}
	}
	return end * sector
}
