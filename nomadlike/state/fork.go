package state

import "github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"

// origin is what a fork knows about the state that it began with.
type origin struct {
	index  uint64      // entities with a higher ModifyIndex belong to the fork
	copies map[any]any // of shared entities; guarded by Store.writing
}

// Fork returns a private store that begins with the state of r, in constant time. Writes to either store
// neither block nor change the other, and the fork has no hooks or watchers. Its transactions must have
// higher indexes than r. Fork panics if r is a Txn, whose tables still change.
func Fork(r Reader) *Store {
	from := r.view()
	if from.writer != 0 {
		panic("state: cannot fork an open transaction")
	}
	s := NewStore()
	s.keepDecoded, s.origin = from.store.keepDecoded, &origin{index: from.index, copies: map[any]any{}}
	// A transaction writes and packs only contents and tree nodes that it has made itself.
	s.newest.Store(&view{store: s, index: from.index, tables: from.tables})
	return s
}

// private returns v, but to the transaction of a fork a deep copy of an entity that is shared. A command
// may append to a slice of an entity that it has copied, which is harmless while each version has one
// successor. In a fork it would overwrite what the other store has appended.
func (t *table) private(m *view, v any) any {
	if v == nil || m.writer == 0 || m.store.origin == nil {
		return v
	}
	o := m.store.origin
	if v.(entity).GetMeta().ModifyIndex > o.index {
		return v
	}
	if known := o.copies[v]; known != nil {
		return known
	}
	packed, err := msgpack.Pack(v)
	if err != nil {
		panic("state: cannot copy an entity of table " + t.name + ": " + err.Error())
	}
	own := t.newEntity()
	msgpack.Unpack(packed, own)
	if !t.packs { // each read of a packed entity has a new address
		o.copies[v] = own
	}
	return own
}
