package inspect

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// CheckUpload is Check for data that is not stored yet. It also refuses data with Damage, and packed
// data that is called raw, because neither boots. fileName is that of the source, or "" if it is unknown.
// Images that are stored already must pass only Check.
func CheckUpload(r io.ReaderAt, size int64, fileName, diskFormat, containerFormat string) (int64, error) {
	virtualSize, err := Check(r, size, diskFormat, containerFormat)
	if err != nil || !isPlainContainer(containerFormat) || IsBootFile(diskFormat) {
		return virtualSize, err
	}
	head, err := image{r, size}.bytes(0, int(min(size, HeadSize)))
	if err != nil {
		return 0, fmt.Errorf("read the image: %w", err)
	}
	found := Format(head)
	if found == ISO || isRawClaim(diskFormat) {
		if damage := cmp.Or(Damage(head, size), Misnamed(fileName, head)); damage != "" {
			return 0, structs.Errorf(structs.KindInvalid, "The image data %s. Download or copy it again.", damage)
		}
	}
	if found != Raw || !isRawClaim(diskFormat) || !isPacked(head, io.NewSectionReader(r, 0, size)) {
		return virtualSize, nil
	}
	what, remedy := NoDisk(head)
	return 0, structs.Errorf(structs.KindInvalid, "The image data is %s, and would not boot as %s: %s. To store it "+
		"as it is, set container_format to compressed or ova.", what, diskFormat, remedy)
}

// IsBootFile reports whether a disk format is that of a kernel or a ramdisk, which a guest unpacks itself.
func IsBootFile(format string) bool { return format == "aki" || format == "ari" }

// isPacked reports whether a file must be unpacked to be of use. The root of a container is a tar
// archive, and kernels and ramdisks are compressed; all of these may be called raw.
func isPacked(head []byte, file io.Reader) bool {
	if hasBootSector(head) { // some signatures of packers are as short as a jump in boot code
		return false
	}
	switch compression := Compression(head); compression {
	case "":
		return IsPackedMachine(head) || (Archive(head) != "" && Archive(head) != Tar)
	case Gzip:
		inner := beginning(compression, file)
		isRoot := isTar(inner) && !IsPackedMachine(inner)
		return !isRoot && !isRamdisk(inner) && !isKernel(inner)
	case Bzip2, Zstd:
		return !isRamdisk(beginning(compression, file))
	case XZ: // its dictionary may be large. A ramdisk has CRC32 or no check, and xz writes CRC64 by default
		return !imageOf(head).has(6, "\x00\x01") && !imageOf(head).has(6, "\x00\x00")
	}
	return true
}

// isTar also accepts the oldest form, which has no signature.
func isTar(head []byte) bool {
	_, err := tar.NewReader(bytes.NewReader(head)).Next()
	return err == nil || Archive(head) == Tar
}

func isRamdisk(head []byte) bool { return imageOf(head).has(0, "07070") } // a cpio archive

// isKernel knows Linux for x86, arm64 and RISC-V.
func isKernel(head []byte) bool {
	m := imageOf(head)
	return m.has(0x202, "HdrS") || m.has(0x38, "ARM\x64") || m.has(0x38, "RSC\x05")
}

// IsPackedMachine reports whether a file is a tar archive that begins with a descriptor of a machine or
// with a disk, as an OVA does. Other tar archives may be the root of a container.
func IsPackedMachine(head []byte) bool {
	first, err := tar.NewReader(bytes.NewReader(head)).Next()
	if err != nil || !first.FileInfo().Mode().IsRegular() {
		return false
	}
	return strings.EqualFold(path.Ext(first.Name), ".ovf") || HasDiskSuffix(first.Name)
}

// HasDiskSuffix reports whether a file has the name of a disk.
func HasDiskSuffix(name string) bool {
	suffix := strings.TrimPrefix(strings.ToLower(path.Ext(name)), ".")
	return slices.Contains([]string{"img", Raw, QCOW2, VMDK, VDI, VHD, VHDX, ISO}, suffix)
}
