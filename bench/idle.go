package main

import (
	"context"
	"time"
)

// watchIdle prints the memory of an agent that only exchanges heartbeats, six times within d.
func (l *load) watchIdle(ctx context.Context, a *agent, d time.Duration) error {
	const samples = 6
	for i := time.Duration(1); d > 0 && i <= samples; i++ {
		if err := sleep(ctx, d/samples); err != nil {
			return err
		}
		l.printf("idle for %v: agent %d MiB, hosts %d MiB; processor time in all: %s\n", i*d/samples, a.rss(),
			a.hostsRSS(), a.processorTimes())
	}
	return nil
}
