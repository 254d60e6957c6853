package drivermanager

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A throttle delivers throttleBurst batches without delay, and then one per throttleInterval.
const (
	throttleBurst    = 10
	throttleInterval = time.Second
)

// throttle limits the rate of a driver's fingerprints or events, each of which can cost the cluster
// a log entry. A value replaces a waiting one with the same key. Reading the stream more slowly
// would instead delay the newest value behind all outdated ones.
type throttle[T any, K comparable] struct {
	key  func(*T) K
	wake chan struct{}

	mu      sync.Mutex
	waiting []*T // oldest first, at most eventBacklog
}

// newFingerprintThrottle keeps the newest healthy and the newest unhealthy fingerprint, because the
// client must reconcile its guests even after a short outage.
func newFingerprintThrottle() *throttle[driver.Fingerprint, bool] {
	return newThrottle(func(f *driver.Fingerprint) bool { return f.Healthy })
}

// newEventThrottle keeps the newest event of each guest.
func newEventThrottle() *throttle[driver.Event, string] {
	return newThrottle(func(e *driver.Event) string { return e.InstanceID })
}

func newThrottle[T any, K comparable](key func(*T) K) *throttle[T, K] {
	return &throttle[T, K]{key: key, wake: make(chan struct{}, 1)}
}

// put adds a value to the next batch without blocking. A full batch loses its oldest value.
func (t *throttle[T, K]) put(v *T) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := t.key(v)
	t.waiting = append(slices.DeleteFunc(t.waiting, func(old *T) bool { return t.key(old) == key }), v)
	if len(t.waiting) > eventBacklog {
		t.waiting = t.waiting[1:]
	}
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *throttle[T, K]) take() []*T {
	t.mu.Lock()
	defer t.mu.Unlock()
	batch := t.waiting
	t.waiting = nil
	return batch
}

// run delivers the values until ctx ends.
func (t *throttle[T, K]) run(ctx context.Context, deliver func(*T)) {
	var refilled time.Time // when a whole burst is available again
	for {
		select {
		case <-t.wake:
		case <-ctx.Done():
			return
		}
		for _, v := range t.take() {
			deliver(v)
		}
		debt := max(time.Until(refilled), 0) + throttleInterval
		refilled = time.Now().Add(debt)
		select {
		case <-time.After(debt - (throttleBurst-1)*throttleInterval):
		case <-ctx.Done():
			return
		}
	}
}
