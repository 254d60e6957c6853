package main

import (
	"context"
	"fmt"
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

// eventHistory is a little longer than the time for which the agent keeps events.
const eventHistory = 70 * time.Second

// awaitRest waits until the agent has dropped its events, and uses less than a quarter of a processor. It
// prints how long after start the agent was last busy.
func (l *load) awaitRest(ctx context.Context, a *agent, start time.Time) error {
	const interval = 5 * time.Second
	began := time.Now()
	for busy := began; ; {
		before := a.processorTimes()
		if err := sleep(ctx, interval); err != nil {
			return err
		}
		if a.processorTimes().since(before, 1).agent > interval/4 {
			busy = time.Now()
		} else if time.Since(began) > eventHistory {
			l.printf("at rest; the agent was busy until %v after its start\n", busy.Sub(start).Round(time.Second))
			return nil
		}
		if time.Since(began) > startWithin {
			return fmt.Errorf("the agent is still busy %v after its start", startWithin)
		}
	}
}
