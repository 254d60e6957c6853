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

// Distinct iterates over the first entity of each key in an index, without reading the others. The index
// must come from NewIndex, and its keys must have components.
func (t *Table[T]) Distinct(r Reader, index string) iter.Seq[*T] {
	keyOf := t.indexes[t.position(index)].Keys
	return func(yield func(*T) bool) {
		for v := t.First(r, index); v != nil && yield(v); {
			v = t.firstIn(r, index, btree.Range{From: t.beginningWith(nil, keyOf(v)).To})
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
