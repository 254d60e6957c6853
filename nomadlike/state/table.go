package state

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/hashicorp/go-memdb"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// entity is implemented by all stored records, through the embedded structs.Meta.
type entity interface{ GetMeta() *structs.Meta }

// Index is a secondary index of a table.
//
// Keys returns the components of an entity's key, or nil if the entity is not in the index. In the
// stored key, a zero byte follows each component. So a scan for the first components does not find
// keys that merely begin with the same letters. Entities with equal keys are sorted by their ids.
type Index[T any] struct {
	Name string
	Keys func(*T) []string
	// Lists returns several keys of an entity, and replaces Keys. A scan returns an entity once for
	// each of its keys that match.
	Lists func(*T) [][]string
}

// NewIndex returns an index for NewTable.
func NewIndex[T any](name string, keys func(*T) []string) Index[T] {
	return Index[T]{Name: name, Keys: keys}
}

// NewListIndex returns an index by the elements of a list, such as the addresses of a port.
func NewListIndex[T any](name string, lists func(*T) [][]string) Index[T] {
	return Index[T]{Name: name, Lists: lists}
}

// Table is one replicated table of entities of type T.
type Table[T any] struct {
	name string
	id   func(*T) []string
}

// anyTable is a Table of any entity type.
type anyTable interface {
	tableName() string
	empty(r Reader) bool
	touch(tx *Txn)
	persist(r Reader, enc encoder) error
	restore(tx *memdb.Txn, dec decoder, n int) error
}

type encoder interface{ Encode(v any) error }
type decoder interface{ Decode(v any) error }

var (
	schema = &memdb.DBSchema{Tables: map[string]*memdb.TableSchema{}}
	tables []anyTable // sorted by name, so that equal states have equal snapshots
)

// NewTable registers a table and includes it in snapshots. It must be called during the
// initialization of a package. name and the codec tags of T are part of the snapshot format and
// must never change. NewTable panics if the name is taken.
func NewTable[T any](name string, id func(*T) []string, indexes ...Index[T]) *Table[T] {
	if _, taken := schema.Tables[name]; taken {
		panic("state: table registered twice: " + name)
	}
	if _, ok := any(new(T)).(entity); !ok {
		panic("state: the entity does not embed structs.Meta: " + name)
	}
	s := &memdb.TableSchema{Name: name, Indexes: map[string]*memdb.IndexSchema{
		"id": {Name: "id", Unique: true, Indexer: indexer[T]{id}},
	}}
	for _, ix := range indexes {
		s.Indexes[ix.Name] = &memdb.IndexSchema{Name: ix.Name, Unique: true, AllowMissing: true,
			Indexer: ix.indexer(id)}
	}
	schema.Tables[name] = s
	t := &Table[T]{name: name, id: id}
	tables = append(tables, t)
	slices.SortFunc(tables, func(a, b anyTable) int {
		if a.tableName() < b.tableName() {
			return -1
		}
		return 1
	})
	return t
}

// withID appends the id to a secondary key, which makes the key unique and the order of the index
// total.
func withID[T any](keys, id func(*T) []string) func(*T) []string {
	return func(v *T) []string {
		k := keys(v)
		if k == nil {
			return nil
		}
		return append(k, id(v)...)
	}
}

// Get returns the entity with the given id, or nil.
func (t *Table[T]) Get(r Reader, id ...string) *T {
	m := r.view()
	ch, raw, err := m.tx.FirstWatch(t.name, "id", id)
	if err != nil {
		panic("state: " + err.Error()) // only a programming error gets here
	}
	m.add(ch)
	if raw == nil {
		return nil
	}
	return raw.(*T)
}

// All iterates over all entities in the order of their ids.
func (t *Table[T]) All(r Reader) iter.Seq[*T] { return t.Scan(r, "id") }

// Scan iterates over the entities whose key in an index begins with the given components, in the
// order of the keys. The index "id" is that of the ids.
func (t *Table[T]) Scan(r Reader, index string, prefix ...string) iter.Seq[*T] {
	if prefix == nil {
		prefix = []string{}
	}
	return func(yield func(*T) bool) {
		m := r.view()
		it, err := m.tx.Get(t.name, index+"_prefix", prefix)
		if err != nil {
			panic("state: " + err.Error())
		}
		m.add(it.WatchCh())
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if !yield(raw.(*T)) {
				return
			}
		}
	}
}

// First returns the first entity of Scan, or nil.
func (t *Table[T]) First(r Reader, index string, prefix ...string) *T {
	for v := range t.Scan(r, index, prefix...) {
		return v
	}
	return nil
}

// ScanFrom iterates over an index from the first key that is not below from. A watching reader
// watches all keys that begin with the first component of from, because memdb cannot watch a lower
// bound.
func (t *Table[T]) ScanFrom(r Reader, index string, from ...string) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		m := r.view()
		if m.watch != nil {
			it, err := m.tx.Get(t.name, index+"_prefix", from[:1])
			if err != nil {
				panic("state: " + err.Error())
			}
			m.add(it.WatchCh())
		}
		it, err := m.tx.LowerBound(t.name, index, from)
		if err != nil {
			panic("state: " + err.Error())
		}
		for raw := it.Next(); raw != nil; raw = it.Next() {
			if !yield(raw.(*T)) {
				return
			}
		}
	}
}

