package viewfeed

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

const (
	// budgetBytes is the size of a budget.
	budgetBytes = 128 << 20
	// countedFor is the time after which a message no longer counts, although it is still in memory.
	// Otherwise hosts that have stopped reading could use up the budget until they are disconnected.
	countedFor = 10 * time.Second
)

// budget limits the memory for messages that are on their way. A view with a hundred networks has
// megabytes, and a server builds such views faster than it can send them.
type budget struct {
	building *semaphore.Weighted // held while a message is built and waits for its bytes
	bytes    *semaphore.Weighted
	limit    int64
}

func newBudget(limit int64) *budget {
	return &budget{semaphore.NewWeighted(1), semaphore.NewWeighted(limit), limit}
}

// send waits for its turn, builds a message, and passes it to yield when the limit allows. It returns
// the result of yield, or false if ctx has ended.
func (b *budget) send(ctx context.Context, build func() *networks.ViewMessage,
	yield func(*networks.ViewMessage) bool) bool {
	m, size, err := b.admit(ctx, build)
	if err != nil {
		return false
	}
	overdue := time.AfterFunc(countedFor, func() { b.bytes.Release(size) })
	defer func() {
		if overdue.Stop() {
			b.bytes.Release(size)
		}
	}()
	return yield(m)
}

func (b *budget) admit(ctx context.Context, build func() *networks.ViewMessage) (*networks.ViewMessage, int64, error) {
	if err := b.building.Acquire(ctx, 1); err != nil {
		return nil, 0, err
	}
	defer b.building.Release(1)
	m := build()
	size := min(int64(m.Size()), b.limit)
	return m, size, b.bytes.Acquire(ctx, size)
}
