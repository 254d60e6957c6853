// Package increment finds, stores and applies the difference between two states of a disk.
//
// An index has the hashes of the chunks of a disk that are not all zeros. An increment has the chunks that
// differ from those of an index. Both are read and written as streams, so no size of disk needs more memory.
// All numbers are big-endian.
package increment

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"math"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ChunkSize is the unit of comparison. With it, 1 % of a disk in scattered blocks of 4 KiB is 4 % of its
// chunks, and an index takes 0.15 % of the data.
const ChunkSize = 16 << 10

// header begins both kinds of file.
type header struct {
	Magic [8]byte
	Size  int64 // of the disk
}

var (
	indexMagic     = [8]byte([]byte("KNVIDX01"))
	incrementMagic = [8]byte([]byte("KNVINC01"))
)

// readHeader returns the size of the disk.
func readHeader(r io.Reader, magic [8]byte) (int64, error) {
	var h header
	if err := binary.Read(r, binary.BigEndian, &h); err != nil || h.Magic != magic || h.Size < 0 {
		return 0, structs.Errorf(structs.KindInvalid, "the file of the backup does not have the format %s", magic[:])
	}
	return h.Size, nil
}

// entry is the offset of a chunk and the first half of its SHA-256. Entries follow the header of an index,
// ordered by their offsets.
type entry [8 + 16]byte

func entryOf(offset int64, chunk []byte) (e entry) {
	sum := sha256.Sum256(chunk)
	binary.BigEndian.PutUint64(e[:], uint64(offset))
	copy(e[8:], sum[:])
	return e
}

// Index reads an index. It serves one call of Compare.
type Index struct {
	Size int64 // of the disk

	r      *bufio.Reader
	entry  entry
	offset int64 // of entry; math.MaxInt64 after the last one
}

// ReadIndex begins to read an index. Other data is KindInvalid.
func ReadIndex(r io.Reader) (*Index, error) {
	size, err := readHeader(r, indexMagic)
	if err != nil {
		return nil, err
	}
	x := &Index{Size: size, r: bufio.NewReader(r), offset: -1}
	return x, x.next()
}

func (x *Index) next() error {
	_, err := io.ReadFull(x.r, x.entry[:])
	offset := int64(binary.BigEndian.Uint64(x.entry[:]))
	switch {
	case errors.Is(err, io.EOF):
		offset = math.MaxInt64
	case err != nil:
		return err
	case offset <= x.offset || offset >= x.Size || offset%ChunkSize != 0:
		return structs.Errorf(structs.KindInvalid, "the index of the backup has the invalid offset %d", offset)
	}
	x.offset = offset
	return nil
}
