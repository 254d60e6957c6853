package state

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// defaultDecoded is the default of Store.KeepDecoded. A smaller cloud never packs anything.
const defaultDecoded = 20_000

// Packed lets a table that may grow large pack most of its entities. They then need a quarter of the
// memory and nothing of the garbage collector, but each read takes a few microseconds and may return a
// new copy. Which entities are packed differs between servers, and has no effect on any result. All
// ids of the table must have the same number of components. It must be called with NewTable.
func (t *Table[T]) Packed() *Table[T] {
	t.packs, packing = true, append(packing, t)
	for i := range t.indexes {
		t.indexes[i].compacts = true
	}
	return t
}

// KeepDecoded sets the number of entities in each table above which entities are packed. Tests lower it.
// It must be called before the store is used.
func (s *Store) KeepDecoded(n int) { s.keepDecoded = n }

// rows has the entities of a table by their ids, each in one of two trees. A write puts it into the first.
type rows[T any] struct {
	decoded btree.Tree[*T]
	packed  btree.Tree[string]
	next    string // the id at which pack goes on
}

func (r *rows[T]) clone() rows[T] { return rows[T]{r.decoded.Clone(), r.packed.Clone(), r.next} }

func (r *rows[T]) len() int { return r.decoded.Len() + r.packed.Len() }

// unpack returns nil for "".
func unpack[T any](packed string) *T {
	if packed == "" {
		return nil
	}
	v := new(T)
	msgpack.Unpack(packed, v)
	return v
}

func (r *rows[T]) get(id string) *T {
	if v := r.decoded.Get(id); v != nil {
		return v
	}
	return unpack[T](r.packed.Get(id))
}

// identity returns a value that is equal only for the same version of an entity.
func (r *rows[T]) identity(id string) any {
	if v := r.decoded.Get(id); v != nil {
		return v
	}
	return r.packed.Get(id)
}

// write stores an entity, or removes it if v is nil. It returns the previous one, or nil.
func (r *rows[T]) write(id string, v *T) (old *T) {
	if v == nil {
		old = r.decoded.Delete(id)
	} else {
		old = r.decoded.Set(id, v)
	}
	if old != nil {
		return old
	}
	return unpack[T](r.packed.Delete(id))
}

// each calls one of two functions for each entity in a range of ids, in their order, until it returns
// false.
func (r *rows[T]) each(ids btree.Range, decoded func(*T) bool, packed func(string) bool) {
	more := true
	packedUntil := func(to string) {
		r.packed.Each(btree.Range{From: ids.From, To: to}, func(_ btree.Key, row string) bool {
			more = packed(row)
			return more
		})
		ids.From = to
	}
	r.decoded.Each(ids, func(id btree.Key, v *T) bool {
		if r.packed.Len() > 0 && id != (btree.Key{}) {
			packedUntil(id.String())
		}
		more = more && decoded(v)
		return more
	})
	if more {
		packedUntil(ids.To)
	}
}

// packSlack lets the decoded entities exceed their limit by one in this many, so that several are
// packed at once.
const packSlack = 200

// pack packs entities until only keep are decoded. It goes round in the order of the ids, which is
// unrelated to their age. So it seldom takes an entity that is about to be written again, and it
// writes few nodes.
func (r *rows[T]) pack(keep int) {
	if r.decoded.Len() <= keep+keep/packSlack {
		return
	}
	for r.decoded.Len() > keep {
		var chosen []btree.Item[*T]
		r.decoded.Each(btree.Range{From: r.next}, func(id btree.Key, v *T) bool {
			chosen = append(chosen, btree.Item[*T]{Key: id.String(), Value: v})
			return len(chosen) < r.decoded.Len()-keep
		})
		r.next = ""
		for _, row := range chosen {
			packed, err := msgpack.Pack(row.Value)
			if r.next = row.Key + "\x00"; err != nil { // the next snapshot reports it
				return
			}
			r.decoded.Delete(row.Key)
			r.packed.Set(row.Key, packed)
		}
	}
}

func (t *Table[T]) pack(m *view) {
	if c := t.in(m); t.packs && c != nil && c.writer == m.writer {
		c.rows.pack(m.store.keepDecoded)
	}
}
