package state

import (
	"cmp"
	"hash/crc64"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// snapshotMagic is at the start of every snapshot. The version of the rest is in snapshotHeader.
const snapshotMagic = "KILONOVA"

// SnapshotVersion is the format that Persist writes and Restore reads.
const SnapshotVersion = 1

type snapshotHeader struct {
	Version uint32 `codec:"v"`
	Index   uint64 `codec:"i"`
	Tables  int    `codec:"t"`
	Program string `codec:"p,omitempty"` // that has written a dump
}

type tableHeader struct {
	Name  string `codec:"n"`
	Count int    `codec:"c"`
	Trees int    `codec:"t,omitempty"` // that follow the entities in a dump
}

var crcTable = crc64.MakeTable(crc64.ECMA)

// Persist implements Reader. Equal states at the same index produce equal bytes, because tables and
// entities are sorted and the encoding is canonical.
func (m *view) Persist(w io.Writer) error {
	return m.write(w, snapshotHeader{Version: SnapshotVersion}, (*table).persist)
}

// write writes a snapshot or a dump, with the given function for each table.
func (m *view) write(w io.Writer, h snapshotHeader, writeTable func(*table, Reader, *snapshotWriter) error) error {
	out := &snapshotWriter{w: w, buffer: []byte(snapshotMagic)}
	tables := written(m)
	h.Index, h.Tables = m.index, len(tables)
	if err := out.encode(&h); err != nil {
		return err
	}
	for _, t := range tables {
		if err := writeTable(t, m, out); err != nil {
			return err
		}
	}
	if err := out.flush(); err != nil {
		return err
	}
	return cmp.Or(out.encode(new(out.sum)), out.flush())
}

// persist writes the table to a snapshot: a tableHeader, then the entities in the order of their
// ids.
func (t *table) persist(r Reader, w *snapshotWriter) error {
	err := w.encode(&tableHeader{Name: t.name, Count: t.len(r)})
	if c := t.in(r.view()); c != nil && err == nil {
		c.rows.each(btree.Range{}, func(v any) bool {
			err = w.encode(v)
			return err == nil
		}, func(packed string) bool {
			w.buffer = msgpack.AppendPacked(w.buffer, t.typ, packed)
			err = w.flushIfFull()
			return err == nil
		})
	}
	return err
}

// chunkBytes is how much of a snapshot is written, or decoded by one goroutine, at a time.
const chunkBytes = 256 << 10

// snapshotWriter encodes values, and computes the checksum of what it has written.
type snapshotWriter struct {
	w      io.Writer
	buffer []byte
	sum    uint64
}

func (w *snapshotWriter) encode(v any) (err error) {
	if w.buffer, err = msgpack.Append(w.buffer, v); err != nil {
		return err
	}
	return w.flushIfFull()
}

func (w *snapshotWriter) flushIfFull() error {
	if len(w.buffer) < chunkBytes {
		return nil
	}
	return w.flush()
}

func (w *snapshotWriter) flush() error {
	w.sum = crc64.Update(w.sum, crcTable, w.buffer)
	_, err := w.w.Write(w.buffer)
	w.buffer = w.buffer[:0]
	return err
}

// founding has the tables of the first version. They are always written. Newer tables are written
// only if they have entries, so that older versions can read the snapshots of clusters that do not
// use them.
var founding = []string{"claims", "cluster", "counters", "domains", "evaluations", "flavors", "grants", "host_usages",
	"hosts", "images", "instances", "keypairs",
	"operations", "projects", "quota_usages", "quotas", "revocations", "roles", "token_keys", "users"}

// written returns the tables that a snapshot of r includes.
func written(r Reader) []*table {
	var out []*table
	for _, name := range TableNames() {
		if t := tables[name]; slices.Contains(founding, name) || t.len(r) > 0 {
			out = append(out, t)
		}
	}
	return out
}
