package inspect

import (
	"bytes"
	"errors"
	"strings"
)

const (
	vmdkSector        = 512
	vmdkMaxDescriptor = 64 << 10
	vmdkInFooter      = 1<<64 - 1 // offset of the grain directory in the header of a stream
)

func isVMDK(m image) bool {
	if m.has(0, "KDMV") || m.has(0, "COWD") {
		return true
	}
	b, err := m.bytes(0, int(min(m.size, 512)))
	return err == nil && IsDescriptor(b)
}

// IsDescriptor reports whether a file is the text of a VMDK image whose data is in other files.
func IsDescriptor(head []byte) bool { return bytes.HasPrefix(head, []byte("# Disk DescriptorFile")) }

// readVMDK accepts the two types that consist of a single file: monolithicSparse and
// streamOptimized.
func readVMDK(m image) (finding, error) {
	if !m.has(0, "KDMV") {
		return finding{}, errors.New("is a VMDK descriptor, which names other files")
	}
	h, err := m.bytes(0, 72)
	if err != nil {
		return finding{}, err
	}
	if v := littleEndian.Uint32(h[4:]); v < 1 || v > 3 {
		return finding{}, errors.New("is a VMDK image of an unknown version")
	}
	sectors := littleEndian.Uint64(h[12:])
	if sectors == 0 { // QEMU then opens the extents that the descriptor names
		return finding{}, errors.New("is a VMDK image that keeps its data in another file")
	}
	if sectors > 1<<53 {
		return finding{}, errors.New("has an impossible disk size in its header")
	}
	offset, length := littleEndian.Uint64(h[28:]), littleEndian.Uint64(h[36:])
	if offset == 0 || offset > 1<<20 || length == 0 || length > vmdkMaxDescriptor/vmdkSector {
		return finding{}, errors.New("is a VMDK image without a readable descriptor")
	}
	d, err := m.bytes(int64(offset)*vmdkSector, int(length)*vmdkSector)
	if err != nil {
		return finding{}, err
	}
	if err := checkVMDKDescriptor(d); err != nil {
		return finding{}, err
	}
	// QEMU looks for the word anywhere in these sectors, also in a comment, and wherever the descriptor is.
	scanned, err := m.bytes(vmdkSector, int(min(20*vmdkSector, m.size-vmdkSector)))
	if err != nil {
		return finding{}, err
	}
	if text, _, _ := bytes.Cut(scanned, []byte{0}); bytes.Contains(text, []byte("parentFileNameHint")) {
		return finding{}, errors.New("is a VMDK image that names a parent")
	}
	return finding{virtualSize: int64(sectors) * vmdkSector}, checkVMDKTables(m, h)
}

// checkVMDKTables returns errShort if a table or a grain begins past the end of the file.
func checkVMDKTables(m image, h []byte) error {
	sectors, grain, entries := littleEndian.Uint64(h[12:]), littleEndian.Uint64(h[20:]), littleEndian.Uint32(h[44:])
	directory := littleEndian.Uint64(h[56:])
	if directory == vmdkInFooter { // the tables follow the data, then the footer and an end marker
		if !m.has(m.size-2*vmdkSector, "KDMV") {
			return errShort
		}
		return nil
	}
	span := grain * uint64(entries) // sectors of the disk that one table describes
	if span == 0 || grain > 1<<21 || directory > 1<<53 {
		return errors.New("is a VMDK image with a damaged header")
	}
	offset := func(entry []byte) int64 { return int64(littleEndian.Uint32(entry)) * vmdkSector }
	return m.nested(int64(directory)*vmdkSector, int64((sectors+span-1)/span), 4, offset, int64(entries), 4,
		func(entry []byte) error { return m.reaches(uint64(offset(entry)) + 1) })
}

// checkVMDKDescriptor accepts one sparse extent, which is the file itself, and no parent.
func checkVMDKDescriptor(d []byte) error {
	if i := bytes.IndexByte(d, 0); i >= 0 {
		d = d[:i]
	}
	kind, extents := "", 0
	for line := range strings.Lines(string(d)) {
		line = strings.TrimSpace(line)
		key, value, _ := strings.Cut(line, "=")
		switch key = strings.ToLower(strings.TrimSpace(key)); key {
		case "createtype":
			kind = strings.ToLower(strings.Trim(strings.TrimSpace(value), `"`))
			continue
		case "parentfilenamehint":
			return errors.New("is a VMDK image that names a parent")
		case "parentcid":
			if !strings.EqualFold(strings.TrimSpace(value), "ffffffff") {
				return errors.New("is a VMDK image that has a parent")
			}
			continue
		}
		f := strings.Fields(line)
		if len(f) < 3 || f[0] != "RW" && f[0] != "RDONLY" && f[0] != "NOACCESS" {
			continue
		}
		if extents++; f[2] != "SPARSE" {
			return errors.New("is a VMDK image that keeps its data in another file")
		}
	}
	if kind != "monolithicsparse" && kind != "streamoptimized" {
		return errors.New("is a VMDK image of an unsupported type (want monolithicSparse or streamOptimized)")
	}
	if extents != 1 {
		return errors.New("is a VMDK image without exactly one extent")
	}
	return nil
}
