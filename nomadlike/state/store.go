// Package state implements the replicated state: tables, transactions, watches and snapshots. It
// defines no entities. The packages of the domains (nomadlike/entity/identities, images, instances, ...)
// register their tables with NewTable.
//
// Package fsm writes one transaction for each batch of log entries. All servers must compute the
// same result, so code that runs in a transaction must not read a clock, use random numbers or
// depend on the order of a map.
package state

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// Change is the change of one entity in a committed transaction. Before is nil for a new entity,
// After for a removed one.
type Change struct {
	Table         string
	Before, After any // pointers to the entity
}

// CommitFunc receives the changes of a commit, in commit order, after readers can see them. It must
// not block, write to the store, or keep the slice.
type CommitFunc func(index uint64, changes []Change)

// Store has the newest state. Its methods may be called concurrently.
type Store struct {
	// mu is held during a commit including its hooks. So the hooks for an index run before readers
	// can see the next one.
	mu      sync.Mutex
	newest  atomic.Pointer[view]
	moved   chan struct{}            // closed and replaced by each commit
	waiting []map[chan struct{}]bool // the watchers of each table
	hooks   []CommitFunc

	writing     sync.Mutex // held by the open transaction
	journal     []Change   // empty, for the next transaction; guarded by writing
	keys        [2]Keys    // for index.update; guarded by writing
	keepDecoded int
	origin      *origin // nil unless the store is a fork
}

// NewStore returns an empty store with all the tables that were registered.
func NewStore() *Store {
	s := &Store{moved: make(chan struct{}), waiting: make([]map[chan struct{}]bool, len(tables)),
		keepDecoded: defaultDecoded}
	s.newest.Store(&view{store: s, tables: make([]*content, len(tables))})
	return s
}

// OnCommit registers f to be called after each commit. It must be called before the store is used.
func (s *Store) OnCommit(f CommitFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hooks = append(s.hooks, f)
}

// Index returns the log index of the newest committed transaction.
func (s *Store) Index() uint64 { return s.Snapshot().Index() }

// Wait waits until the store has reached index or ctx ends, and returns ctx's error in the second
// case.
func (s *Store) Wait(ctx context.Context, index uint64) error {
	for {
		s.mu.Lock()
		at, moved := s.newest.Load().index, s.moved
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
	return s.newest.Load()
}

// Txn is the write transaction. As a Reader it also returns its own uncommitted writes. It must be
// used by one goroutine at a time.
type Txn struct {
	now      view
	journal  []Change // writes in order, for Rollback and the hooks
	replaced bool
}

// Begin starts the transaction for the log entry at index. It blocks while another one is open. The
// caller must end it with Commit or Abort.
func (s *Store) Begin(index uint64) *Txn {
	s.writing.Lock()
	return &Txn{now: view{store: s, index: index, tables: slices.Clone(s.newest.Load().tables),
		writer: serials.Add(1)}, journal: s.journal}
}

// SetIndex sets the log index for the following writes, so that a transaction can cover several log
// entries.
func (t *Txn) SetIndex(index uint64) { t.now.index = index }

// Mark returns the current position in the transaction for Rollback.
func (t *Txn) Mark() int { return len(t.journal) }

// Rollback undoes all writes since Mark returned mark. Package fsm uses it to undo a command that
// failed.
func (t *Txn) Rollback(mark int) {
	for _, c := range slices.Backward(t.journal[mark:]) {
		tables[c.Table].undo(t, c)
	}
	t.journal = slices.Delete(t.journal, mark, len(t.journal))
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
	defer t.Abort()
	s := t.now.store
	for i, old := range s.newest.Load().tables {
		if t.now.tables[i] != old {
			numbered[i].flush(&t.now)
		}
	}
	for _, table := range packing {
		table.pack(&t.now)
	}
	if t.replaced {
		s.publish(&t.now, t.now.index, nil)
	} else {
		s.publish(&t.now, max(t.now.index, s.newest.Load().index), t.journal)
	}
}

// publish makes the tables of m the newest state.
func (s *Store) publish(m *view, index uint64, changes []Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := &view{store: s, index: index, tables: m.tables}
	s.wakeWatchers(s.newest.Swap(now), now)
	close(s.moved)
	s.moved = make(chan struct{})
	for _, f := range s.hooks {
		f(index, changes)
	}
}

// Abort discards the writes, and t must not be read afterwards. It does nothing if the transaction
// has ended.
func (t *Txn) Abort() {
	if t.now.writer == 0 {
		return
	}
	s := t.now.store
	s.journal = nil
	if cap(t.journal) <= keptJournal {
		clear(t.journal)
		s.journal = t.journal[:0]
	}
	t.now.writer, t.journal = 0, nil
	s.writing.Unlock()
}

// keptJournal is the capacity up to which the next transaction reuses a journal.
const keptJournal = 16 << 10
