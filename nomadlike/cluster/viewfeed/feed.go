// Package viewfeed sends hosts the changes of their network views. A commit only sets a timer; the work
// is done outside of it, and wakes only the hosts whose view depends on it.
package viewfeed

import (
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

const (
	// pause is the shortest time between two changes for a host, so that many small ones travel together.
	pause = 20 * time.Millisecond
	// gather is the time from a commit until hosts are woken.
	gather = 2 * time.Millisecond
	// peersPerSecond limits the messages that have only ports of other hosts that came or went. A new
	// port concerns every host of its network. On a busy server, hosts get such changes in turn, and
	// each message has many of them. After a quiet second, that many hosts get one at once.
	peersPerSecond = 1000
	peersInterval  = time.Second / peersPerSecond
	// manyPorts is the number of ports from which a change waits for the budget.
	manyPorts = 500
)

// Feed follows the commits of a store for its readers. Its methods may be called concurrently.
type Feed struct {
	store     *state.Store
	readers   atomic.Int64
	scheduled atomic.Bool // a timer will call advance

	// All hosts may need whole networks at once: when they connect, and when settings change. The budgets
	// are separate, so that a change does not wait for the hosts of a server that has failed.
	firstViews, resends *budget

	mu      sync.Mutex
	cache   *networks.ViewCache
	waiting []*reader // for their turn, with changes that are not urgent
	spent   time.Time // the limit of messages is used up until then
}

// reader follows the view of one host. Feed.mu guards its fields.
type reader struct {
	cursor  *networks.ViewCursor // nil after the end
	waiting bool
	wake    chan struct{}
}

// New returns the feed of a store. It must be called before the store is used.
func New(store *state.Store) *Feed {
	f := &Feed{store: store, cache: networks.NewViewCache(),
		firstViews: newBudget(budgetBytes), resends: newBudget(budgetBytes)}
	store.OnCommit(func(_ uint64, changes []state.Change) {
		if slices.ContainsFunc(changes, networks.ConcernsViews) {
			f.schedule(gather)
		}
	})
	return f
}

// Restored must be called after a snapshot has replaced the state of the store.
func (f *Feed) Restored() { f.schedule(gather) }

// Changes yields the whole view of a host as a change of an empty one, and then further changes until
// ctx ends. Some of them may be empty. The caller must not modify them.
func (f *Feed) Changes(ctx context.Context, req networks.WatchRequest) iter.Seq[*networks.ViewMessage] {
	return func(yield func(*networks.ViewMessage) bool) {
		var r *reader
		defer func() {
			if r != nil {
				f.close(r)
			}
		}()
		active := f.firstViews.send(ctx, func() *networks.ViewMessage {
			r = f.open(req)
			return f.next(r)
		}, yield)
		for active && r.wait(ctx) {
			if change := f.nextIfSmall(r); change != nil {
				active = yield(change)
			} else {
				active = f.resends.send(ctx, func() *networks.ViewMessage { return f.next(r) }, yield)
			}
		}
	}
}

func (f *Feed) open(req networks.WatchRequest) *reader {
	f.readers.Add(1) // before the first read, so that no commit is missed
	f.mu.Lock()
	defer f.mu.Unlock()
	r := &reader{wake: make(chan struct{}, 1)}
	r.cursor = f.cache.Open(f.store.Snapshot(), req, func(urgent bool) {
		if urgent {
			r.signal()
		} else if !r.waiting {
			r.waiting, f.waiting = true, append(f.waiting, r)
		}
	})
	return r
}

func (f *Feed) close(r *reader) {
	f.readers.Add(-1)
	f.mu.Lock()
	defer f.mu.Unlock()
	r.cursor.Close()
	r.cursor = nil
}

func (f *Feed) next(r *reader) *networks.ViewMessage {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changeTo(state.Remembering(f.store.Snapshot()), r)
}

// nextIfSmall returns nil if the change has to wait for the budget. It counts and builds with one
// snapshot, because the next commit could make the change large.
func (f *Feed) nextIfSmall(r *reader) *networks.ViewMessage {
	f.mu.Lock()
	defer f.mu.Unlock()
	snapshot := state.Remembering(f.store.Snapshot())
	if r.cursor.EstimatePorts(snapshot) >= manyPorts {
		return nil
	}
	return f.changeTo(snapshot, r)
}

// changeTo builds the reader's next message. The caller holds mu.
func (f *Feed) changeTo(snapshot state.Reader, r *reader) *networks.ViewMessage {
	change := r.cursor.Next(snapshot)
	select {
	case <-r.wake: // change has what this signal was for
	default:
	}
	f.wakeWaiting()
	return change
}

func (f *Feed) schedule(after time.Duration) {
	if f.readers.Load() > 0 && f.scheduled.CompareAndSwap(false, true) {
		time.AfterFunc(after, f.advance)
	}
}

func (f *Feed) advance() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scheduled.Store(false)
	f.cache.Advance(f.store.Snapshot())
	f.wakeWaiting()
}

// wakeWaiting wakes as many readers as the limit allows. The caller holds mu.
func (f *Feed) wakeWaiting() {
	now := time.Now()
	if earliest := now.Add(-time.Second); f.spent.Before(earliest) {
		f.spent = earliest
	}
	for len(f.waiting) > 0 && f.spent.Before(now) {
		r := f.waiting[0]
		f.waiting[0], f.waiting, r.waiting = nil, f.waiting[1:], false
		if r.cursor != nil && r.cursor.Pending() {
			f.spent = f.spent.Add(peersInterval)
			r.signal()
		}
	}
	if len(f.waiting) > 0 {
		f.schedule(2 * gather)
	}
}

func (r *reader) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// wait returns true when the reader has work, and false when ctx ends.
func (r *reader) wait(ctx context.Context) bool {
	earliest := time.Now().Add(pause)
	select {
	case <-r.wake:
	case <-ctx.Done():
		return false
	}
	if rest := time.Until(earliest); rest > 0 {
		select {
		case <-time.After(rest):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
