package shared

import (
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// locks has one lock for each volume. The zero value is ready.
type locks struct {
	held sync.Map // from the id of a volume to a channel that is closed on release
}

// lock waits for the lock of a volume until ctx ends.
func (l *locks) lock(ctx context.Context, id structs.VolumeID) (unlock func(), err error) {
	released := make(chan struct{})
	for {
		other, held := l.held.LoadOrStore(id, released)
		if !held {
			return func() {
				l.held.Delete(id)
				close(released)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Await calls done at intervals until it returns true or an error. It returns false and no error if
// that has not happened within limit.
func Await(ctx context.Context, limit, interval time.Duration, done func() (bool, error)) (bool, error) {
	for began := time.Now(); ; {
		if ok, err := done(); ok || err != nil || time.Since(began) >= limit {
			return ok, err
		}
		if !wait.Sleep(ctx, interval) {
			return false, ctx.Err()
		}
	}
}
