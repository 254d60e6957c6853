package drivermanager

import (
	"context"
	"sync"
	"time"
)

// Numbers of ping intervals without an answer.
const (
	urgentAfter = 5  // the plugin is killed if Config.Urgent says so
	hungAfter   = 10 // the plugin's hosts become unhealthy
	killAfter   = 60 // the plugin is killed
)

// awaitHang pings a plugin at each tick, unless a ping is pending. It calls setHung after hungAfter
// ticks without an answer and at the next answer. It returns true after killAfter such ticks, or
// urgentAfter if urgent says so, and false when ctx ends.
//
// Pings have no deadline, so that a late answer on a busy machine counts. Silence is measured in
// ticks, not in time: a ticker drops ticks while the agent is paused or gets no processor.
func awaitHang(ctx context.Context, ticks <-chan time.Time, ping func(context.Context) error,
	setHung func(bool), urgent func() bool) bool {
	var pings sync.WaitGroup
	defer pings.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers, pending := make(chan error, 1), false
	for silent := 0; silent < killAfter; {
		select {
		case <-ctx.Done():
			return false
		case err := <-answers:
			if pending = false; err != nil {
				continue
			}
			if silent >= hungAfter {
				setHung(false)
			}
			silent = 0
		case <-ticks:
			if silent++; silent == hungAfter {
				setHung(true)
			}
			if silent >= urgentAfter && urgent != nil && urgent() {
				return true
			}
			if !pending {
				pending = true
				pings.Go(func() { answers <- ping(ctx) })
			}
		}
	}
	return true
}
