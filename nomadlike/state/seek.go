package state

import (
	"iter"
	"slices"
)

// ScanWithin is Scan that begins at the first key whose components after the prefix are not below from.
// The id of an entity counts as the last component of its key; see IDComponent.
func (t *Table[T]) ScanWithin(r Reader, index string, prefix []string, from ...string) iter.Seq[*T] {
	keys := t.beginningWith(prefix)
	keys.From = t.stored(slices.Concat(prefix, from))
	return func(yield func(*T) bool) { t.scan(r.view(), index, keys, yield) }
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
