package state

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// entity is implemented by all stored records, through the embedded structs.Meta.
type entity interface{ GetMeta() *structs.Meta }

// table implements Table. It has no type parameter, because Go would compile it again for each entity
// type. An entity is a pointer in an interface, and a missing one is the nil interface.
type table struct {
	name    string
	number  int          // its position in view.tables
	typ     reflect.Type // of the struct that its entities point to
	id      func(any) []string
	indexes []index
	packs   bool
}

var (
	tables   = map[string]*table{} // by their names
	numbered []*table
	packing  []*table // see Table.Packed
)

func (t *table) register() *table {
	if tables[t.name] != nil {
		panic("state: table registered twice: " + t.name)
	}
	if _, ok := t.newEntity().(entity); !ok {
		panic("state: the entity does not embed structs.Meta: " + t.name)
	}
	t.number = len(tables)
	tables[t.name], numbered = t, append(numbered, t)
	return t
}

func (t *table) newEntity() any { return reflect.New(t.typ).Interface() }

// TableNames returns the names of all tables, sorted. They are the names used in snapshots.
func TableNames() []string { return slices.Sorted(maps.Keys(tables)) }

// content is one version of a table. It does not change after its transaction has ended.
type content struct {
	version Version
	rows    rows
	indexes []entries
	writer  uint64 // number of the transaction that has made it
	scans   int    // running in that transaction, which must not see its later writes
	recent  recent // of that transaction
}

// Version identifies the content of a table in a snapshot: every commit that changes the table changes
// it. Caches compare it to find out whether they are stale. It is 0 for a table that was never written.
type Version uint64

// serials numbers versions and transactions. The numbers are of no use in another process.
var serials atomic.Uint64

// in returns the table's content in a view, or nil if it was never written. In a transaction it
// flushes the pending write first.
func (t *table) in(m *view) *content {
	if m.writer != 0 {
		t.flush(m)
	}
	return t.unflushed(m)
}

// unflushed is like in, but the trees of the result may lack a write: see recent.
func (t *table) unflushed(m *view) *content { return m.tables[t.number] }

func (t *table) len(r Reader) int {
	m := r.view()
	m.watchTable(t.number)
	if c := t.in(m); c != nil {
		return c.rows.len()
	}
	return 0
}

func (t *table) find(r Reader, id string, rest []string) any {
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
	return t.private(m, t.get(m, c, key))
}

// get returns an entity by its stored id, or nil. c is the table's content in m. It flushes a
// pending write of another entity.
func (t *table) get(m *view, c *content, id string) any {
	if c.writer == m.writer {
		if !c.recent.is(id) {
			t.flush(m)
			c.recent.set(id, c.rows.get(t, id))
		}
		return c.recent.entity
	}
	if m.unpacked == nil || btree.Len(&c.rows.packed) == 0 {
		return c.rows.get(t, id)
	}
	v, known := m.unpacked[rowID{t.number, id}]
	if !known {
		v = c.rows.get(t, id)
		m.unpacked[rowID{t.number, strings.Clone(id)}] = v // id may be from asString
	}
	return v
}

func (t *table) scanPrefix(r Reader, index string, prefix []string, yield func(any) bool) {
	var buffer keyBuffer
	t.scan(r.view(), index, t.beginningWith(buffer[:0], prefix), yield)
}

func (t *table) first(r Reader, index string, prefix []string) any {
	var buffer keyBuffer
	return t.firstIn(r, index, t.beginningWith(buffer[:0], prefix))
}

func (t *table) firstIn(r Reader, index string, keys btree.Range) (first any) {
	t.scan(r.view(), index, keys, func(v any) bool {
		first = v
		return false
	})
	return first
}

func (t *table) count(r Reader, index string, prefix []string) int {
	m := r.view()
	m.watchTable(t.number)
	if c := t.in(m); c != nil {
		return btree.Count(&c.indexes[t.position(index)], t.beginningWith(nil, prefix))
	}
	return 0
}

func (t *table) position(index string) int {
	for i := range t.indexes {
		if t.indexes[i].name == index {
			return i
		}
	}
	panic("state: table " + t.name + " has no index " + index)
}

func (t *table) scan(m *view, index string, keys btree.Range, yield func(any) bool) {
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
		c.rows.each(keys, func(v any) bool { return yield(t.private(m, v)) },
			func(packed string) bool { return yield(t.unpack(packed)) })
		return
	}
	btree.Each(&c.indexes[t.position(index)], keys, func(entry btree.Key, _ struct{}) bool {
		var buffer keyBuffer
		return yield(t.private(m, t.get(m, c, asString(idIn(entry.Append(buffer[:0]))))))
	})
}

func (t *table) put(tx *Txn, v any) {
	m, change := v.(entity).GetMeta(), Change{Table: t.name, After: v}
	created := tx.now.index
	if old := t.write(tx, t.id(v), v); old != nil {
		change.Before, created = old, old.(entity).GetMeta().CreateIndex
	}
	m.CreateIndex, m.ModifyIndex = created, tx.now.index
	tx.journal = append(tx.journal, change)
}

func (t *table) delete(tx *Txn, id []string) any {
	if t.find(tx, id[0], id[1:]) == nil {
		return nil
	}
	old := t.write(tx, id, nil)
	tx.journal = append(tx.journal, Change{Table: t.name, Before: old})
	for _, hook := range deleteHooks[t.name] {
		hook(tx, slices.Clone(id)) // a copy, so that the id of other tables stays on the stack
	}
	return t.private(&tx.now, old)
}

func (t *table) undo(tx *Txn, c Change) {
	if c.Before != nil {
		t.write(tx, t.id(c.Before), c.Before)
	} else {
		t.write(tx, t.id(c.After), nil)
	}
}

// write stores an entity, or removes it if v is nil. It returns the previous one, or nil.
func (t *table) write(tx *Txn, id []string, v any) (old any) {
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
func (t *table) writeTrees(m *view, c *content, id string, v any) (old any) {
	old = c.rows.write(t, id, v)
	for i := range t.indexes {
		t.indexes[i].update(&c.indexes[i], id, old, v, &m.store.keys)
	}
	return old
}

// writable returns a content that only the transaction of m reads, and that no scan is reading.
func (t *table) writable(m *view) *content {
	old := t.unflushed(m)
	if old != nil && old.writer == m.writer && old.scans == 0 {
		return old
	}
	c := t.newContent(m)
	if old != nil { // it has no pending write, because Commit and scan flush
		c.rows = old.rows.clone()
		for i := range old.indexes {
			c.indexes[i] = btree.Clone(&old.indexes[i])
		}
	}
	return c
}

// newContent empties the table in the view of a transaction.
func (t *table) newContent(m *view) *content {
	c := &content{version: Version(serials.Add(1)), indexes: make([]entries, len(t.indexes)), writer: m.writer}
	m.tables[t.number] = c
	return c
}
