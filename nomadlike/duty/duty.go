// Package duty runs the background work of a server, above all the duties of the leader. It shows their errors
// in the status, the log and the metrics, and confines a panic to the round or the record that caused it.
//
// A duty gets its context from a Runner, and passes it to Go, Loop.Run, Do, Guard and Report. With any other
// context, as in unit tests, these record nothing and let panics pass.
package duty

import (
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Lead is a server while it leads. Its proposals are never forwarded: they fail afterwards.
type Lead interface {
	fsm.Proposer
	// Stale returns a state with everything that was committed before the server became the leader.
	Stale() state.Reader
	// WallClock returns the leader's clock, for work that deletes or schedules by time.
	WallClock() *clock.Guard
}

// ErrPanic is the result of work that has panicked. Users may see it, so it has no details.
var ErrPanic error = structs.Errorf(structs.KindInternal, "internal error (panic), see the server's log")

// restartPause is the time after a panic until Go starts the work again.
const restartPause = 5 * time.Second

// Go calls run in a goroutine, and again after a panic. stop ends run's context and waits for it.
func Go(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { Supervise(ctx, run) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// Supervise is Go in the caller's goroutine.
func Supervise(ctx context.Context, run func(context.Context)) {
	const subject = "restarting"
	for {
		err := Guard(ctx, func() error {
			run(ctx)
			return nil
		})
		if err == nil {
			return
		}
		Report(ctx, subject, err)
		if !wait.Sleep(ctx, restartPause) {
			return
		}
		Report(ctx, subject, nil)
	}
}

// Do calls work with Guard, and reports its result.
func Do(ctx context.Context, subject string, work func() error) error {
	err := Guard(ctx, work)
	Report(ctx, subject, err)
	return err
}

// Guard calls work, and returns ErrPanic if that panics. Each goroutine of a duty needs a guard of its own.
func Guard(ctx context.Context, work func() error) (err error) {
	if r := recordOf(ctx); r != nil && !r.runner.PassPanics {
		defer func() {
			if cause := recover(); cause != nil {
				r.panicked(cause)
				err = ErrPanic
			}
		}()
	}
	return work()
}

// Report records the result of a round. subject names a part of the duty, such as one job, or is "". An
// error stays in the status until nil is reported for its subject. Results after the end of ctx do not count.
func Report(ctx context.Context, subject string, err error) {
	if r := recordOf(ctx); r != nil && ctx.Err() == nil {
		r.report(subject, err)
	}
}
