package state

import (
	"context"
	"slices"
	"strings"
)

// WatchSet records what readers of one store have read, to find out when it changes. It watches single
// entities for Get, and whole tables for scans. After the reads, it may be used concurrently.
type WatchSet struct {
	store   *Store
	watches []watch
}

// watch is one read.
type watch struct {
	table   int
	version Version
	whole   bool // otherwise row was read by its id
	id      string
	row     any
}

// NewWatchSet returns an empty set.
func NewWatchSet() *WatchSet { return &WatchSet{} }

func (m *view) watchTable(table int) {
	if m.watch != nil {
		m.watch.add(watch{table: table, version: m.version(table), whole: true})
	}
}

func (m *view) watchRow(table int, id string) {
	if m.watch != nil {
		numbered[table].flush(m)
		kept := strings.Clone(id) // id may be from asString
		m.watch.add(watch{table: table, version: m.version(table), id: kept, row: m.row(table, kept)})
	}
}

func (ws *WatchSet) add(w watch) {
	if n := len(ws.watches); n == 0 || ws.watches[n-1] != w {
		ws.watches = append(ws.watches, w)
	}
}

// Changed reports whether something that was read differs in the newest state. It takes no lock.
func (ws *WatchSet) Changed() bool {
	newest := ws.store.newest.Load()
	return slices.ContainsFunc(ws.watches, func(w watch) bool {
		return newest.version(w.table) != w.version && (w.whole || newest.row(w.table, w.id) != w.row)
	})
}

// Wait waits until Changed is true. It returns ctx's error if ctx ends first.
func (ws *WatchSet) Wait(ctx context.Context) error { return ws.WaitOr(ctx, nil) }

// WaitOr is Wait that also returns when it can receive from other.
func (ws *WatchSet) WaitOr(ctx context.Context, other <-chan struct{}) error {
	wake := make(chan struct{}, 1)
	defer ws.store.await(ws.watches, wake)()
	for !ws.Changed() {
		select {
		case <-wake:
		case <-other:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// await signals wake after each commit that changes a watched table, until stop is called.
func (s *Store) await(watches []watch, wake chan struct{}) (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range watches {
		if s.waiting[w.table] == nil {
			s.waiting[w.table] = map[chan struct{}]bool{}
		}
		s.waiting[w.table][wake] = true
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, w := range watches {
			delete(s.waiting[w.table], wake)
		}
	}
}

// wakeWatchers signals the watchers of the tables that differ. The caller must hold mu.
func (s *Store) wakeWatchers(old, now *view) {
	for table, waiting := range s.waiting {
		if len(waiting) == 0 || old.tables[table] == now.tables[table] {
			continue
		}
		// order-free: each watcher gets the same signal
		for wake := range waiting {
			select {
			case wake <- struct{}{}:
			default:
			}
		}
	}
}