// Version returns a channel that identifies the current content of the table: every change of the
// table replaces it. Caches compare it to find out whether they are stale.
func (t *Table[T]) Version(r Reader) <-chan struct{} {
	it, err := r.view().tx.Get(t.name, "id_prefix", []string{})
	if err != nil {
		panic("state: " + err.Error())
	}
	return it.WatchCh()
}

// Put stores v and sets its log indexes. v must be a new entity or a copy, because readers share it
// from now on.
func (t *Table[T]) Put(tx *Txn, v *T) {
	m := any(v).(entity).GetMeta()
	old := t.Get(tx, t.id(v)...)
	change := Change{Table: t.name, After: v}
	m.CreateIndex = tx.now.index
	if old != nil {
		change.Before = old
		m.CreateIndex = any(old).(entity).GetMeta().CreateIndex
	}
	m.ModifyIndex = tx.now.index
	if err := tx.now.tx.Insert(t.name, v); err != nil {
		panic("state: insert into " + t.name + ": " + err.Error())
	}
	tx.journal = append(tx.journal, change)
}

// Delete removes the entity with the given id and returns it, or nil if there is none.
func (t *Table[T]) Delete(tx *Txn, id ...string) *T {
	old := t.Get(tx, id...)
	if old == nil {
		return nil
	}
	if err := tx.now.tx.Delete(t.name, old); err != nil {
		panic("state: delete from " + t.name + ": " + err.Error())
	}
	tx.journal = append(tx.journal, Change{Table: t.name, Before: old})
	return old
}

// TableNames returns the names of all tables, sorted. They are the names used in snapshots.
func TableNames() []string {
	var names []string
	for _, t := range tables {
		names = append(names, t.tableName())
	}
	return names
}

func (t *Table[T]) tableName() string { return t.name }

func (t *Table[T]) empty(r Reader) bool {
	for range t.All(r) {
		return false
	}
	return true
}

func (x Index[T]) indexer(id func(*T) []string) memdb.Indexer {
	if x.Lists == nil {
		return indexer[T]{withID(x.Keys, id)}
	}
	return listIndexer[T]{indexer[T]{id}, x.Lists}
}

// listIndexer implements memdb.MultiIndexer. The embedded indexer has the key function of the ids.
type listIndexer[T any] struct {
	indexer[T]
	lists func(*T) [][]string
}

func (x listIndexer[T]) FromObject(raw any) (bool, [][]byte, error) {
	v, ok := raw.(*T)
	if !ok {
		return false, nil, fmt.Errorf("state: wrong type %T in table", raw)
	}
	var keys [][]byte
	for _, k := range x.lists(v) {
		keys = append(keys, joinKey(slices.Concat(k, x.keys(v))))
	}
	return len(keys) > 0, keys, nil
}

// indexer implements memdb.Indexer and memdb.PrefixIndexer with a key function.
type indexer[T any] struct{ keys func(*T) []string }

func (x indexer[T]) FromObject(raw any) (bool, []byte, error) {
	v, ok := raw.(*T)
	if !ok {
		return false, nil, fmt.Errorf("state: wrong type %T in table", raw)
	}
	k := x.keys(v)
	if k == nil {
		return false, nil, nil
	}
	return true, joinKey(k), nil
}

func (x indexer[T]) FromArgs(args ...any) ([]byte, error) { return argKey(args) }

func (x indexer[T]) PrefixFromArgs(args ...any) ([]byte, error) { return argKey(args) }

func argKey(args []any) ([]byte, error) {
	k, ok := args[0].([]string)
	if !ok || len(args) != 1 {
		return nil, fmt.Errorf("state: invalid key %v (want one []string)", args)
	}
	return joinKey(k), nil
}

// joinKey returns the stored form of a key (see Index).
func joinKey(k []string) []byte {
	n := 0
	for _, s := range k {
		n += len(s) + 1
	}
	b := make([]byte, 0, n)
	for _, s := range k {
		b = append(append(b, s...), 0)
	}
	return b
}

// Ascending returns a key component for a number that is not negative. It sorts like the number.
func Ascending(n int64) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }

// NewestFirst returns a key component for a time. Later times sort first.
func NewestFirst(t structs.Time) string {
	return string(binary.BigEndian.AppendUint64(nil, ^uint64(t)))
}

// persist writes the table to a snapshot: a tableHeader, then the entities in the order of their
// ids.
func (t *Table[T]) persist(r Reader, enc encoder) error {
	n := 0
	for range t.All(r) {
		n++
	}
	if err := enc.Encode(tableHeader{t.name, n}); err != nil {
		return err
	}
	for v := range t.All(r) {
		if err := enc.Encode(v); err != nil {
			return err
		}
	}
	return nil
}

// restore reads n entities from a snapshot.
func (t *Table[T]) restore(tx *memdb.Txn, dec decoder, n int) error {
	for range n {
		v := new(T)
		if err := dec.Decode(v); err != nil {
			return fmt.Errorf("state: table %s: %w", t.name, err)
		}
		if err := tx.Insert(t.name, v); err != nil {
			return fmt.Errorf("state: table %s: %w", t.name, err)
		}
	}
	return nil
}
