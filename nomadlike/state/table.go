package state

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// entity is implemented by all stored records, through the embedded structs.Meta.
type entity interface{ GetMeta() *structs.Meta }

// Table is one replicated table of entities of type T.
type Table[T any] struct {
	name    string
	number  int // its position in view.tables
	id      func(*T) []string
	indexes []Index[T]
	packs   bool
}

// anyTable is a Table of any entity type.
type anyTable interface {
	tableName() string
	Len(r Reader) int
	touch(tx *Txn)
	flush(m *view)
	pack(m *view)
	undo(tx *Txn, c Change)
	persist(r Reader, w *snapshotWriter) error
	restore(into *view, r *snapshotReader, n int) error
	hasPacked(r Reader) bool
	dump(r Reader, w *snapshotWriter) error
	load(into *view, r *snapshotReader, h tableHeader) error
}

var (
	tables   = map[string]anyTable{} // by their names
	numbered []anyTable
	packing  []anyTable // see Table.Packed
)

// NewTable registers a table and includes it in snapshots. It must be called during the
// initialization of a package. name and the codec tags of T are part of the snapshot format and
// must never change. NewTable panics if the name is taken.
func NewTable[T any](name string, id func(*T) []string, indexes ...Index[T]) *Table[T] {
	if tables[name] != nil {
		panic("state: table registered twice: " + name)
	}
	if _, ok := any(new(T)).(entity); !ok {
		panic("state: the entity does not embed structs.Meta: " + name)
	}
	t := &Table[T]{name: name, number: len(tables), id: id, indexes: indexes}
	tables[name], numbered = t, append(numbered, t)
	return t
}

// TableNames returns the names of all tables, sorted. They are the names used in snapshots.
func TableNames() []string { return slices.Sorted(maps.Keys(tables)) }

func (t *Table[T]) tableName() string { return t.name }

// content is one version of a table. It does not change after its transaction has ended.
type content[T any] struct {
	version Version
	rows    rows[T]
	indexes []entries
	writer  uint64    // number of the transaction that has made it
	scans   int       // running in that transaction, which must not see its later writes
	recent  recent[T] // of that transaction
}

// anyContent is a content of any entity type.
type anyContent interface {
	contentVersion() Version
	row(id string) any
}

func (c *content[T]) contentVersion() Version { return c.version }

func (c *content[T]) row(id string) any { return c.rows.identity(id) }

// Version identifies the content of a table in a snapshot: every commit that changes the table changes
// it. Caches compare it to find out whether they are stale. It is 0 for a table that was never written.
type Version uint64

// serials numbers versions and transactions. The numbers are of no use in another process.
var serials atomic.Uint64

// in returns the table's content in a view, or nil if it was never written. In a transaction it
// flushes the pending write first.
func (t *Table[T]) in(m *view) *content[T] {
	if m.writer != 0 {
		t.flush(m)
	}
	return t.unflushed(m)
}

// unflushed is like in, but the trees of the result may lack a write: see recent.
func (t *Table[T]) unflushed(m *view) *content[T] {
	c, _ := m.tables[t.number].(*content[T])
	return c
}

// Version returns the version of the table. r must not be a Txn.
func (t *Table[T]) Version(r Reader) Version { return r.view().version(t.number) }

// Len returns the number of entities.
func (t *Table[T]) Len(r Reader) int {
	m := r.view()
	m.watchTable(t.number)
	if c := t.in(m); c != nil {
		return c.rows.len()
	}
	return 0
}

// Get returns the entity with the given id, or nil. rest has any further components of the id.
// id is not part of rest, because variadic arguments from other packages escape to the heap.
func (t *Table[T]) Get(r Reader, id string, rest ...string) *T {
	m := r.view()
	c := t.unflushed(m)
	if c == nil && m.watch == nil {
		return nil
	}
	key := id
	if t.packs || len(rest) > 0 {
		var buffer keyBuffer
		key = asString(t.appendStored(buffer[:0], append(append(make([]string, 0, 4), id), rest...)))
	}
	if m.watchRow(t.number, key); c == nil {
		return nil
	}
	return t.get(m, c, key)
}

// get returns an entity by its stored id, or nil. c is the table's content in m. It flushes a
// pending write of another entity.
func (t *Table[T]) get(m *view, c *content[T], id string) *T {
	if c.writer == m.writer {
		if !c.recent.is(id) {
			t.flush(m)
			c.recent.set(id, c.rows.get(id))
		}
		return c.recent.entity
	}
	if m.unpacked == nil || c.rows.packed.Len() == 0 {
		return c.rows.get(id)
	}
	v, known := m.unpacked[rowID{t.number, id}].(*T)
	if !known {
		v = c.rows.get(id)
		m.unpacked[rowID{t.number, strings.Clone(id)}] = v // id may be from asString
	}
	return v
}

// All iterates over all entities in the order of their ids.
func (t *Table[T]) All(r Reader) iter.Seq[*T] { return t.Scan(r, "id") }

// Scan iterates over the entities whose key in an index begins with the given components, in the
// order of the keys. The index "id" is that of the ids. In a transaction, a scan does not see the
// writes that are made while it runs. The iterator keeps prefix.
func (t *Table[T]) Scan(r Reader, index string, prefix ...string) iter.Seq[*T] {
	// With nothing else here, the compiler inlines Scan, and the caller's loop needs no allocation.
	return func(yield func(*T) bool) { t.scanPrefix(r, index, prefix, yield) }
}

