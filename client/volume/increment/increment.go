package increment

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// record is a changed range. Records follow the header of an increment, each with its data unless that is
// zeros.
type record struct {
	Extent
	Zero bool
}

// writer joins adjacent chunks to records.
type writer struct {
	w    *bufio.Writer
	last record // not yet written
	data []byte // of last
}

func newWriter(w io.Writer) *writer { return &writer{w: bufio.NewWriter(w)} }

// add appends a chunk. data is nil for zeros.
func (w *writer) add(offset, length int64, data []byte) {
	if zero := data == nil; offset != w.last.Offset+w.last.Length || zero != w.last.Zero || len(w.data) >= maxTransfer {
		w.flush()
		w.last = record{Extent{offset, 0}, zero}
	}
	w.last.Length, w.data = w.last.Length+length, append(w.data, data...)
}

func (w *writer) flush() {
	if w.last.Length > 0 {
		_ = binary.Write(w.w, binary.BigEndian, w.last)
		_, _ = w.w.Write(w.data)
	}
	w.data = w.data[:0]
}

// close returns the first error of all writes.
func (w *writer) close() error {
	w.flush()
	return w.w.Flush()
}

// Target is a disk that an increment is applied to.
type Target interface {
	Write(p []byte, offset int64) error
	Zero(offset, length int64) error
}

// Apply changes a disk of capacity bytes, whose first parentSize bytes have the state of the increment's
// parent. It returns the number of bytes that have the new state. Other data than an increment that fits is
// KindInvalid.
func Apply(increment io.Reader, to Target, parentSize, capacity int64) (size int64, err error) {
	r := bufio.NewReader(increment)
	if size, err = readHeader(r, incrementMagic); err != nil {
		return 0, err
	}
	if size < parentSize || size > capacity {
		return 0, structs.Errorf(structs.KindInvalid, "the backup has %d bytes (want %d to %d)", size, parentSize,
			capacity)
	}
	err = to.Zero(parentSize, size-parentSize)
	for buffer := make([]byte, maxTransfer); err == nil; {
		var c record
		switch err = binary.Read(r, binary.BigEndian, &c); {
		case errors.Is(err, io.EOF):
			return size, nil
		case err != nil, c.Offset < 0, c.Length <= 0, c.Length > size-c.Offset, !c.Zero && c.Length > maxTransfer:
			err = structs.Errorf(structs.KindInvalid, "the backup has an invalid record at the offset %d", c.Offset)
		case c.Zero:
			err = to.Zero(c.Offset, c.Length)
		default:
			if _, err = io.ReadFull(r, buffer[:c.Length]); err == nil {
				err = to.Write(buffer[:c.Length], c.Offset)
			}
		}
	}
	return 0, err
}
