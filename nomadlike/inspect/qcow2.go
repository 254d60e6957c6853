package inspect

import "errors"

const (
	qcow2HeaderV2 = 72
	qcow2HeaderV3 = 104
	// Bits of the incompatible features: dirty, corrupt, external data file, compression type,
	// extended L2 entries.
	qcow2DataFileBit = 1 << 2
	qcow2WideL2Bit   = 1 << 4
	qcow2KnownBits   = 1<<5 - 1
	// Header extensions.
	qcow2ExtEnd      = 0
	qcow2ExtBacking  = 0xE2792ACA // backing file format
	qcow2ExtDataFile = 0x44415441 // external data file name
	qcow2MaxExt      = 64         // limits the loop over crafted headers; QEMU writes four
	// Entries of the L1 and L2 tables.
	qcow2OffsetMask    = 1<<56 - 1<<9
	qcow2CompressedBit = 1 << 62
)

// qcowVersion returns the version of a qcow image, or 0 for other formats.
func qcowVersion(m image) uint32 {
	if !m.has(0, "QFI\xfb") {
		return 0
	}
	b, err := m.bytes(4, 4)
	if err != nil {
		return 2 // truncated header; readQCOW2 reports it
	}
	return bigEndian.Uint32(b)
}

func isQCOW1(m image) bool { return qcowVersion(m) == 1 }

func isQCOW2(m image) bool { return m.has(0, "QFI\xfb") && !isQCOW1(m) }

// isEncrypted reports whether a qcow2 header names a method of encryption.
func isEncrypted(header []byte) bool { return bigEndian.Uint32(header[32:]) != 0 }

func readQCOW2(m image) (finding, error) {
	h, err := m.bytes(0, qcow2HeaderV2)
	if err != nil {
		return finding{}, err
	}
	version := bigEndian.Uint32(h[4:])
	if version != 2 && version != 3 {
		return finding{}, errors.New("is a qcow2 image of an unknown version; versions 2 and 3 are accepted")
	}
	if bigEndian.Uint64(h[8:]) != 0 || bigEndian.Uint32(h[16:]) != 0 {
		return finding{}, errors.New("is a qcow2 image that names a backing file")
	}
	if bits := bigEndian.Uint32(h[20:]); bits < 9 || bits > 21 {
		return finding{}, errors.New("is a qcow2 image with an impossible cluster size")
	}
	size, err := checkedSize(bigEndian.Uint64(h[24:]))
	if err != nil {
		return finding{}, err
	}
	width := int64(8)
	if version == 3 {
		if err := checkQCOW2v3(m); err != nil {
			return finding{}, err
		}
		if features, err := m.bytes(72, 8); err == nil && bigEndian.Uint64(features)&qcow2WideL2Bit != 0 {
			width = 16
		}
	}
	return finding{virtualSize: size, encrypted: isEncrypted(h)}, checkQCOW2Tables(m, h, width)
}

// checkQCOW2Tables returns errShort if a table or a cluster lies past the end of the file; QEMU would
// read zeros there. Like qemu-img check it accepts an incomplete last cluster. width is the size of
// an L2 entry.
func checkQCOW2Tables(m image, header []byte, width int64) error {
	bits := bigEndian.Uint32(header[20:])
	offset := func(entry []byte) int64 { return int64(bigEndian.Uint64(entry) & qcow2OffsetMask) }
	begins := func(entry []byte) error { return m.reaches(uint64(offset(entry)) + 1) }
	if err := m.table(offset(header[48:]), int64(bigEndian.Uint32(header[56:]))<<bits/8, 8, begins); err != nil {
		return err // of the refcounts
	}
	return m.nested(offset(header[40:]), int64(bigEndian.Uint32(header[36:])), 8, offset, 1<<bits/width, width,
		func(entry []byte) error {
			if e := bigEndian.Uint64(entry); e&qcow2CompressedBit != 0 {
				return m.reaches(e&(1<<(70-bits)-1) + 1) // the bits above the offset are a length
			}
			return begins(entry)
		})
}

func checkQCOW2v3(m image) error {
	h, err := m.bytes(0, qcow2HeaderV3)
	if err != nil {
		return err
	}
	features := bigEndian.Uint64(h[72:])
	switch {
	case features&qcow2DataFileBit != 0:
		return errors.New("is a qcow2 image that keeps its data in an external file")
	case features&^qcow2KnownBits != 0:
		return errors.New("is a qcow2 image with unknown features")
	}
	length := bigEndian.Uint32(h[100:])
	if length < qcow2HeaderV3 || length > 1<<9 || length%8 != 0 {
		return errors.New("is a qcow2 image with a damaged header")
	}
	return checkQCOW2Extensions(m, int64(length))
}

// checkQCOW2Extensions searches the header extensions for references to other files.
func checkQCOW2Extensions(m image, off int64) error {
	for range qcow2MaxExt {
		h, err := m.bytes(off, 8)
		if err != nil {
			return nil // the header ends with the file, without an end mark
		}
		switch bigEndian.Uint32(h) {
		case qcow2ExtEnd:
			return nil
		case qcow2ExtDataFile:
			return errors.New("is a qcow2 image that names an external data file")
		case qcow2ExtBacking:
			return errors.New("is a qcow2 image that names the format of a backing file")
		}
		off += 8 + (int64(bigEndian.Uint32(h[4:]))+7)/8*8
	}
	return errors.New("is a qcow2 image with a damaged header")
}
