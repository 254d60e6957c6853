package state

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
)

// ScanWithin is Scan that begins at the first key whose components after the prefix are not below from.
// The id of an entity counts as the last component of its key; see IDComponent.
func (t *Table[T]) ScanWithin(r Reader, index string, prefix []string, from ...string) iter.Seq[*T] {
	keys := t.beginningWith(nil, prefix)
	keys.From = t.stored(slices.Concat(prefix, from))
	return func(yield func(*T) bool) { t.scan(r.view(), index, keys, yield) }
}

// Distinct iterates over the first entity of each key in an index, without reading the others.
// The index must give each entity at most one key, and that key must have a component.
func (t *Table[T]) Distinct(r Reader, index string) iter.Seq[*T] {
	x := &t.indexes[t.position(index)]
	return func(yield func(*T) bool) {
		var keys Keys
		for v := t.First(r, index); v != nil && yield(v); {
			x.collect(&keys, v)
			key := string(keys.joined[:len(keys.joined)-1]) // without its last zero byte
			v = t.firstIn(r, index, btree.Range{From: t.beginningWith(nil, []string{key}).To})
		}
	}
}

// Where iterates over the values for which keep returns true.
func Where[T any](all iter.Seq[T], keep func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for v := range all {
			if keep(v) && !yield(v) {
				return
			}
		}
	}
}
