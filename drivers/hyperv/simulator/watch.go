package simulator

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const (
	creationEvent     = "__INSTANCECREATIONEVENT"
	modificationEvent = "__INSTANCEMODIFICATIONEVENT"
	deletionEvent     = "__INSTANCEDELETIONEVENT"
)

// watch compares VMs with their values of one Delay ago, which stands for the interval of WITHIN.
// So several changes can be one event, and a change and its reversal none.
type watch struct {
	*query
	events  chan struct{}
	before  map[*vm]props // of the VMs that changed; nil for a new one
	release func() bool
}

// Watch implements wmi.Service for the events of Msvm_ComputerSystem.
func (h *Host) Watch(ctx context.Context, namespace wmi.Namespace, wql string) (<-chan struct{}, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if h.ctx.Err() != nil {
		return nil, errStopped
	}
	if _, err := h.reach(namespace); err != nil {
		return nil, h.record(wql, err)
	}
	q, err := parseQuery(namespace, wql, true)
	known := []string{creationEvent, modificationEvent, deletionEvent}
	if err == nil && (q.class.name != systemClass || !slices.Contains(known, q.event)) {
		err = violation{comError(wmi.InvalidClass, "no such events")}
	}
	if err != nil {
		return nil, h.record(wql, err)
	}
	w := &watch{query: q, events: make(chan struct{}, 1), before: map[*vm]props{}}
	w.release = context.AfterFunc(ctx, func() { h.locked(func() { h.endWatch(w) }) })
	h.watches[w] = true
	return w.events, nil
}

// Watches returns the number of open subscriptions.
func (h *Host) Watches() (n int) {
	h.locked(func() { n = len(h.watches) })
	return n
}

// CutWatches ends all subscriptions. Events that were not yet delivered are lost.
func (h *Host) CutWatches() { h.locked(h.cutWatches) }

func (h *Host) cutWatches() {
	for w := range h.watches {
		h.endWatch(w)
	}
}

func (h *Host) endWatch(w *watch) {
	if h.watches[w] {
		delete(h.watches, w)
		w.release()
		close(w.events)
	}
}

// visible returns the values of the VM's Msvm_ComputerSystem, or nil if it has none.
func (v *vm) visible() props {
	if !v.defined || v.planned() {
		return nil
	}
	return v.system.props
}

// willChange must precede each change of v.visible().
func (h *Host) willChange(v *vm) {
	for w := range h.watches {
		if len(w.before) == 0 {
			h.after(h.config.Delay, func() { h.deliver(w) })
		}
		if _, noted := w.before[v]; !noted {
			w.before[v] = maps.Clone(v.visible())
		}
	}
}

func (h *Host) deliver(w *watch) {
	for v, previous := range w.before {
		event, current := modificationEvent, v.visible()
		switch {
		case reflect.DeepEqual(previous, current):
			continue
		case previous == nil:
			event = creationEvent
		case current == nil:
			event, current = deletionEvent, previous
		}
		if h.watches[w] && h.elevated && event == w.event && len(w.events) == 0 && w.where(current, previous) {
			w.events <- struct{}{}
		}
	}
	clear(w.before)
}
