package state

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
)

// A block of a dump has a head with the length of its data, the CRC-32C of the data, and that of these
// two. So nothing damaged is ever interpreted. The checksum at the end of the dump leaves blocks out.
//
// A tree is a series of blocks of leaves, and then an empty one. A leaf is the number of its items, the
// length of its keys, and the keys. If its values are strings, their lengths follow, and then their bytes.
// These numbers are unsigned varints.

const blockHead = 12

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// blockWriter writes blocks. It does nothing after an error.
type blockWriter struct {
	w     io.Writer
	block []byte
	err   error
}

// flush ends the present block.
func (w *blockWriter) flush() {
	head := binary.BigEndian.AppendUint32(nil, uint32(len(w.block)))
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(w.block, castagnoli))
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(head, castagnoli))
	for _, part := range [][]byte{head, w.block} {
		if w.err == nil {
			_, w.err = w.w.Write(part)
		}
	}
	w.block = w.block[:0]
}

// leafValue is the value of a packed entity, or of an entry in an index.
type leafValue interface{ string | struct{} }

func writeTree[V leafValue](w *blockWriter, tree *btree.Tree[V]) {
	for leaf := range btree.Leaves(tree) {
		b := binary.AppendUvarint(w.block, uint64(len(leaf.Values)))
		b = append(binary.AppendUvarint(b, uint64(len(leaf.Keys))), leaf.Keys...)
		rows, _ := any(&leaf.Values).(*[]string)
		if rows != nil {
			b = appendRows(b, *rows)
		}
		if w.block = b; len(b) >= chunkBytes {
			w.flush()
		}
		if w.err != nil {
			return
		}
	}
	if len(w.block) > 0 {
		w.flush()
	}
	w.flush()
}

func appendRows(b []byte, rows []string) []byte {
	for _, row := range rows {
		b = binary.AppendUvarint(b, uint64(len(row)))
	}
	for _, row := range rows {
		b = append(b, row...)
	}
	return b
}

// blockReader reads blocks. It returns none after an error.
type blockReader struct {
	r      *snapshotReader
	buffer []byte
	err    error
}

// next returns the data of a block, which are valid until the next call.
func (r *blockReader) next() []byte {
	head := r.read(blockHead)
	if r.err != nil || !r.matches(head[:8], binary.BigEndian.Uint32(head[8:])) {
		return nil
	}
	size, sum := binary.BigEndian.Uint32(head), binary.BigEndian.Uint32(head[4:])
	if data := r.read(int(size)); r.err == nil && r.matches(data, sum) {
		return data
	}
	return nil
}

func (r *blockReader) read(n int) []byte {
	if r.err != nil {
		return nil
	}
	r.buffer = slices.Grow(r.buffer[:0], n)[:n]
	had := copy(r.buffer, r.r.rest)
	r.r.rest = r.r.rest[had:]
	if _, r.err = io.ReadFull(r.r.r, r.buffer[had:]); r.err == io.EOF {
		r.err = io.ErrUnexpectedEOF
	}
	return r.buffer
}

func (r *blockReader) matches(data []byte, sum uint32) bool {
	if crc32.Checksum(data, castagnoli) != sum {
		r.err = errors.New("damaged snapshot: the checksum of a block does not match")
	}
	return r.err == nil
}

// tree iterates over the blocks of the next tree.
func (r *blockReader) tree(yield func([]byte) bool) {
	for block := r.next(); len(block) > 0 && yield(block); {
		block = r.next()
	}
}

func readTree[V leafValue](r *blockReader) btree.Tree[V] {
	var b btree.Builder[V]
	for block := range r.tree {
		for leaf := range leavesOf[V](block) {
			b.Add(leaf)
		}
	}
	return b.Tree()
}

// leavesOf iterates over copies of the leaves in a block. The packed entities of a leaf share one
// allocation, which stays until the last of them is written again.
func leavesOf[V leafValue](block []byte) iter.Seq[btree.Leaf[V]] {
	return func(yield func(btree.Leaf[V]) bool) {
		for in := leafReader(block); len(in) > 0; {
			values := make([]V, in.number())
			keys := in.text(in.number())
			if rows, _ := any(&values).(*[]string); rows != nil {
				in.rows(*rows)
			}
			if !yield(btree.Leaf[V]{Keys: keys, Values: values}) {
				return
			}
		}
	}
}

// leafReader has the rest of a block.
type leafReader []byte

func (r *leafReader) number() int {
	n, size := binary.Uvarint(*r)
	*r = (*r)[size:]
	return int(n)
}

func (r *leafReader) text(n int) string {
	text := string((*r)[:n])
	*r = (*r)[n:]
	return text
}

func (r *leafReader) rows(into []string) {
	lengths, total := *r, 0
	for range into {
		total += r.number()
	}
	all := r.text(total)
	for i := range into {
		n := lengths.number()
		into[i], all = all[:n], all[n:]
	}
}
