package state

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// defaultDecoded is the default of Store.KeepDecoded. A smaller cloud never packs anything.
const defaultDecoded = 20_000

func (t *table) enablePacking() {
	t.packs, packing = true, append(packing, t)
	for i := range t.indexes {
		t.indexes[i].compacts = true
	}
}

// KeepDecoded sets the number of entities in each table above which entities are packed. Tests lower it.
// It must be called before the store is used.
func (s *Store) KeepDecoded(n int) { s.keepDecoded = n }

// rows has the entities of a table by their ids, each in one of two trees. A write puts it into the first.
type rows struct {
	decoded btree.Tree[any]
	packed  btree.Tree[string]
	next    string // the id at which pack goes on
}

func (r *rows) clone() rows { return rows{btree.Clone(&r.decoded), btree.Clone(&r.packed), r.next} }

func (r *rows) len() int { return btree.Len(&r.decoded) + btree.Len(&r.packed) }

// unpack returns nil for "".
func (t *table) unpack(packed string) any {
	if packed == "" {
		return nil
	}
	v := t.newEntity()
	msgpack.Unpack(packed, v)
	return v
}

func (r *rows) get(t *table, id string) any {
	if v := btree.Get(&r.decoded, id); v != nil {
		return v
	}
	return t.unpack(btree.Get(&r.packed, id))
}

// identity returns a value that is equal only for the same version of an entity.
func (r *rows) identity(id string) any {
	if v := btree.Get(&r.decoded, id); v != nil {
		return v
	}
	return btree.Get(&r.packed, id)
}

// write stores an entity, or removes it if v is nil. It returns the previous one, or nil.
func (r *rows) write(t *table, id string, v any) (old any) {
	if v == nil {
		old = btree.Delete(&r.decoded, id)
	} else {
		old = btree.Set(&r.decoded, id, v)
	}
	if old != nil {
		return old
	}
	return t.unpack(btree.Delete(&r.packed, id))
}

// each calls one of two functions for each entity in a range of ids, in their order, until it returns
// false.
func (r *rows) each(ids btree.Range, decoded func(any) bool, packed func(string) bool) {
	more := true
	packedUntil := func(to string) {
		btree.Each(&r.packed, btree.Range{From: ids.From, To: to}, func(_ btree.Key, row string) bool {
			more = packed(row)
			return more
		})
		ids.From = to
	}
	btree.Each(&r.decoded, ids, func(id btree.Key, v any) bool {
		if btree.Len(&r.packed) > 0 && id != (btree.Key{}) {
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
func (r *rows) pack(keep int) {
	if btree.Len(&r.decoded) <= keep+keep/packSlack {
		return
	}
	for btree.Len(&r.decoded) > keep {
		var chosen []btree.Item[any]
		btree.Each(&r.decoded, btree.Range{From: r.next}, func(id btree.Key, v any) bool {
			chosen = append(chosen, btree.Item[any]{Key: id.String(), Value: v})
			return len(chosen) < btree.Len(&r.decoded)-keep
		})
		r.next = ""
		for _, row := range chosen {
			packed, err := msgpack.Pack(row.Value)
			if r.next = row.Key + "\x00"; err != nil { // the next snapshot reports it
				return
			}
			btree.Delete(&r.decoded, row.Key)
			btree.Set(&r.packed, row.Key, packed)
		}
	}
}

func (t *table) pack(m *view) {
	if c := t.in(m); t.packs && c != nil && c.writer == m.writer {
		c.rows.pack(m.store.keepDecoded)
	}
}
