package consensus

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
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

// page reads parts of a page. Its further pages hold mostly values, which the check does not need.
type page struct {
	*io.SectionReader
	first []byte
}

// part returns n bytes at an offset, or nil if they are not within the page.
func (p page) part(offset, n uint64) []byte {
	if offset+n <= uint64(len(p.first)) {
		return p.first[offset:][:n]
	}
	if offset+n > uint64(p.Size()) {
		return nil
	}
	b := make([]byte, n)
	if _, err := p.ReadAt(b, int64(offset)); err != nil {
		return nil
	}
	return b
}

// open returns a page with its further pages. Each page may be opened once.
func (p pages) open(id uint64) (page, error) {
	first := make([]byte, p.size)
	if _, err := p.file.ReadAt(first, int64(id*p.size)); err != nil || binary.NativeEndian.Uint64(first) != id {
		return page{}, invalidPage(id)
	}
	n := 1 + uint64(binary.NativeEndian.Uint32(first[12:]))
	for i := range n {
		if id+i >= uint64(len(p.seen)) || p.seen[id+i] {
			return page{}, invalidPage(id)
		}
		p.seen[id+i] = true
	}
	return page{io.NewSectionReader(p.file, int64(id*p.size), int64(n*p.size)), first}, nil
}

func (p pages) walk(id uint64) error {
	page, err := p.open(id)
	if err != nil {
		return err
	}
	kind, count := binary.NativeEndian.Uint16(page.first[8:]), binary.NativeEndian.Uint16(page.first[10:])
	if kind != leafPage && (kind != branchPage || count == 0) {
		return invalidPage(id)
	}
	var previous []byte
	for i := range uint64(count) {
		key, child := page.element(kind, pageHeaderBytes+i*elementBytes)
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

// element decodes the element at an offset. key is nil if the element is invalid. child is the page
// that it refers to, or 0.
func (p page) element(kind uint16, at uint64) (key []byte, child uint64) {
	head := p.part(at, elementBytes)
	if head == nil {
		return nil, 0
	}
	field := func(n int) uint64 { return uint64(binary.NativeEndian.Uint32(head[4*n:])) }
	if kind == branchPage { // offset of the key, its length, the page
		if child = binary.NativeEndian.Uint64(head[8:]); child == 0 {
			return nil, 0
		}
		return p.part(at+field(0), field(1)), child
	}
	// flags, offset of the key, its length, the length of the value that follows it
	value, length := at+field(1)+field(2), field(3)
	if value+length > uint64(p.Size()) {
		return nil, 0
	}
	if field(0)&bucketElement != 0 {
		root := p.part(value, 8)
		if length < 8 || root == nil {
			return nil, 0
		}
		child = binary.NativeEndian.Uint64(root)
	}
	return p.part(at+field(1), field(2)), child
}
