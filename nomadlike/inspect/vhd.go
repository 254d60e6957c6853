package inspect

import (
	"bytes"
	"errors"
)

const (
	vhdFooter       = 512
	vhdFixed        = 2
	vhdDynamic      = 3
	vhdxRegionTable = 192 << 10
	vhdxMaxEntries  = 64
	vhdxPresent     = 6 // state of a block whose data is in the file
)

// isVHD looks for the footer's signature. A fixed disk has the footer at the end, a dynamic one
// also has a copy at the start.
func isVHD(m image) bool { return m.has(0, "conectix") || m.has(m.size-vhdFooter, "conectix") }

func readVHD(m image) (finding, error) {
	off := m.size - vhdFooter
	if !m.has(off, "conectix") {
		return finding{}, errShort
	}
	if m.has(0, "conectix") {
		off = 0
	}
	h, err := m.bytes(off, vhdFooter)
	if err != nil {
		return finding{}, err
	}
	if kind := bigEndian.Uint32(h[60:]); kind != vhdFixed && kind != vhdDynamic {
		return finding{},
			errors.New("is a VHD image that is neither fixed nor dynamic; a differencing one has a parent")
	}
	size, err := checkedSize(bigEndian.Uint64(h[48:]))
	return finding{virtualSize: size}, err
}

// GUIDs in the byte order of a VHDX file.
var (
	// 8B7CA206-4790-4B9A-B8FE-575F050F886E
	vhdxMetadataRegion = []byte("\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e")
	// 2DC27766-F623-4200-9D64-115E9BFD4A08
	vhdxBlockRegion = []byte("\x66\x77\xc2\x2d\x23\xf6\x00\x42\x9d\x64\x11\x5e\x9b\xfd\x4a\x08")
	// CAA16737-FA36-4D43-B3B6-33F0AA44E76B
	vhdxFileParameters = []byte("\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b")
	// 2FA54224-CD1B-4876-B211-5DBED83BF4B8
	vhdxDiskSize = []byte("\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8")
	// A8D35F2D-B30B-454D-ABF7-D3D84834AB0C
	vhdxParentLocator = []byte("\x2d\x5f\xd3\xa8\x0b\xb3\x4d\x45\xab\xf7\xd3\xd8\x48\x34\xab\x0c")
)

var errVHDX = errors.New("is a VHDX image with a damaged header")

func readVHDX(m image) (finding, error) {
	t, err := m.bytes(vhdxRegionTable, 16)
	if err != nil {
		return finding{}, err
	}
	count := littleEndian.Uint32(t[8:])
	if string(t[:4]) != "regi" || count > vhdxMaxEntries {
		return finding{}, errVHDX
	}
	entries, err := m.bytes(vhdxRegionTable+16, int(count)*32)
	if err != nil {
		return finding{}, err
	}
	var metadata, blocks, blockCount int64
	for e := range chunks(entries, 32) {
		at, err := checkedSize(littleEndian.Uint64(e[16:]))
		switch {
		case err != nil:
			return finding{}, errVHDX
		case bytes.Equal(e[:16], vhdxMetadataRegion):
			metadata = at
		case bytes.Equal(e[:16], vhdxBlockRegion):
			blocks, blockCount = at, int64(littleEndian.Uint32(e[24:]))/8
		}
	}
	found, blockSize, err := readVHDXMetadata(m, metadata)
	if err != nil {
		return finding{}, err
	}
	left := found.virtualSize // the last block may be incomplete
	return found, m.table(blocks, blockCount, 8, func(entry []byte) error {
		e, length := littleEndian.Uint64(entry), max(min(blockSize, left), 0)
		if left -= blockSize; e&7 != vhdxPresent {
			return nil
		}
		return m.reaches(e&^(1<<20-1) + uint64(length))
	})
}

// readVHDXMetadata reads the sizes of the disk and of a block from the metadata region at off, and
// refuses images with a parent.
func readVHDXMetadata(m image, off int64) (found finding, blockSize int64, err error) {
	t, err := m.bytes(off, 32)
	if err != nil {
		return finding{}, 0, err
	}
	count := littleEndian.Uint16(t[10:])
	if string(t[:8]) != "metadata" || count > vhdxMaxEntries {
		return finding{}, 0, errVHDX
	}
	entries, err := m.bytes(off+32, int(count)*32)
	if err != nil {
		return finding{}, 0, err
	}
	sized := false
	for e := range chunks(entries, 32) {
		at := off + int64(littleEndian.Uint32(e[16:]))
		switch id := e[:16]; {
		case bytes.Equal(id, vhdxParentLocator):
			return finding{}, 0, errors.New("is a VHDX image that names a parent")
		case bytes.Equal(id, vhdxFileParameters):
			v, err := m.bytes(at, 8)
			if err != nil {
				return finding{}, 0, err
			}
			if littleEndian.Uint32(v[4:])&2 != 0 {
				return finding{}, 0, errors.New("is a VHDX image that has a parent")
			}
			blockSize = int64(littleEndian.Uint32(v))
		case bytes.Equal(id, vhdxDiskSize):
			v, err := m.bytes(at, 8)
			if err != nil {
				return finding{}, 0, err
			}
			if found.virtualSize, err = checkedSize(littleEndian.Uint64(v)); err != nil {
				return finding{}, 0, err
			}
			sized = true
		}
	}
	if !sized {
		return finding{}, 0, errVHDX
	}
	return found, blockSize, nil
}

// chunks yields b in pieces of n bytes, without an incomplete last piece.
func chunks(b []byte, n int) func(func([]byte) bool) {
	return func(yield func([]byte) bool) {
		for ; len(b) >= n; b = b[n:] {
			if !yield(b[:n]) {
				return
			}
		}
	}
}
