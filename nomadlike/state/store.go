// Package state implements the replicated state: tables, transactions, watches and snapshots. It
// defines no entities. The packages of the domains (nomadlike/identities, images, instances, ...)
// register their tables with NewTable.
//
// Package fsm writes one transaction for each batch of log entries. All servers must compute the
// same result, so code that runs in a transaction must not read a clock, use random numbers or
// depend on the order of a map.
package state

import (
	"context"
	"sync"

	"github.com/hashicorp/go-memdb"
)

// Change is the change of one entity in a committed transaction. Before is nil for a new entity,
// After for a removed one.
type Change struct {
	Table         string
	Before, After any // pointers to the entity
}

// CommitFunc receives the changes of a commit, in commit order, after readers can see them. It must
// not block and must not write to the store.
type CommitFunc func(index uint64, changes []Change)

// Store has the newest state. Its methods may be called concurrently.
type Store struct {
	// mu is held during a commit including its hooks. So the hooks for an index run before readers
	// can see the next one.
	mu      sync.Mutex
	db      *memdb.MemDB
	index   uint64
	moved   chan struct{} // closed and replaced when index changes
	abandon chan struct{} // closed and replaced by Restore, because watches of the old database no longer fire
	hooks   []CommitFunc
}

// NewStore returns an empty store with all the tables that were registered.
func NewStore() *Store {
	return &Store{db: newDB(), moved: make(chan struct{}), abandon: make(chan struct{})}
}

func newDB() *memdb.MemDB {
	db, err := memdb.NewMemDB(schema)
	if err != nil {
		panic("state: " + err.Error()) // only a programming error can make the schema invalid
	}
	return db
}

// OnCommit registers f to be called after each commit. It must be called before the store is used.
func (s *Store) OnCommit(f CommitFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hooks = append(s.hooks, f)
}

// Index returns the log index of the newest committed transaction.
func (s *Store) Index() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.index
}

// Wait waits until the store has reached index or ctx ends, and returns ctx's error in the second
// case.
func (s *Store) Wait(ctx context.Context, index uint64) error {
	for {
		s.mu.Lock()
		at, moved := s.index, s.moved
		s.mu.Unlock()
		if at >= index {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Snapshot returns a reader of the newest state. Later writes do not affect it.
func (s *Store) Snapshot() Reader {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &view{tx: s.db.Txn(false), index: s.index, abandon: s.abandon}
}

// Txn is the write transaction. As a Reader it also returns its own uncommitted writes. It must be
// used by one goroutine at a time.
type Txn struct {
	now     view
	store   *Store
	journal []Change     // writes in order, for Rollback and the hooks
	next    *memdb.MemDB // the store's database after the commit, if Replace was called
}

// Begin starts the transaction for the log entry at index. It blocks while another one is open. The
// caller must end it with Commit or Abort.
func (s *Store) Begin(index uint64) *Txn {
	s.mu.Lock()
	db := s.db
	s.mu.Unlock()
	return &Txn{now: view{tx: db.Txn(true), index: index}, store: s}
}

// SetIndex sets the log index for the following writes, so that a transaction can cover several log
// entries.
func (t *Txn) SetIndex(index uint64) { t.now.index = index }

// Mark returns the current position in the transaction for Rollback.
func (t *Txn) Mark() int { return len(t.journal) }

// Rollback undoes all writes since Mark returned mark. Package fsm uses it to undo a command that
// failed.
func (t *Txn) Rollback(mark int) {
	for i := len(t.journal) - 1; i >= mark; i-- {
		c := t.journal[i]
		var err error
		if c.Before == nil {
			err = t.now.tx.Delete(c.Table, c.After)
		} else {
			err = t.now.tx.Insert(c.Table, c.Before)
		}
		if err != nil {
			panic("state: rollback: " + err.Error())
		}
	}
	t.journal = t.journal[:mark]
}

// Undo reverts changes that were committed, given in the order of their commits. It is for tests:
// the commit hooks do not learn of it.
func (t *Txn) Undo(changes []Change) {
	mark := t.Mark()
	t.journal = append(t.journal, changes...)
	t.Rollback(mark)
}

// Commit makes the writes visible and calls the hooks.
func (t *Txn) Commit() {
	s := t.store
	s.mu.Lock()
	defer s.mu.Unlock()
	t.now.tx.Commit()
	if t.next != nil {
		s.replace(t.next, t.now.index)
		return
	}
	if t.now.index > s.index {
		s.index = t.now.index
	}
	close(s.moved)
	s.moved = make(chan struct{})
	for _, f := range s.hooks {
		f(s.index, t.journal)
	}
}

// Abort discards the writes.
func (t *Txn) Abort() { t.now.tx.Abort() }
