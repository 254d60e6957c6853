package instances

import (
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Tally knows which keys, such as images, any instance has. After its first update it reads only the
// instances that have changed. It keeps the instances of the last update in memory, so it suits periodic
// work. The zero value is ready, and may be used concurrently.
type Tally[K comparable] struct {
	mu     sync.Mutex
	seen   state.Follower[Instance]
	counts map[K]int
}

// Update returns the set of the keys of all instances in r that are not deleted. keys must be the same
// function in each call, and r must not be a transaction.
func (t *Tally[K]) Update(r state.Reader, keys func(*Instance) []K) map[K]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[K]int{}
	}
	add := func(i *Instance, n int) {
		if i == nil || i.Deleted() {
			return
		}
		for _, k := range keys(i) {
			if t.counts[k] += n; t.counts[k] == 0 {
				delete(t.counts, k)
			}
		}
	}
	for old, now := range state.Changes(instanceTable, r, &t.seen) {
		add(old, -1)
		add(now, 1)
	}
	set := make(map[K]bool, len(t.counts))
	// order-free: it fills a set
	for k := range t.counts {
		set[k] = true
	}
	return set
}
