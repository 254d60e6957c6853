package state

import (
	"slices"

	"github.com/hashicorp/go-memdb"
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
	t.now.tx.Abort()
	t.next, t.now = saved.db, view{tx: saved.db.Txn(true), index: index}
	counterTable.Put(t, &counter{Name: indexOffset, Last: int64(offset)})
	for _, table := range tables {
		table.touch(t)
	}
}

// Replaced reports whether Replace was called. The hooks then get no changes, as after Restore.
func (t *Txn) Replaced() bool { return t.next != nil }

func (t *Table[T]) touch(tx *Txn) {
	for _, old := range slices.Collect(t.All(tx)) {
		v := *old
		t.Put(tx, &v)
	}
}

// replace switches to another database and fires all watches. The caller must hold mu.
func (s *Store) replace(db *memdb.MemDB, index uint64) {
	s.db, s.index = db, index
	close(s.abandon)
	s.abandon = make(chan struct{})
	close(s.moved)
	s.moved = make(chan struct{})
	for _, f := range s.hooks {
		f(s.index, nil)
	}
}
