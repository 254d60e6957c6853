package state

import "slices"

// TouchAll gives every entity the transaction's index as its ModifyIndex. Readers that compare
// indexes then take an entity from a backup for changed, although its content is older.
func (t *Txn) TouchAll() {
	for _, table := range tables {
		table.touch(t)
	}
}

func (t *Table[T]) touch(tx *Txn) {
	for _, old := range slices.Collect(t.All(tx)) {
		v := *old
		t.Put(tx, &v)
	}
}
