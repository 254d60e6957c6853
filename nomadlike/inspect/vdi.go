package inspect

import "errors"

const (
	vdiDynamic = 1
	vdiFixed   = 2
)

func readVDI(m image) (finding, error) {
	h, err := m.bytes(0, 0x188)
	if err != nil {
		return finding{}, err
	}
	if kind := littleEndian.Uint32(h[0x4c:]); kind != vdiDynamic && kind != vdiFixed {
		return finding{},
			errors.New("is a VDI image that is neither dynamic nor fixed; a differencing one has a parent")
	}
	data, block, allocated := littleEndian.Uint32(h[0x158:]), littleEndian.Uint32(h[0x178:]),
		littleEndian.Uint32(h[0x184:])
	if err := m.reaches(uint64(data) + uint64(block)*uint64(allocated)); err != nil {
		return finding{}, err
	}
	size, err := checkedSize(littleEndian.Uint64(h[0x170:]))
	return finding{virtualSize: size}, err
}

// readPloop reads the header that ploop and Parallels disks share. The number of 512-byte sectors
// is at offset 36; in the older format it has 32 bits, in the newer 64.
func readPloop(m image) (finding, error) {
	h, err := m.bytes(0, 64)
	if err != nil {
		return finding{}, err
	}
	sectors := littleEndian.Uint64(h[36:])
	if string(h[:16]) == "WithoutFreeSpace" {
		sectors &= 1<<32 - 1
	}
	if sectors > 1<<53 {
		return finding{}, errors.New("has an impossible disk size in its header")
	}
	return finding{virtualSize: int64(sectors) * 512}, nil
}
