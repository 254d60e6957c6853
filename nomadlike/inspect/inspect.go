// Package inspect reads the header of a disk image: its format, the size of the disk in it,
// whether it is truncated, and whether it refers to other files, which a hypervisor would open.
//
// The result depends on the bytes alone, not on a file name or a claimed format. Only headers and
// allocation tables are read. The layouts follow the formats' specifications: qcow2 (QEMU
// docs/interop/qcow2.txt), VMDK 5.0 (VMware's Virtual Disk Format), VDI (VirtualBox), VHD and VHDX
// (Microsoft), ISO 9660 (ECMA-119).
package inspect

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Formats that Inspect recognizes. Raw is anything else.
const (
	Raw   = "raw"
	QCOW2 = "qcow2"
	VMDK  = "vmdk"
	VDI   = "vdi"
	VHD   = "vhd"
	VHDX  = "vhdx"
	ISO   = "iso"
	Ploop = "ploop"
	QCOW1 = "qcow" // version 1; Glance has no such format
	QED   = "qed"  // Glance has no such format
)

// Info describes an image.
type Info struct {
	// Formats are all formats that the bytes match; there is at least one. More than one means a
	// crafted file or an ISO 9660 file system inside another format.
	Formats []string
	// VirtualSize is the size in bytes of the disk in the image, according to the first of Formats;
	// 0 if unknown.
	VirtualSize int64
	// Unsafe is the reason why no host may open the image, for example "is a qcow2 image that names
	// a backing file". Empty if the image is safe.
	Unsafe string
	// Encrypted says that the image is a qcow2 file whose data needs a key.
	Encrypted bool
}

// finding is the result of one format's reader.
type finding struct {
	virtualSize int64
	unsafe      string
	encrypted   bool
}

// image gives bounds-checked access to the bytes under inspection.
type image struct {
	io.ReaderAt
	size int64
}

// errShort is returned when a header refers to data past the end of the file.
var errShort = errors.New("is truncated: it is shorter than its header and tables say")

// bytes returns n bytes at off, or errShort if the file ends before them.
func (m image) bytes(off int64, n int) ([]byte, error) {
	if off < 0 || n < 0 || off > m.size-int64(n) {
		return nil, errShort
	}
	b := make([]byte, n)
	got, err := m.ReadAt(b, off)
	switch {
	case got == n:
		return b, nil
	case errors.Is(err, io.EOF):
		return nil, errShort
	}
	return nil, err
}

// has reports whether text is stored at off.
func (m image) has(off int64, text string) bool {
	b, err := m.bytes(off, len(text))
	return err == nil && string(b) == text
}

// table calls visit for count entries of width bytes at off, until it returns an error.
func (m image) table(off, count, width int64, visit func(entry []byte) error) error {
	if off < 0 || count > (m.size-off)/width {
		return errShort
	}
	for count > 0 {
		n := min(count, 8192)
		b, err := m.bytes(off, int(n*width))
		if err != nil {
			return err
		}
		for entry := range chunks(b, int(width)) {
			if err := visit(entry); err != nil {
				return err
			}
		}
		off, count = off+n*width, count-n
	}
	return nil
}

// nested is table for two levels. locate returns the offset of an entry's second table, 0 for none.
// All second tables must fit into the file together, which bounds the work for crafted images.
func (m image) nested(off, count, width int64, locate func(entry []byte) int64, innerCount, innerWidth int64,
	visit func(entry []byte) error) error {
	left := m.size
	return m.table(off, count, width, func(entry []byte) error {
		at := locate(entry)
		if at == 0 {
			return nil
		}
		if left -= innerCount * innerWidth; left < 0 {
			return errShort
		}
		return m.table(at, innerCount, innerWidth, visit)
	})
}

// reaches returns errShort if the file has less than size bytes.
func (m image) reaches(size uint64) error {
	if size > uint64(m.size) {
		return errShort
	}
	return nil
}

// readers lists the formats in the order of their checks: signatures at the start of the file
// first, then those deeper inside. A nil read function marks a format that is not accepted.
var readers = []struct {
	format string
	is     func(image) bool
	read   func(image) (finding, error)
}{
	{QCOW2, isQCOW2, readQCOW2},
	{QCOW1, isQCOW1, nil},
	{QED, func(m image) bool { return m.has(0, "QED\x00") }, nil},
	{VMDK, isVMDK, readVMDK},
	{VHDX, func(m image) bool { return m.has(0, "vhdxfile") }, readVHDX},
	{VHD, isVHD, readVHD},
	{VDI, func(m image) bool { return m.has(0x40, "\x7f\x10\xda\xbe") }, readVDI},
	{Ploop, func(m image) bool { return m.has(0, "WithoutFreeSpace") || m.has(0, "WithouFreSpacExt") }, readPloop},
	{ISO, func(m image) bool { return m.has(0x8001, "CD001") }, readWhole},
}

