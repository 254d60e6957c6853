package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// hostLease is the client's side of a host's lease. It counts from the sending of a request, on the
// monotonic clock, so it ends before the leader's. A term is a period without a gap in the lease:
// work that was received in an earlier term may belong to another host by now.
type hostLease struct {
	changed chan struct{} // wakes leaseLoop
	// ended, if set, is called at the end of a term with the stop list.
	ended   func(stop []structs.InstanceID)
	sending chan struct{} // capacity 1; held during SetLease, so that the newest call is the last

	mu      sync.Mutex
	term    uint64
	ends    time.Time       // zero before the first lease
	running context.Context // ends with the term
	cancel  context.CancelFunc
	timer   *time.Timer // calls cancel
	stop    instances.StopList
	// armed and armedEnds are the list and the deadline that the driver accepted last. It has lost
	// them if restarts, which counts its new processes, differs from armedRestarts.
	armed                   []structs.InstanceID
	armedEnds               time.Time
	restarts, armedRestarts int
	// stopped has the guests that the driver may have stopped at the end of an earlier term, or that the
	// host has lost. It is true for those that the cluster should start again.
	stopped map[structs.InstanceID]bool
}

func newHostLease() *hostLease {
	return &hostLease{changed: make(chan struct{}, 1), sending: make(chan struct{}, 1), restarts: 1,
		stopped: map[structs.InstanceID]bool{}}
}

// renew extends the lease, and reports whether that began a new term. list is that of a
// registration, or nil.
func (l *hostLease) renew(ends time.Time, list *instances.StopList) (began bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer wake(l.changed)
	if list != nil && (list.Epoch != l.stop.Epoch || list.Index >= l.stop.Index) {
		l.stop = *list
	}
	if !time.Now().Before(ends) || l.term != 0 && ends.Before(l.ends) {
		return false
	}
	if began = l.term == 0 || !l.timer.Stop() || !time.Now().Before(l.ends); began {
		if l.cancel != nil {
			l.cancel()
		}
		l.term++
		l.running, l.cancel = context.WithCancel(context.Background())
	}
	cancel := l.cancel
	l.ends, l.timer = ends, time.AfterFunc(time.Until(ends), func() {
		if cancel(); l.ended != nil {
			l.ended(l.stopList())
		}
	})
	return began
}

// setList takes a newer stop list. Without a lease the old list stays, because the driver may still
// be stopping its guests.
func (l *hostLease) setList(list *instances.StopList) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if list == nil || !time.Now().Before(l.ends) {
		return
	}
	if l.stop.Epoch == 0 || list.Epoch == l.stop.Epoch && list.Index >= l.stop.Index {
		l.stop = *list
		wake(l.changed)
	}
}

func (l *hostLease) stopList() []structs.InstanceID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stop.Instances
}

func (l *hostLease) currentTerm() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term
}

func (l *hostLease) driverRestarted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restarts++
	wake(l.changed)
}

func listed(sorted []structs.InstanceID, id structs.InstanceID) bool {
	_, ok := slices.BinarySearch(sorted, id)
	return ok
}

// mayHaveStopped reports whether the end of a lease explains that a guest is off.
func (l *hostLease) mayHaveStopped(id structs.InstanceID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stopped[id] || !time.Now().Before(l.armedEnds) && (listed(l.armed, id) || listed(l.stop.Instances, id))
}

// noteStopped remembers a guest that the host has lost, until the cluster knows that it is off.
func (l *hostLease) noteStopped(id structs.InstanceID, resume bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped[id] = l.stopped[id] || resume
}

func (l *hostLease) isStopped(id structs.InstanceID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, noted := l.stopped[id]
	return noted
}

// renewLease records a lease that was granted for a request sent at the given time. In a new term
// the host asks for its work again.
func (h *Host) renewLease(sent time.Time, ttlMS int64, list *instances.StopList) {
	if h.lease.renew(sent.Add(time.Duration(ttlMS)*time.Millisecond), list) {
		if h.lease.currentTerm() > 1 {
			h.c.logger.Info("the host has a lease again", "host", h.cfg.Name)
		}
		wake(h.kick)
		h.wantReconcile()
	}
}

func (h *Host) logLeaseEnd(stop []structs.InstanceID) {
	if h.ctx.Err() == nil {
		h.c.logger.Warn("the host's lease has ended, guests with the policy stop are switched off", "host", h.cfg.Name,
			"instance_ids", stop)
	}
}

// admit implements runner.Config.Admit. A guest on the stop list is touched only after the driver
// has its deadline.
func (h *Host) admit(ctx context.Context, id structs.InstanceID, step instances.StepName,
	term uint64) (context.Context, error) {
	for l := h.lease; ctx.Err() == nil; {
		l.mu.Lock()
		valid, stops, running := term == l.term && time.Now().Before(l.ends), listed(l.stop.Instances, id), l.running
		armed := listed(l.armed, id) && time.Now().Before(l.armedEnds) && l.restarts == l.armedRestarts
		if valid && step == instances.StepStart {
			delete(l.stopped, id)
		}
		l.mu.Unlock()
		switch {
		case !valid || term == 0:
			return nil, runner.ErrNoLease
		case !stops:
			return context.Background(), nil
		case armed:
			return running, nil
		}
		if err := h.armDriver(ctx); err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

// leasePause merges the changes of a busy host into few calls. A step does not wait for it.
const leasePause = 50 * time.Millisecond

// leaseLoop passes each change of the lease to the driver.
func (h *Host) leaseLoop(ctx context.Context) {
	h.retry(ctx, h.lease.changed, nil, "pass the lease to the driver", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, capsTimeout)
		defer cancel()
		err := h.armDriver(ctx)
		wait.Sleep(ctx, leasePause)
		return runner.Translate(err)
	})
}

