// Package viewfeed keeps the network views of hosts up to date on a server. A commit wakes only the
// hosts whose view depends on it: a change of one port, for example, only those that have its
// network or a rule about one of its groups.
package viewfeed

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// pause is the shortest time between two views of a host, so that many small changes travel
	// together.
	pause = 20 * time.Millisecond
	// maxPending limits the commits that wait for a slow reader. Beyond it, the reader builds its
	// view from the state again.
	maxPending = 1000
)

// Feed passes the commits of a store to the readers that they concern. Its methods may be called
// concurrently.
type Feed struct {
	store *state.Store

	mu      sync.Mutex
	readers map[networks.Topic]map[*reader]bool
}

// reader follows the view of one host. Feed.mu guards its fields.
type reader struct {
	topics  []networks.Topic // sorted
	pending []networks.Commit
	missed  bool // pending is incomplete
	wake    chan struct{}
}

// New returns the feed of a store. It must be called before the store is used.
func New(store *state.Store) *Feed {
	f := &Feed{store: store, readers: map[networks.Topic]map[*reader]bool{}}
	store.OnCommit(f.committed)
	return f
}

// Views yields the current view of a host, and a new one after commits that may have changed it,
// until ctx ends. The caller must not change the views.
func (f *Feed) Views(ctx context.Context, host structs.HostID) iter.Seq[*networks.HostView] {
	return func(yield func(*networks.HostView) bool) {
		r := &reader{missed: true, wake: make(chan struct{}, 1)}
		defer f.follow(r, nil)
		var view *networks.HostView
		for {
			if commits, complete := f.take(r); complete {
				view = view.Update(f.store.Snapshot(), host, commits)
			} else {
				view = networks.ViewOf(f.store.Snapshot(), host)
			}
			f.follow(r, view.Topics(host))
			if !yield(view) || !r.wait(ctx) {
				return
			}
		}
	}
}

// wait returns true when the reader has work, and false when ctx ends.
func (r *reader) wait(ctx context.Context) bool {
	select {
	case <-time.After(pause):
	case <-ctx.Done():
		return false
	}
	select {
	case <-r.wake:
		return true
	case <-ctx.Done():
		return false
	}
}

// Restored must be called after a snapshot has replaced the state of the store.
func (f *Feed) Restored() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for r := range f.readers[networks.TopicAgents] { // every view has this topic
		r.miss()
	}
}

// committed holds the lock for all changes, so that no reader takes a part of a transaction.
func (f *Feed) committed(index uint64, changes []state.Change) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.readers) == 0 {
		return
	}
	for _, c := range changes {
		for _, topic := range networks.TopicsOf(c) {
			for r := range f.readers[topic] {
				r.add(networks.Commit{Index: index, Change: c})
			}
		}
	}
}

func (r *reader) add(c networks.Commit) {
	switch n := len(r.pending); {
	case r.missed:
	case n > 0 && r.pending[n-1] == c: // it came by another topic already
	case n == maxPending:
		r.miss()
	default:
		r.pending = append(r.pending, c)
		r.signal()
	}
}

// miss makes the reader build its view from the state again.
func (r *reader) miss() {
	r.pending, r.missed = nil, true
	r.signal()
}

func (r *reader) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// take returns the commits since its last call, and whether they are complete.
func (f *Feed) take(r *reader) (commits []networks.Commit, complete bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	commits, complete = r.pending, !r.missed
	r.pending, r.missed = nil, false
	return commits, complete
}

// follow sets the topics of a reader.
func (f *Feed) follow(r *reader, topics []networks.Topic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Equal(r.topics, topics) {
		return
	}
	for _, topic := range r.topics {
		if delete(f.readers[topic], r); len(f.readers[topic]) == 0 {
			delete(f.readers, topic)
		}
	}
	for _, topic := range topics {
		if f.readers[topic] == nil {
			f.readers[topic] = map[*reader]bool{}
		}
		f.readers[topic][r] = true
	}
	r.topics = topics
	r.miss() // a new topic may have changed since the view was built
}
