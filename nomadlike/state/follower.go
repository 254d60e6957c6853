package state

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// Follower finds the changes of a table from one snapshot to the next, for a cache. The zero value has
// seen an empty table. It keeps the entities that it has seen in memory.
type Follower[T any] struct{ seen rows }

// follow implements Changes.
func (t *table) follow(r Reader, seen *rows) iter.Seq2[any, any] {
	old, now := *seen, rows{}
	if c := t.in(r.view()); c != nil {
		now = c.rows
	}
	*seen = now
	return func(yield func(any, any) bool) {
		decoded := slices.Collect(btree.Changes(&old.decoded, &now.decoded))
		for p := range btree.Changes(&old.packed, &now.packed) {
			for ; len(decoded) > 0 && decoded[0].Key.Compare(p.Key) < 0; decoded = decoded[1:] {
				if !yield(decoded[0].Old, decoded[0].Now) {
					return
				}
			}
			var d btree.Change[any]
			if len(decoded) > 0 && decoded[0].Key.Compare(p.Key) == 0 {
				d, decoded = decoded[0], decoded[1:]
			}
			same := packedAs(d.Old, p.Now) || packedAs(d.Now, p.Old)
			if !same && !yield(cmp.Or(d.Old, t.unpack(p.Old)), cmp.Or(d.Now, t.unpack(p.Now))) {
				return
			}
		}
		for _, d := range decoded {
			if !yield(d.Old, d.Now) {
				return
			}
		}
	}
}

// packedAs reports whether an entity has only changed its form.
func packedAs(v any, packed string) bool {
	if v == nil || packed == "" {
		return false
	}
	again, _ := msgpack.Pack(v)
	return again == packed
}
