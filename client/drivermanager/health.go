package drivermanager

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// health has the sources of the fingerprint that a Driver delivers.
type health struct {
	reported    *driver.Fingerprint // from the plugin or markUnhealthy; nil before the first one
	hung        string              // description while the process does not answer, or ""
	eventsError string              // description while the stream of events fails, or ""
}

// fingerprint returns the reported fingerprint with the agent's findings, or nil if nothing is
// known. A host without events stays healthy, because reconciliation finds the changes later.
func (h health) fingerprint() *driver.Fingerprint {
	var f driver.Fingerprint
	if h.reported != nil {
		f = *h.reported
	}
	switch {
	case h.hung != "":
		f.Healthy, f.HealthDescription = false, h.hung
	case h.reported == nil:
		return nil
	case h.eventsError != "" && f.Healthy:
		f.HealthDescription = strings.TrimPrefix(f.HealthDescription+"; "+h.eventsError, "; ")
	}
	return &f
}

// updateHealth applies change, and delivers a fingerprint if that had an effect.
func (d *Driver) updateHealth(change func(*health)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.health
	change(&d.health)
	if f := d.health.fingerprint(); f != nil && d.health != old {
		d.lastPrint = f
		d.fingerprints.Publish(f) // under mu, so that a new subscriber sees each value once
		d.printQueue.put(f)
	}
}

// followHangs marks the host as unhealthy while the process l does not answer. It returns when the
// process has exited or was released, or ctx ends.
func (d *Driver) followHangs(ctx context.Context, l *live) {
	p := d.plugin
	for {
		p.mu.Lock()
		hung, changed := l.hung, p.changed
		p.mu.Unlock()
		why := ""
		if hung {
			why = fmt.Sprintf("driver %s does not answer (process %d)", p.config.Name, l.proc.pid)
		}
		d.updateHealth(func(h *health) { h.hung = why })
		select {
		case <-changed:
		case <-l.proc.exited:
			return
		case <-l.proc.released:
			return
		case <-ctx.Done():
			return
		}
	}
}

// eventsStableAfter is how long a stream of events must stay open to count as working. Unlike
// fingerprints, it has no first value that would show this.
const eventsStableAfter = 2 * time.Second

// followEvents delivers events until ctx ends, and shows repeated failures of their stream in the
// host's health. A single failure is usually the exit of the process.
func (d *Driver) followEvents(ctx context.Context, client *driver.Client) {
	failures := 0
	watch := func(ctx context.Context, deliver func(*driver.Event)) error {
		ended := make(chan error, 1)
		go func() { ended <- client.WatchEvents(ctx, deliver) }()
		var err error
		select {
		case err = <-ended:
		case <-time.After(eventsStableAfter):
			failures = 0
			d.updateHealth(func(h *health) { h.eventsError = "" })
			err = <-ended
		}
		if failures++; failures > 1 && ctx.Err() == nil {
			why := "the driver closes its stream of events"
			if err != nil {
				why = fmt.Sprintf("the stream of events fails: %.*s", maxExcerpt, printable(err.Error()))
			}
			d.updateHealth(func(h *health) { h.eventsError = why })
		}
		return err
	}
	follow(ctx, d, stream[driver.Event]{name: "events", watch: watch, deliver: d.event})
}
