package main

import (
	"context"
	"time"
)

// watchIdle prints the memory of an agent that only exchanges heartbeats, six times within d.
func (l *load) watchIdle(ctx context.Context, a *agent, d time.Duration) error {
	const samples = 6
	for i := time.Duration(1); d > 0 && i <= samples; i++ {
		select {
		case <-time.After(d / samples):
			l.printf("idle for %v: agent %d MiB, driver %d MiB\n", i*d/samples, a.rss(), a.driverRSS())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