func (t *Table[T]) scanPrefix(r Reader, index string, prefix []string, yield func(*T) bool) {
	var buffer keyBuffer
	t.scan(r.view(), index, t.beginningWith(buffer[:0], prefix), yield)
}

// ScanFrom iterates over an index from the first key that is not below from.
func (t *Table[T]) ScanFrom(r Reader, index string, from ...string) iter.Seq[*T] {
	keys := btree.Range{From: t.stored(from)}
	return func(yield func(*T) bool) { t.scan(r.view(), index, keys, yield) }
}

// First returns the first entity of Scan, or nil.
func (t *Table[T]) First(r Reader, index string, prefix ...string) *T {
	var buffer keyBuffer
	return t.firstIn(r, index, t.beginningWith(buffer[:0], prefix))
}

func (t *Table[T]) firstIn(r Reader, index string, keys btree.Range) (first *T) {
	t.scan(r.view(), index, keys, func(v *T) bool {
		first = v
		return false
	})
	return first
}

// Count returns the number of entities that Scan returns for a secondary index. It is about a hundred
// times as fast, because it does not read them.
func (t *Table[T]) Count(r Reader, index string, prefix ...string) int {
	m := r.view()
	m.watchTable(t.number)
	if c := t.in(m); c != nil {
		return c.indexes[t.position(index)].Count(t.beginningWith(nil, prefix))
	}
	return 0
}

func (t *Table[T]) position(index string) int {
	for i := range t.indexes {
		if t.indexes[i].name == index {
			return i
		}
	}
	panic("state: table " + t.name + " has no index " + index)
}

func (t *Table[T]) scan(m *view, index string, keys btree.Range, yield func(*T) bool) {
	m.watchTable(t.number)
	c := t.in(m)
	if c == nil {
		return
	}
	if c.writer == m.writer {
		c.scans++
		defer func() { c.scans-- }()
	}
	if index == "id" {
		c.rows.each(keys, yield, func(packed string) bool { return yield(unpack[T](packed)) })
		return
	}
	c.indexes[t.position(index)].Each(keys, func(entry btree.Key, _ struct{}) bool {
		var buffer keyBuffer
		return yield(t.get(m, c, asString(idIn(entry.Append(buffer[:0])))))
	})
}

// Put stores v and sets its log indexes. v must be a new entity or a copy, because readers share it
// from now on.
func (t *Table[T]) Put(tx *Txn, v *T) {
	m, change := any(v).(entity).GetMeta(), Change{Table: t.name, After: v}
	created := tx.now.index
	if old := t.write(tx, t.id(v), v); old != nil {
		change.Before, created = old, any(old).(entity).GetMeta().CreateIndex
	}
	m.CreateIndex, m.ModifyIndex = created, tx.now.index
	tx.journal = append(tx.journal, change)
}

// Delete removes the entity with the given id and returns it, or nil if there is none.
func (t *Table[T]) Delete(tx *Txn, id ...string) *T {
	if t.Get(tx, id[0], id[1:]...) == nil {
		return nil
	}
	old := t.write(tx, id, nil)
	tx.journal = append(tx.journal, Change{Table: t.name, Before: old})
	return old
}

func (t *Table[T]) undo(tx *Txn, c Change) {
	if old, ok := c.Before.(*T); ok {
		t.write(tx, t.id(old), old)
	} else {
		t.write(tx, t.id(c.After.(*T)), nil)
	}
}

// write stores an entity, or removes it if v is nil. It returns the previous one, or nil.
func (t *Table[T]) write(tx *Txn, id []string, v *T) (old *T) {
	var buffer keyBuffer
	c, key := t.writable(&tx.now), asString(t.appendStored(buffer[:0], id))
	if c.recent.is(key) {
		old = c.recent.entity
		c.recent.entity, c.recent.pending = v, true
		return old
	}
	t.flush(&tx.now)
	c.recent.set(key, v)
	return t.writeTrees(&tx.now, c, key, v)
}

// writeTrees writes the row and the indexes of an entity. c is the table's content in m.
func (t *Table[T]) writeTrees(m *view, c *content[T], id string, v *T) (old *T) {
	old = c.rows.write(id, v)
	for i := range t.indexes {
		t.indexes[i].update(&c.indexes[i], id, old, v, &m.store.keys)
	}
	return old
}

// writable returns a content that only the transaction of m reads, and that no scan is reading.
func (t *Table[T]) writable(m *view) *content[T] {
	old := t.unflushed(m)
	if old != nil && old.writer == m.writer && old.scans == 0 {
		return old
	}
	c := t.newContent(m)
	if old != nil { // it has no pending write, because Commit and scan flush
		c.rows = old.rows.clone()
		for i := range old.indexes {
			c.indexes[i] = old.indexes[i].Clone()
		}
	}
	return c
}

// newContent empties the table in the view of a transaction.
func (t *Table[T]) newContent(m *view) *content[T] {
	c := &content[T]{version: Version(serials.Add(1)), indexes: make([]entries, len(t.indexes)), writer: m.writer}
	m.tables[t.number] = c
	return c
}
