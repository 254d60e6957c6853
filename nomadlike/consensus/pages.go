package consensus

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"

	"go.etcd.io/bbolt"
)

// The layout of bbolt's file format 2. A page begins with its id (8 bytes), its kind (2), the
// number of its elements (2) and the number of further pages that it occupies (4).
const (
	pageHeaderBytes = 16
	elementBytes    = 16
	branchPage      = 1
	leafPage        = 2
	bucketElement   = 1
)

// checkPages verifies that the pages of a bbolt file form a tree within the file. bbolt's own
// check, which also runs when it opens the log for writing, panics in a goroutine of its own.
func checkPages(tx *bbolt.Tx, fileSize int64) error {
	if fileSize < tx.Size() {
		return fmt.Errorf("the file has %d bytes (want at least %d)", fileSize, tx.Size())
	}
	f, err := os.Open(tx.DB().Path())
	if err != nil {
		return err
	}
	defer f.Close()
	size := int64(tx.DB().Info().PageSize)
	p := pages{file: f, size: uint64(size), seen: make([]bool, tx.Size()/size)}
	return p.walk(uint64(tx.Cursor().Bucket().Root()))
}

type pages struct {
	file *os.File
	size uint64 // of one page
	seen []bool // by page id
}

func invalidPage(id uint64) error { return fmt.Errorf("page %d is invalid", id) }

// read returns a page with its further pages. Each page may be read once.
func (p pages) read(id uint64) ([]byte, error) {
	head := make([]byte, pageHeaderBytes)
	if _, err := p.file.ReadAt(head, int64(id*p.size)); err != nil || binary.NativeEndian.Uint64(head) != id {
		return nil, invalidPage(id)
	}
	n := 1 + uint64(binary.NativeEndian.Uint32(head[12:]))
	for i := range n {
		if id+i >= uint64(len(p.seen)) || p.seen[id+i] {
			return nil, invalidPage(id)
		}
		p.seen[id+i] = true
	}
	page := make([]byte, n*p.size)
	_, err := p.file.ReadAt(page, int64(id*p.size))
	return page, err
}

func (p pages) walk(id uint64) error {
	page, err := p.read(id)
	if err != nil {
		return err
	}
	kind, count := binary.NativeEndian.Uint16(page[8:]), int(binary.NativeEndian.Uint16(page[10:]))
	if kind != leafPage && (kind != branchPage || count == 0) || pageHeaderBytes+count*elementBytes > len(page) {
		return invalidPage(id)
	}
	var previous []byte
	for i := range count {
		key, child := element(kind, page[pageHeaderBytes+i*elementBytes:])
		if bytes.Compare(key, previous) <= 0 {
			return invalidPage(id)
		}
		previous = key
		if child == 0 {
			continue
		}
		if err := p.walk(child); err != nil {
			return err
		}
	}
	return nil
}

// element decodes the element at the start of rest. key is nil if the element is invalid. child is
// the page that it refers to, or 0.
func element(kind uint16, rest []byte) (key []byte, child uint64) {
	field := func(n int) uint64 { return uint64(binary.NativeEndian.Uint32(rest[4*n:])) }
	if kind == branchPage { // offset of the key, its length, the page
		child = binary.NativeEndian.Uint64(rest[8:])
		if child == 0 || field(0)+field(1) > uint64(len(rest)) {
			return nil, 0
		}
		return rest[field(0):][:field(1)], child
	}
	// flags, offset of the key, its length, the length of the value that follows it
	bucket, value, length := field(0)&bucketElement != 0, field(1)+field(2), field(3)
	if value+length > uint64(len(rest)) || bucket && length < 8 {
		return nil, 0
	}
	if bucket {
		child = binary.NativeEndian.Uint64(rest[value:])
	}
	return rest[field(1):value], child
}