// Inspect reads the header of the size bytes in r. It returns an error only if r does; a damaged
// header sets Info.Unsafe.
func Inspect(r io.ReaderAt, size int64) (Info, error) {
	m, info := image{r, size}, Info{}
	if _, err := m.bytes(0, int(min(size, 512))); err != nil {
		return info, fmt.Errorf("read the image: %w", err)
	}
	for _, f := range readers {
		if !f.is(m) {
			continue
		}
		found := finding{unsafe: "is of the format " + f.format + ", which is not accepted"}
		if f.read != nil {
			var err error
			if found, err = f.read(m); err != nil {
				found = finding{unsafe: err.Error()}
			}
		}
		if len(info.Formats) == 0 {
			info.VirtualSize, info.Encrypted = found.virtualSize, found.encrypted
		}
		info.Formats = append(info.Formats, f.format)
		if info.Unsafe == "" {
			info.Unsafe = found.unsafe
		}
	}
	if len(info.Formats) == 0 {
		info.Formats, info.VirtualSize = []string{Raw}, size
	}
	return info, nil
}

// readWhole is for formats that store the disk as it is.
func readWhole(m image) (finding, error) { return finding{virtualSize: m.size}, nil }

// Check verifies that an image's bytes match its record, and returns the size in bytes of the disk
// inside, 0 if unknown.
//
// It returns KindInvalid if the image is truncated or refers to other files, whatever the record
// says, or if the bytes do not have the recorded disk format. An ISO 9660 image may be recorded as
// raw, because hybrid ones boot as disks.
//
// The format is compared only in plain containers (bare, or Amazon's ami, aki and ari). In ova, ovf,
// docker and compressed containers disk_format describes the packed disk, which is not unpacked here.
func Check(r io.ReaderAt, size int64, diskFormat, containerFormat string) (int64, error) {
	info, err := Inspect(r, size)
	if err != nil {
		return 0, err
	}
	if info.Truncated() {
		return 0, structs.Errorf(structs.KindInvalid, "The image data %s. Download or copy it again.", info.Unsafe)
	}
	if info.Unsafe != "" {
		return 0, structs.Errorf(structs.KindInvalid,
			"The image data %s. Upload a complete image that does not refer to other files (qemu-img convert "+
				"creates one).",
			info.Unsafe)
	}
	if !isPlainContainer(containerFormat) {
		return 0, nil
	}
	if slices.Equal(info.Formats, []string{diskFormat}) {
		return info.VirtualSize, nil
	}
	if isRawClaim(diskFormat) && (slices.Equal(info.Formats, []string{Raw}) || slices.Equal(info.Formats,
		[]string{ISO})) {
		return size, nil
	}
	found := strings.Join(info.Formats, " and ")
	if len(info.Formats) > 1 {
		return 0, structs.Errorf(structs.KindInvalid,
			"The image data matches the formats %s at the same time, but the image's disk_format is %s. Upload "+
				"data of one format.",
			found, diskFormat)
	}
	head, err := image{r, size}.bytes(0, int(min(size, HeadSize)))
	if err != nil {
		return 0, fmt.Errorf("read the image: %w", err)
	}
	if what, remedy := NoDisk(head); found == Raw && what != "" {
		return 0, structs.Errorf(structs.KindInvalid, "The image data is %s, but the image's disk_format is %s: %s.",
			what, diskFormat, remedy)
	}
	return 0, structs.Errorf(structs.KindInvalid, "The image data is %s, but the image's disk_format is %s. Set "+
		"disk_format to %s, or upload data of the format %s.", found, diskFormat, found, diskFormat)
}

// isPlainContainer reports whether Glance's container format f means that the data is the disk itself.
func isPlainContainer(f string) bool { return f == "" || f == "bare" || f == "ami" || IsBootFile(f) }

// isRawClaim reports whether Glance's disk format f means plain bytes.
func isRawClaim(f string) bool { return f == Raw || f == "ami" || f == "aki" || f == "ari" }

// checkedSize converts a size from a header. It returns an error if no file can have that size.
func checkedSize(n uint64) (int64, error) {
	if n > 1<<62 {
		return 0, errors.New("has an impossible disk size in its header")
	}
	return int64(n), nil
}

var (
	bigEndian    = binary.BigEndian
	littleEndian = binary.LittleEndian
)

// Truncated reports whether the image is unsafe because its end is missing.
func (i Info) Truncated() bool { return i.Unsafe == errShort.Error() }
