package s3

import (
	"crypto/sha1" //nolint:gosec // clients may ask for it as a checksum
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc32"

	"github.com/minio/crc64nvme"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

type algorithm struct {
	new func() hash.Hash
	// polynomial is that of a CRC, with the bits reversed. The CRCs of parts combine to that of the whole.
	polynomial uint64
}

var algorithms = map[string]algorithm{
	"CRC32":     {func() hash.Hash { return crc32.NewIEEE() }, crc32.IEEE},
	"CRC32C":    {func() hash.Hash { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }, crc32.Castagnoli},
	"CRC64NVME": {func() hash.Hash { return crc64nvme.New() }, crc64nvme.NVME},
	"SHA1":      {new: sha1.New},
	"SHA256":    {new: sha256.New},
}

// CheckAlgorithm refuses names other than "" and those of objects.Checksum.
func CheckAlgorithm(name string) error {
	if _, ok := algorithms[name]; !ok && name != "" {
		return invalid("InvalidRequest", "Unsupported checksum algorithm %q (want CRC32, CRC32C, CRC64NVME, SHA1 or "+
			"SHA256).", name)
	}
	return nil
}

// combine returns the checksum of an object from those of its parts, which have the algorithm of c.
func combine(c objects.Checksum, parts []*objects.Part) objects.Checksum {
	a, ok := algorithms[c.Algorithm]
	if !ok {
		return objects.Checksum{}
	}
	h, whole := a.new(), uint64(0)
	for _, p := range parts {
		sum, _ := base64.StdEncoding.DecodeString(p.Checksum.Value) // the service has encoded it
		if c.Composite {
			h.Write(sum)
			continue
		}
		var padded [8]byte
		copy(padded[8-len(sum):], sum)
		whole = a.shift(whole, p.Size, 8*len(sum)) ^ binary.BigEndian.Uint64(padded[:])
	}
	if c.Composite {
		c.Value = fmt.Sprintf("%s-%d", base64.StdEncoding.EncodeToString(h.Sum(nil)), len(parts))
	} else {
		c.Value = base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, whole)[8-h.Size():])
	}
	return c
}

// shift returns crc times x to the power of 8*bytes, modulo the polynomial. The highest of the CRC's bits is x^0.
func (a algorithm) shift(crc uint64, bytes int64, bits int) uint64 {
	one := uint64(1) << (bits - 1)
	multiply := func(p, q uint64) (product uint64) {
		for bit := one; bit != 0; bit >>= 1 {
			if p&bit != 0 {
				product ^= q
			}
			q = q>>1 ^ a.polynomial*(q&1)
		}
		return product
	}
	for power := one >> 8; bytes > 0; bytes, power = bytes>>1, multiply(power, power) {
		if bytes&1 != 0 {
			crc = multiply(crc, power)
		}
	}
	return crc
}
