package state

import (
	"iter"
	"reflect"
)

// Table is one replicated table of entities of type T. This file only converts types, because each line here is
// compiled once for every table. Only the common operations are methods: Go compiles a method even if nothing calls
// it, and again in each package that uses the table.
type Table[T any] struct {
	untyped  *table
	afterPut []func(*Txn, *T)
}

// NewTable registers a table and includes it in snapshots. It must be called during the
// initialization of a package. name and the codec tags of T are part of the snapshot format and
// must never change. NewTable panics if the name is taken.
func NewTable[T any](name string, id func(*T) []string, indexes ...Index[T]) *Table[T] {
	t := &table{name: name, typ: reflect.TypeFor[T](), id: func(v any) []string { return id(v.(*T)) }}
	for _, x := range indexes {
		t.indexes = append(t.indexes, index(x))
	}
	return &Table[T]{untyped: t.register()}
}

// Packed lets a table that may grow large pack most of its entities. They then need a quarter of the
// memory and nothing of the garbage collector, but each read takes a few microseconds and may return a
// new copy. Which entities are packed differs between servers, and has no effect on any result. All
// ids of the table must have the same number of components. It must be called with NewTable.
func (t *Table[T]) Packed() *Table[T] {
	t.untyped.enablePacking()
	return t
}

// VersionOf returns the version of a table. r must not be a Txn.
func VersionOf[T any](t *Table[T], r Reader) Version { return r.view().version(t.untyped.number) }

// Len returns the number of entities.
func Len[T any](t *Table[T], r Reader) int { return t.untyped.len(r) }

// Get returns the entity with the given id, or nil. rest has any further components of the id.
// id is not part of rest, because variadic arguments from other packages escape to the heap.
func (t *Table[T]) Get(r Reader, id string, rest ...string) *T {
	v, _ := t.untyped.find(r, id, rest).(*T)
	return v
}

// All iterates over all entities in the order of their ids.
func (t *Table[T]) All(r Reader) iter.Seq[*T] { return t.Scan(r, "id") }

// Scan iterates over the entities whose key in an index begins with the given components, in the
// order of the keys. The index "id" is that of the ids. In a transaction, a scan does not see the
// writes that are made while it runs. The iterator keeps prefix.
func (t *Table[T]) Scan(r Reader, index string, prefix ...string) iter.Seq[*T] {
	// With nothing else here, the compiler inlines Scan, and the caller's loop needs no allocation.
	return func(yield func(*T) bool) {
		t.untyped.scanPrefix(r, index, prefix, func(v any) bool { return yield(v.(*T)) })
	}
}

// ScanFrom iterates over an index from the first key that is not below from.
func ScanFrom[T any](t *Table[T], r Reader, index string, from ...string) iter.Seq[*T] {
	return ScanWithin(t, r, index, nil, from...)
}

// ScanWithin is Scan that begins at the first key whose components after the prefix are not below from.
// The id of an entity counts as the last component of its key; see IDComponent.
func ScanWithin[T any](t *Table[T], r Reader, index string, prefix []string, from ...string) iter.Seq[*T] {
	keys := t.untyped.within(prefix, from)
	return func(yield func(*T) bool) {
		t.untyped.scan(r.view(), index, keys, func(v any) bool { return yield(v.(*T)) })
	}
}

// IDComponent returns an id as the component that follows all those of a key, for ScanFrom and ScanWithin.
func IDComponent[T any](t *Table[T], id string) string { return t.untyped.stored([]string{id}) }

// Distinct iterates over the first entity of each key in an index, without reading the others.
// The index must give each entity at most one key, and that key must have a component.
func Distinct[T any](t *Table[T], r Reader, index string) iter.Seq[*T] {
	return func(yield func(*T) bool) { t.untyped.distinct(r, index, func(v any) bool { return yield(v.(*T)) }) }
}

// First returns the first entity of Scan, or nil.
func (t *Table[T]) First(r Reader, index string, prefix ...string) *T {
	v, _ := t.untyped.first(r, index, prefix).(*T)
	return v
}

// Count returns the number of entities that Scan returns for a secondary index. It is about a hundred
// times as fast, because it does not read them.
func Count[T any](t *Table[T], r Reader, index string, prefix ...string) int {
	return t.untyped.count(r, index, prefix)
}

// Changes iterates over the entities that differ from those that f has seen, in the order of their ids,
// and yields the old and the new value. One of them may be nil. f has seen r as soon as Changes returns.
// r may be older than the previous state, but must not be a Txn.
func Changes[T any](t *Table[T], r Reader, f *Follower[T]) iter.Seq2[*T, *T] {
	changes := t.untyped.follow(r, &f.seen)
	return func(yield func(*T, *T) bool) {
		changes(func(old, now any) bool {
			before, _ := old.(*T)
			after, _ := now.(*T)
			return yield(before, after)
		})
	}
}

// Put stores v and sets its log indexes. v must be a new entity or a copy, because readers share it
// from now on.
func (t *Table[T]) Put(tx *Txn, v *T) {
	t.untyped.put(tx, v)
	for _, hook := range t.afterPut {
		hook(tx, v)
	}
}

// AfterPut has hook called with each entity that Put stores, in the same transaction, for records that
// follow from the entity. It must be called during the initialization of a package.
func AfterPut[T any](t *Table[T], hook func(*Txn, *T)) { t.afterPut = append(t.afterPut, hook) }

// Delete removes the entity with the given id and returns it, or nil if there is none.
func (t *Table[T]) Delete(tx *Txn, id ...string) *T {
	v, _ := t.untyped.delete(tx, id).(*T)
	return v
}
