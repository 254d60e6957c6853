package duty

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Loop says when the rounds of a duty run. The first one runs at once.
type Loop struct {
	// Subject is that of Report, for a duty with several loops.
	Subject string
	// Every is the longest time between the starts of two rounds; 0 is no limit.
	Every time.Duration
	// Pace is the time after a round in which changes of the state gather.
	Pace time.Duration
	// Retry, if set, replaces Every after a failed round, and counts from its end. It doubles with each
	// further failure, up to MaxRetry if that is longer.
	Retry, MaxRetry time.Duration
	// Wake, if set, begins a round.
	Wake <-chan struct{}
}

// Round lets a round of a Loop ask for an earlier next one.
type Round struct {
	read *state.WatchSet // nil without Watch
	next time.Time       // zero without After
}

// Watch returns a reader of the same state. If the round succeeds, a change of what it has read begins the
// next one.
func (r *Round) Watch(rd state.Reader) state.Reader {
	if r.read == nil {
		r.read = state.NewWatchSet()
	}
	return rd.Watching(r.read)
}

// After begins the next round after d at the latest, even if this one fails.
func (r *Round) After(d time.Duration) {
	if at := time.Now().Add(d); r.next.IsZero() || at.Before(r.next) {
		r.next = at
	}
}

// Run calls round with Do until ctx ends. round must be idempotent, because the next call is its retry.
func (l Loop) Run(ctx context.Context, round func(*Round) error) {
	var backoff time.Duration
	for ctx.Err() == nil {
		r, began := &Round{}, time.Now()
		if err := Do(ctx, l.Subject, func() error { return round(r) }); err != nil {
			backoff = max(l.Retry, min(2*backoff, l.MaxRetry))
			r.read = nil
		} else {
			backoff = 0
		}
		if backoff > 0 {
			r.After(backoff)
		} else if l.Every > 0 {
			r.After(l.Every - time.Since(began))
		}
		l.await(ctx, r)
	}
}

// await returns when the round after r is due.
func (l Loop) await(ctx context.Context, r *Round) {
	if !r.next.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, r.next)
		defer cancel()
	}
	if r.read == nil {
		select {
		case <-l.Wake:
		case <-ctx.Done():
		}
	} else if wait.Sleep(ctx, l.Pace) {
		_ = r.read.WaitOr(ctx, l.Wake) // Run checks its own context
	}
}
