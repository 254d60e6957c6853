package state

import (
	"reflect"
	"slices"
)

// indexOffset is the name of the counter for IndexOffset.
const indexOffset = "index-offset"

// IndexOffset returns how far the indexes of the state are ahead of those of Raft. It is 0 unless
// the state was replaced.
func IndexOffset(r Reader) uint64 {
	if c := counterTable.Get(r, indexOffset); c != nil {
		return uint64(c.Last)
	}
	return 0
}

// Replace replaces the whole state with that of saved, which the caller must not use any more, and
// moves the transaction to a higher index. Every entity gets that index as its ModifyIndex, so that
// readers take it for changed. Rollback cannot undo this.
func (t *Txn) Replace(saved *Store, index uint64) {
	offset := IndexOffset(t) + index - t.Index()
	t.replaced, t.now.index, t.now.tables = true, index, slices.Clone(saved.newest.Load().tables)
	counterTable.Put(t, &counter{Name: indexOffset, Last: int64(offset)})
	for _, name := range TableNames() {
		tables[name].touch(t)
	}
}

// Replaced reports whether Replace was called. The hooks then get no changes, as after Restore.
func (t *Txn) Replaced() bool { return t.replaced }

// touch gives all entities the index of tx. It keeps no journal and packs as it goes, because a large
// table would not fit into memory otherwise.
func (t *table) touch(tx *Txn) {
	const packEvery = 4096
	n := 0
	t.scanPrefix(tx, "id", nil, func(old any) bool {
		v := t.newEntity()
		reflect.ValueOf(v).Elem().Set(reflect.ValueOf(old).Elem())
		v.(entity).GetMeta().ModifyIndex = tx.now.index
		t.write(tx, t.id(v), v)
		if n++; n%packEvery == 0 {
			t.pack(&tx.now)
		}
		return true
	})
}