// slowSetLease is the duration of a call of SetLease from which it is repeated. The driver counts
// from the arrival of the call, so its deadline is late by up to that duration.
const slowSetLease = 250 * time.Millisecond

// armDriver gives the driver the present deadline and stop list, unless it has them. Before the
// first lease it does nothing: a driver of an earlier agent keeps the deadline that it has.
func (h *Host) armDriver(ctx context.Context) error {
	l := h.lease
	select {
	case l.sending <- struct{}{}:
		defer func() { <-l.sending }()
	case <-ctx.Done():
		return ctx.Err()
	}
	l.mu.Lock()
	ends, ids, restarts := l.ends, l.stop.Instances, l.restarts
	has := restarts == l.armedRestarts && slices.Equal(ids, l.armed) && (len(ids) == 0 || ends.Equal(l.armedEnds))
	l.mu.Unlock()
	if ends.IsZero() {
		return nil
	}
	if !has {
		h.saveLease(ends, ids) // first, so that the next agent never has an older lease than the driver
		if err := h.setLease(ctx, ends, ids); err != nil {
			l.mu.Lock()
			l.restarts++ // the call may have had an effect
			l.mu.Unlock()
			return err
		}
	}
	if l.setArmed(ends, ids, restarts) {
		h.wantReconcile()
	}
	return nil
}

func (h *Host) setLease(ctx context.Context, ends time.Time, ids []structs.InstanceID) error {
	if oldfault.On(oldfault.NoSelfFencing) {
		return nil
	}
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = string(id)
	}
	for range 3 {
		sent := time.Now()
		err := h.driver.SetLease(ctx, &driver.LeaseRequest{Remaining: ends.Sub(sent), StopInstances: names})
		if err != nil && !errors.Is(err, driver.ErrNotSupported) { // the cluster does not rely on such a driver
			return err
		}
		if time.Since(sent) < slowSetLease {
			break
		}
	}
	return nil
}

// setArmed records what the driver has accepted, and reports whether it may have stopped guests
// before that.
func (l *hostLease) setArmed(ends time.Time, ids []structs.InstanceID, restarts int) (missed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !time.Now().Before(l.armedEnds) {
		for _, id := range slices.Concat(l.armed, ids) {
			l.stopped[id], missed = true, true
		}
	}
	l.armed, l.armedEnds, l.armedRestarts = ids, ends, restarts
	return missed
}

// reportStopped reports the guests that the driver stopped at the end of a lease, so that the
// cluster starts them again. The cluster ignores the report while an operation runs, so such guests
// are remembered. idle has the instances without an operation.
func (h *Host) reportStopped(ctx context.Context, idle []instances.Work) error {
	l := h.lease
	l.mu.Lock()
	ids := slices.Sorted(maps.Keys(l.stopped))
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	for _, id := range ids {
		st, err := h.driver.Inspect(ctx, string(id))
		off := err == nil && st.Power == driver.PowerShutdown
		if off {
			err = h.runner.Look(ctx, id)
		}
		if err != nil && !errors.Is(err, driver.ErrNotFound) {
			return fmt.Errorf("cannot inspect instance %s: %w", id, err)
		}
		if !off || slices.ContainsFunc(idle, func(w instances.Work) bool { return w.Instance.ID == id }) {
			l.mu.Lock()
			delete(l.stopped, id)
			l.mu.Unlock()
		}
	}
	return nil
}

// NeedsDriver reports whether the driver must stop guests at the end of a lease, so that its
// process must outlive the agent.
func (c *Client) NeedsDriver() bool { return c.anyLease((*hostLease).hasGuests) }

// MustStopGuests reports whether a host's lease has ended while its stop list names guests.
func (c *Client) MustStopGuests() bool { return c.anyLease((*hostLease).mustStop) }

func (l *hostLease) mustStop() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.stop.Instances) > 0 && !time.Now().Before(l.ends)
}

func (c *Client) anyLease(test func(*hostLease) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.hosts {
		if test(h.lease) {
			return true
		}
	}
	return false
}

// hasGuests reports whether the driver may have guests to stop at the end of the lease.
func (l *hostLease) hasGuests() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.armed) > 0 || len(l.stop.Instances) > 0
}

// confirmStopList serves Client.StopList.
func (c *Client) confirmStopList(ctx context.Context, req *instances.StopListRequest) (*structs.Ack, error) {
	h, err := c.hostOf(req.HostID)
	if err != nil {
		return nil, err
	}
	h.lease.setList(&req.List)
	if !listed(h.lease.stopList(), req.InstanceID) {
		return nil, structs.Errorf(structs.KindUnavailable, "the host has no lease, or a newer stop list")
	}
	// As before a step, the driver must have the list.
	if _, err := h.admit(ctx, req.InstanceID, "", h.lease.currentTerm()); err != nil {
		return nil, runner.Translate(err)
	}
	return &structs.Ack{}, nil
}
