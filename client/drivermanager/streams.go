package drivermanager

import (
	"context"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// stream describes a stream of the driver for follow.
type stream[T any] struct {
	name    string
	watch   func(context.Context, func(*T)) error
	deliver func(*T)
	// silent is called if no value has arrived for limit after the start of the process or the end
	// of the stream, and again when the reason changes. The reason is nil while the stream is open.
	// If limit is 0, silent is not called.
	silent func(reason error)
	limit  time.Duration
}

// follow keeps a stream of the driver open until ctx ends, and delivers its values. It opens an
// ended stream again after a delay, which doubles until a value arrives. All callbacks are called
// in the caller's goroutine.
func follow[T any](ctx context.Context, d *Driver, s stream[T]) {
	var reason error // error of the last stream since the last value
	limit := newLimit(s.limit)
	defer limit.stop()
	reported := "" // last reason passed to silent since the last value
	reportSilence := func() {
		if text := fmt.Sprint(reason); limit.passed && text != reported {
			reported = text
			s.silent(reason)
		}
	}
	backoff := wait.Backoff{Min: minRetry, Max: maxRetry}
	for {
		values, ended := open(ctx, s.watch)
		for open := true; open; {
			select {
			case v := <-values:
				limit.stop()
				backoff.Reset()
				reason, reported = nil, ""
				s.deliver(v)
			case reason = <-ended:
				open = false
			case <-limit.C:
				limit.passed = true
				reportSilence()
			}
		}
		if ctx.Err() != nil {
			return
		}
		if reason == nil {
			reason = driver.Errorf(driver.KindUnavailable, "the driver closed its stream of %s", s.name)
		}
		d.setLastError(reason)
		retry := backoff.Next()
		d.logger.Warn("driver stream ended, reopening", "stream", s.name, "in", retry, "error", reason)
		limit.start()
		reportSilence()
		again := time.NewTimer(retry)
		for waiting := true; waiting; {
			select {
			case <-again.C:
				waiting = false
			case <-limit.C:
				limit.passed = true
				reportSilence()
			case <-ctx.Done():
				again.Stop()
				return
			}
		}
	}
}

// open reads a stream in a new goroutine. The stream's error is sent to ended, after which no value
// follows.
func open[T any](ctx context.Context, watch func(context.Context, func(*T)) error) (<-chan *T, <-chan error) {
	values, ended := make(chan *T), make(chan error, 1)
	go func() {
		ended <- watch(ctx, func(v *T) {
			select {
			case values <- v:
			case <-ctx.Done():
			}
		})
	}()
	return values, ended
}

// limit is a timer that fires once after each start.
type limit struct {
	*time.Timer
	after   time.Duration // 0 disables the timer
	running bool          // started and not stopped; stays true after the timer has fired
	passed  bool          // the timer has fired since the start
}

func newLimit(after time.Duration) *limit {
	l := &limit{Timer: time.NewTimer(after), after: after, running: after > 0}
	if !l.running {
		l.Stop()
	}
	return l
}

// start starts the timer, unless it was started since the last stop.
func (l *limit) start() {
	if !l.running && l.after > 0 {
		l.Reset(l.after)
		l.running = true
	}
}

func (l *limit) stop() {
	l.Stop()
	l.running, l.passed = false, false
}

func (d *Driver) setLastError(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastError = err.Error()
}

// fingerprint stores and delivers a fingerprint.
func (d *Driver) fingerprint(f *driver.Fingerprint) {
	d.updateHealth(func(h *health) { h.reported = f })
}

// unhealthy records an error and marks the host as unhealthy because of it.
func (d *Driver) unhealthy(why error) {
	d.setLastError(why)
	d.markUnhealthy(why.Error())
}

// markUnhealthy delivers an unhealthy copy of the last fingerprint.
func (d *Driver) markUnhealthy(why string) {
	d.mu.Lock()
	f := &driver.Fingerprint{}
	if d.lastPrint != nil {
		*f = *d.lastPrint
	}
	d.mu.Unlock()
	f.Healthy, f.HealthDescription = false, why
	d.fingerprint(f)
}

// silent marks the host as unhealthy because the driver sends no fingerprint. why is nil if the
// stream is open.
func (d *Driver) silent(why error) {
	if why == nil {
		why = driver.Errorf(driver.KindTimeout, "driver %s has sent no fingerprint for %v", d.plugin.config.Name,
			d.plugin.config.FingerprintTimeout)
	}
	d.logger.Error("no fingerprint from the driver", "error", why)
	d.unhealthy(why)
}

func (d *Driver) event(e *driver.Event) {
	d.events.Publish(e)
	if d.config.OnEvent != nil {
		d.eventQueue.put(e)
	}
}

// Fingerprint implements driver.Driver. The channel starts with the latest fingerprint, as soon as
// the plugin has sent one. A slow reader gets the latest value, not every one.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *driver.Fingerprint, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, errClosed(d.plugin.config.Name)
	}
	return d.fingerprints.Subscribe(ctx, 1, d.lastPrint), nil
}

// Events implements driver.Driver. A reader that falls more than eventBacklog events behind loses
// the oldest ones.
func (d *Driver) Events(ctx context.Context) (<-chan *driver.Event, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, errClosed(d.plugin.config.Name)
	}
	return d.events.Subscribe(ctx, eventBacklog, nil), nil
}
