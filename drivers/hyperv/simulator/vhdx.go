package simulator

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// Values of Msvm_VirtualHardDiskSettingData.Format.
const (
	formatVHD  = 2
	formatVHDX = 3
)

// Places in a VHDX file, from MS-VHDX. qemu-img can neither resize such a file nor give it a parent.
const (
	page         = 4096
	noteOffset   = page // unused space of the file type identifier, for the parent
	headerOffset = 64 << 10
	regionOffset = 192 << 10
	identityAt   = 32 // DataWriteGuid, in a header

	// The first four bytes of the GUIDs of regions and metadata items.
	blockTableRegion = 0x2DC27766
	metadataRegion   = 0x8B7CA206
	parametersItem   = 0xCAA16737
	sizeItem         = 0x2FA54224
)

var little = binary.LittleEndian

type virtualDisk struct {
	format   uint64
	size     uint64
	identity string   // changes when the content does
	parent   *locator // nil unless it is a differencing disk

	sizeAt  int64  // offset of size in the file
	maxSize uint64 // that the block table has room for
}

// locator names the parent of a differencing disk.
type locator struct{ Relative, Absolute, Identity string }

var formats = map[string]uint64{".vhd": formatVHD, ".vhdx": formatVHDX, ".avhdx": formatVHDX}

func formatOf(path string) uint64 { return formats[strings.ToLower(filepath.Ext(path))] }

// readPage returns zeros for what cannot be read.
func readPage(f *os.File, offset int64) []byte {
	data := make([]byte, page)
	_, _ = f.ReadAt(data, offset)
	return data
}

// entry returns the rest of the entry of a table that begins with a GUID, or zeros.
func entry(table []byte, guid uint32) []byte {
	for ; len(table) >= 32; table = table[32:] {
		if little.Uint32(table) == guid {
			return table[16:32]
		}
	}
	return make([]byte, 16)
}

func readDisk(path string) (d virtualDisk, err error) {
	f, err := os.Open(path)
	if err != nil {
		return d, err
	}
	defer f.Close()
	if !bytes.HasPrefix(readPage(f, 0), []byte("vhdxfile")) {
		end, _ := f.Seek(-512, io.SeekEnd)
		footer := readPage(f, end)
		if !bytes.HasPrefix(footer, []byte("conectix")) {
			return d, errors.New("unknown format")
		}
		d.format, d.size = formatVHD, binary.BigEndian.Uint64(footer[48:])
		d.identity = hex.EncodeToString(footer[68:84])
		return d, nil
	}
	header, second := readPage(f, headerOffset), readPage(f, 2*headerOffset)
	if little.Uint64(second[8:]) > little.Uint64(header[8:]) {
		header = second
	}
	regions := readPage(f, regionOffset)[16:]
	metadata := int64(little.Uint64(entry(regions, metadataRegion)))
	items := readPage(f, metadata)
	if !bytes.HasPrefix(items, []byte("metadata")) {
		return d, errors.New("no metadata")
	}
	itemAt := func(guid uint32) int64 { return metadata + int64(little.Uint32(entry(items[32:], guid))) }
	d.format, d.identity, d.sizeAt = formatVHDX, hex.EncodeToString(header[identityAt:][:16]), itemAt(sizeItem)
	d.size = little.Uint64(readPage(f, d.sizeAt))
	// At most one in 17 entries of the block table is for a sector bitmap.
	blocks := uint64(little.Uint32(entry(regions, blockTableRegion)[8:])) / 8 / 17 * 16
	d.maxSize = blocks * uint64(little.Uint32(readPage(f, itemAt(parametersItem))))
	if note := bytes.TrimRight(readPage(f, noteOffset), "\x00"); len(note) > 0 {
		err = json.Unmarshal(note, &d.parent)
	}
	return d, err
}

// patchDisk sets the size and the parent of a VHDX file. With renew it gets a new identity.
func patchDisk(path string, size uint64, parent *locator, renew bool) error {
	d, err := readDisk(path)
	if err != nil {
		return err
	}
	if size > max(d.maxSize, d.size) {
		return notSimulated(fmt.Sprintf("a size above %d for this disk", d.maxSize))
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	note := make([]byte, page)
	if parent != nil {
		text, _ := json.Marshal(parent)
		copy(note, text)
	}
	writes := map[int64][]byte{d.sizeAt: little.AppendUint64(nil, size), noteOffset: note}
	if identity := rand.Text()[:16]; renew {
		for _, offset := range []int64{headerOffset, 2 * headerOffset} {
			header := readPage(f, offset)
			copy(header[identityAt:], identity)
			clear(header[4:8])
			little.PutUint32(header[4:], crc32.Checksum(header, crc32.MakeTable(crc32.Castagnoli)))
			writes[offset] = header
		}
	}
	return errors.Join(pages{data: writes}.writeTo(f), f.Close())
}

// pages is the content of a file without its runs of zeros.
type pages struct {
	size int64
	data map[int64][]byte
}

func readPages(path string) (pages, error) {
	p := pages{data: map[int64][]byte{}}
	f, err := os.Open(path)
	if err != nil {
		return p, err
	}
	defer f.Close()
	buffer, zeros := make([]byte, 16*page), make([]byte, 16*page)
	for err == nil {
		var n int
		if n, err = f.Read(buffer); !bytes.Equal(buffer[:n], zeros[:n]) {
			p.data[p.size] = bytes.Clone(bytes.TrimRight(buffer[:n], "\x00"))
		}
		p.size += int64(n)
	}
	if err != io.EOF {
		return p, err
	}
	return p, nil
}

func (p pages) writeTo(f *os.File) error {
	for offset, data := range p.data {
		if _, err := f.WriteAt(data, offset); err != nil {
			return err
		}
	}
	return nil
}

// create writes a new file, and the directories above it.
func (p pages) create(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if os.IsExist(err) {
		return failure(fileExists, "the file %s exists", path)
	} else if err != nil {
		return err
	}
	return errors.Join(p.writeTo(f), f.Truncate(p.size), f.Close())
}

// qemuImg returns the file that qemu-img makes with the arguments before and after its name.
func qemuImg(before []string, after ...string) (pages, error) {
	dir, err := os.MkdirTemp("", "hyperv-simulator-")
	if err != nil {
		return pages{}, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "disk.vhdx")
	if out, err := exec.Command("qemu-img", append(append(before, path), after...)...).CombinedOutput(); err != nil {
		return pages{}, fmt.Errorf("qemu-img: %w: %s", err, out)
	}
	return readPages(path)
}

// emptyDisk is the source of all new disks, so that a process starts qemu-img once.
var emptyDisk = sync.OnceValues(func() (pages, error) {
	return qemuImg([]string{"create", "-f", "vhdx", "-o", "block_size=32M,log_size=1M"}, "1M")
})
