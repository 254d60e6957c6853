// Package wait has the pauses between attempts and polls.
package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Backoff is a series of pauses that double from Min to Max.
type Backoff struct {
	Min, Max time.Duration
	last     time.Duration
}

// Every returns pauses that do not grow.
func Every(d time.Duration) Backoff { return Backoff{Min: d, Max: d} }

// Next returns the next pause. It is up to a quarter shorter at random, so that callers that have failed together
// do not retry together.
func (b *Backoff) Next() time.Duration {
	b.last = max(b.Min, min(2*b.last, b.Max))
	return b.last - rand.N(b.last/4+1)
}

// Sleep waits for the next pause. It returns false if ctx has ended.
func (b *Backoff) Sleep(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset begins the series again.
func (b *Backoff) Reset() { b.last = 0 }

// Poll calls done at once and after each pause, until it returns true or an error, or ctx ends.
func Poll(ctx context.Context, pauses Backoff, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !pauses.Sleep(ctx) {
			return ctx.Err()
		}
	}
}
