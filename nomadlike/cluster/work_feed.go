package cluster

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// workFeed wakes a host's streams of work when a commit writes the host or one of its operations. So
// the cost of a commit does not depend on the number of streams.
type workFeed struct {
	store *state.Store

	mu      sync.Mutex // taken during commits, so its holder must not use the store
	streams map[structs.HostID][]chan struct{}
}

// newWorkFeed must be called before the store is used.
func newWorkFeed(store *state.Store) *workFeed {
	f := &workFeed{store: store, streams: map[structs.HostID][]chan struct{}{}}
	store.OnCommit(f.committed)
	return f
}

// states yields the current state, and a newer one after a write of the host or of an operation on
// it and after the restore of a snapshot, until ctx ends.
func (f *workFeed) states(ctx context.Context, host structs.HostID) iter.Seq[state.Reader] {
	return func(yield func(state.Reader) bool) {
		wake := f.subscribe(host) // before the first read, so that no commit is missed
		defer f.unsubscribe(host, wake)
		for yield(f.store.Snapshot()) {
			select {
			case <-wake:
			case <-ctx.Done():
				return
			}
		}
	}
}

func (f *workFeed) subscribe(host structs.HostID) chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	wake := make(chan struct{}, 1)
	f.streams[host] = append(f.streams[host], wake)
	return wake
}

func (f *workFeed) unsubscribe(host structs.HostID, wake chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.streams[host] = slices.DeleteFunc(f.streams[host], func(ch chan struct{}) bool { return ch == wake })
	if len(f.streams[host]) == 0 {
		delete(f.streams, host)
	}
}

// committed ignores operations that end or leave a host, because streams send only open work,
// unless that changes the host's stop list.
func (f *workFeed) committed(_ uint64, changes []state.Change) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range changes {
		if h, ok := cmp.Or(c.After, c.Before).(*instances.Host); ok {
			f.wake(h.ID)
		}
		if op, ok := c.After.(*instances.Operation); ok && !op.Status.Final() {
			f.wake(op.HostID)
		}
		if op, ok := c.Before.(*instances.Operation); ok && operation.Tentative(op) {
			f.wake(op.HostID)
		}
	}
}

// restored must be called after a snapshot has replaced the state.
func (f *workFeed) restored() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for host := range f.streams {
		f.wake(host)
	}
}

// wake wakes the streams of a host. The caller holds mu.
func (f *workFeed) wake(host structs.HostID) {
	for _, wake := range f.streams[host] {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}
