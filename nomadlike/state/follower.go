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
type Follower[T any] struct{ seen rows[T] }

// Changes iterates over the entities that differ from those that f has seen, in the order of their ids,
// and yields the old and the new value. One of them may be nil. f has seen r as soon as Changes returns.
// r may be older than the previous state, but must not be a Txn.
func (t *Table[T]) Changes(r Reader, f *Follower[T]) iter.Seq2[*T, *T] {
	old, now := f.seen, rows[T]{}
	if c := t.in(r.view()); c != nil {
		now = c.rows
	}
	f.seen = now
	return func(yield func(*T, *T) bool) {
		decoded := slices.Collect(btree.Changes(&old.decoded, &now.decoded))
		for p := range btree.Changes(&old.packed, &now.packed) {
			for ; len(decoded) > 0 && decoded[0].Key.Compare(p.Key) < 0; decoded = decoded[1:] {
				if !yield(decoded[0].Old, decoded[0].Now) {
					return
				}
			}
			var d btree.Change[*T]
			if len(decoded) > 0 && decoded[0].Key.Compare(p.Key) == 0 {
				d, decoded = decoded[0], decoded[1:]
			}
			same := packedAs(d.Old, p.Now) || packedAs(d.Now, p.Old)
			if !same && !yield(cmp.Or(d.Old, unpack[T](p.Old)), cmp.Or(d.Now, unpack[T](p.Now))) {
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
func packedAs[T any](v *T, packed string) bool {
	if v == nil || packed == "" {
		return false
	}
	again, _ := msgpack.Pack(v)
	return again == packed
}
