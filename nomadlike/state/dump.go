package state

import (
	"cmp"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// A dump is a snapshot that has large tables as they are in memory. Such a table has only its decoded
// entities in the usual form. Blocks follow them: the msgpack.Shape of its type, the leaves with its packed
// entities, and those of each index.
//
// The program that has written a dump takes the leaves as they are. Any other may have other fields and
// indexes. It converts the entities with the shape and builds the indexes again.

// dumpVersion is the format of a dump.
const dumpVersion = 2

// Program returns a text that differs between any two programs. It is called only for a dump.
type Program func() string

// Dump writes a state for Store.Load. For a large state it is several times as fast as Persist, and so is
// Load. Unlike with Persist, the bytes differ between servers.
func Dump(r Reader, w io.Writer, this Program) error {
	if !slices.ContainsFunc(numbered, func(t *table) bool { return t.hasPacked(r) }) {
		return r.Persist(w)
	}
	return r.view().write(w, snapshotHeader{Version: dumpVersion, Program: this()}, (*table).dump)
}

// Load is Restore that also accepts a dump. It must be one that a server has written: Load detects damage,
// but not a forged content.
func (s *Store) Load(r io.Reader, this Program) error { return s.restore(r, dumpVersion, this) }

func (t *table) hasPacked(r Reader) bool {
	c := t.in(r.view())
	return c != nil && btree.Len(&c.rows.packed) > 0
}

// dump writes the table to a dump.
func (t *table) dump(r Reader, w *snapshotWriter) error {
	if !t.hasPacked(r) {
		return t.persist(r, w)
	}
	c := t.in(r.view())
	err := w.encode(&tableHeader{Name: t.name, Count: btree.Len(&c.rows.decoded), Trees: 1 + len(c.indexes)})
	btree.Each(&c.rows.decoded, btree.Range{}, func(_ btree.Key, v any) bool {
		err = cmp.Or(err, w.encode(v))
		return err == nil
	})
	shape, shapeErr := msgpack.Encode(msgpack.ShapeOf(t.typ))
	if err := cmp.Or(err, shapeErr, w.flush()); err != nil {
		return err
	}
	blocks := blockWriter{w: w.w, block: shape}
	blocks.flush()
	writeTree(&blocks, &c.rows.packed)
	for i := range c.indexes {
		writeTree(&blocks, &c.indexes[i])
	}
	return blocks.err
}

// load reads a table that has trees from a dump.
func (t *table) load(into *view, r *snapshotReader, h tableHeader) error {
	parts, err := t.decodeParts(r, h.Count, false)
	if err != nil {
		return err
	}
	blocks := &blockReader{r: r}
	var shape msgpack.Shape
	if err := msgpack.Decode(blocks.next(), &shape); blocks.err != nil || err != nil {
		return cmp.Or(blocks.err, err)
	}
	if r.foreign {
		converted, err := t.convert(blocks, shape, h.Trees)
		if err != nil {
			return err
		}
		return t.build(into, append(parts, converted...))
	}
	c := t.newContent(into)
	c.rows.decoded, _ = btree.Build(gather(parts, func(p *part) []btree.Item[any] { return p.decoded }))
	c.rows.packed = readTree[string](blocks)
	for i := range c.indexes {
		c.indexes[i] = readTree[struct{}](blocks)
	}
	return blocks.err
}

// convert reads the packed entities that another program has written, and skips its other trees.
func (t *table) convert(blocks *blockReader, shape msgpack.Shape, trees int) (parts []*part, _ error) {
	work, expand := newWork(), shape.Expander()
	for block := range blocks.tree {
		var rows []string
		for leaf := range leavesOf[string](block) {
			rows = append(rows, leaf.Values...)
		}
		encoded := func(yield func([]byte) bool) {
			var buffer []byte
			for _, row := range rows {
				if buffer = expand(buffer[:0], row); !yield(buffer) {
					return
				}
			}
		}
		p := new(part)
		parts = append(parts, p)
		work.Go(func() error { return t.decodePart(p, encoded, true) })
	}
	for range trees - 1 {
		for range blocks.tree { // an index
		}
	}
	return parts, cmp.Or(blocks.err, work.Wait())
}
