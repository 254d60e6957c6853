package state

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
)

// within returns the keys of Table.ScanWithin.
func (t *table) within(prefix, from []string) btree.Range {
	keys := t.beginningWith(nil, prefix)
	keys.From = t.stored(slices.Concat(prefix, from))
	return keys
}

func (t *table) distinct(r Reader, index string, yield func(any) bool) {
	x := &t.indexes[t.position(index)]
	var keys Keys
	for v := t.first(r, index, nil); v != nil && yield(v); {
		x.collect(&keys, v)
		key := string(keys.joined[:len(keys.joined)-1]) // without its last zero byte
		v = t.firstIn(r, index, btree.Range{From: t.beginningWith(nil, []string{key}).To})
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
