package cluster

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
)

// pause waits before a retry, for a random time that grows with each attempt up to 200 ms. It
// returns false if ctx ends first.
func pause(ctx context.Context, attempt int) bool { return pauseAtLeast(ctx, attempt, 0) }

// pauseAtLeast is pause for a random time that is at least half of least.
func pauseAtLeast(ctx context.Context, attempt int, least time.Duration) bool {
	d := max(least, min(20*time.Millisecond<<min(attempt, 5), 200*time.Millisecond))
	return wait.Sleep(ctx, d/2+rand.N(d/2+1))
}

// pausePerRetrier limits all retriers together to a few thousand attempts per second.
const pausePerRetrier = 250 * time.Microsecond

// retriers counts the callers that wait for the same thing. When a server starts, the streams of all hosts
// wait for a leader. Their attempts would leave the replay of the log no processor time.
type retriers struct{ waiting atomic.Int64 }

// pause is the function pause, and longer if thousands wait.
func (r *retriers) pause(ctx context.Context, attempt int) bool {
	defer r.waiting.Add(-1)
	return pauseAtLeast(ctx, attempt, time.Duration(r.waiting.Add(1))*pausePerRetrier)
}
