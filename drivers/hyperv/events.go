package hyperv

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	eventBacklog = 4096
	// compareEvery is how often the guests are listed without an event. WMI samples states, and so misses a
	// guest that starts and stops within two seconds.
	compareEvery = 5 * time.Second

	stateEvents = "SELECT * FROM __InstanceModificationEvent WITHIN 2 WHERE TargetInstance ISA '" + systemClass +
		"' AND TargetInstance.EnabledState <> PreviousInstance.EnabledState"
	removalEvents = "SELECT * FROM __InstanceDeletionEvent WITHIN 2 WHERE TargetInstance ISA '" + systemClass + "'"
)

// watcher has the power state in which each guest was last seen.
type watcher struct {
	mu   sync.Mutex
	seen map[string]sighting
}

type sighting struct {
	power driver.PowerState
	at    time.Time
}

// note records a state that the driver has caused, so that a guest that leaves it at once is an event.
func (w *watcher) note(id string, power driver.PowerState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen == nil {
		w.seen = map[string]sighting{}
	}
	w.seen[id] = sighting{power, time.Now()}
}

// changes records a list that was asked for at a time, and returns how it differs from what was seen.
func (w *watcher) changes(vms map[string]*vm, at time.Time) (events []*driver.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := map[string]sighting{}
	for id, v := range vms {
		seen[id] = sighting{v.EnabledState.power(), at}
	}
	for id, old := range w.seen {
		now, found := seen[id]
		kind := map[driver.PowerState]driver.EventType{
			driver.PowerRunning: driver.EventStarted, driver.PowerShutdown: driver.EventStopped,
			driver.PowerPaused: driver.EventPaused, driver.PowerSuspended: driver.EventSuspended,
			driver.PowerNoState: driver.EventCrashed,
		}[now.power]
		switch {
		case old.at.After(at):
			seen[id] = old
			continue
		case !found:
			kind = driver.EventRemoved
		case now.power == old.power:
			continue
		case kind == driver.EventStarted && old.power != driver.PowerShutdown:
			kind = driver.EventResumed
		}
		events = append(events, &driver.Event{InstanceID: id, Type: kind, Time: time.Now()})
	}
	w.seen = seen
	return events
}

// Events implements driver.Driver. It also reports most changes that the agent has caused.
func (d *Driver) Events(ctx context.Context) (<-chan *driver.Event, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	_ = h.compare(ctx) // so that a change from here on is one; watchGuests tries again
	return d.events.Subscribe(ctx, eventBacklog, nil), nil
}

// compare lists the guests, publishes what has changed, and reads the consoles of those that are on.
func (h *host) compare(ctx context.Context) error {
	at := time.Now()
	vms, err := h.findAll(ctx)
	if err != nil {
		return err
	}
	for id, v := range vms {
		if v.EnabledState != off && v.EnabledState != saved {
			h.console(id)
		}
	}
	for _, e := range h.watcher.changes(vms, at) {
		if e.Type == driver.EventRemoved && !exists(h.folder(e.InstanceID)) {
			h.closeConsole(e.InstanceID)
		}
		h.events.Publish(e)
	}
	return nil
}

// watchGuests compares after each event of WMI. An event only says that something has changed: it may be
// late, stand for several, or be lost with its subscription.
func (h *host) watchGuests() {
	backoff := wait.Backoff{Min: 50 * time.Millisecond, Max: compareEvery}
	for {
		began := time.Now()
		err := h.watch()
		if time.Since(began) > compareEvery {
			backoff.Reset()
		}
		if !backoff.Sleep(h.ctx) {
			return
		}
		h.log.Debug("subscribing to the events of Hyper-V again", "error", err)
	}
}

// watch returns when a subscription or a list fails.
func (h *host) watch() error {
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	states, err := h.wmi.Watch(ctx, wmi.Virtualization, stateEvents)
	var removals <-chan struct{}
	if err == nil {
		removals, err = h.wmi.Watch(ctx, wmi.Virtualization, removalEvents)
	}
	for open := true; open; {
		if err := cmp.Or(h.compare(ctx), err); err != nil { // without events, each attempt still compares
			return err
		}
		select {
		case _, open = <-states:
		case _, open = <-removals:
		case <-time.After(compareEvery):
		}
	}
	return nil
}
