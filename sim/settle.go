package sim

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// settle checks that the cluster recovers by itself after the faults.
func (w *world) settle() {
	w.await(recovers, w.serversHealthy)
	attempts := map[string]time.Time{}
	w.await(operationsEnd, w.onState(func(r state.Reader) error { return w.idle(r, attempts) }))
	w.await(recovers, w.onState(w.hostsUp))
	if w.Jobs { // they begin further operations
		check := w.settled()
		w.await(jobsSettle, w.onState(func(r state.Reader) error { return cmp.Or(w.idle(r, attempts), check(r)) }))
	}
	w.await(guestsMatch, w.onState(w.guests.match))
	w.await(lossShown, w.onState(w.lossesAreProblems))
	w.await(addressesUnique, w.onState(w.fillSubnet))
}

// onState returns a function that calls check with the newest state.
func (w *world) onState(check func(state.Reader) error) func() error {
	return func() error {
		r, err := pick(w.servers...).read()
		if err != nil {
			return err
		}
		return check(r)
	}
}

func (w *world) serversHealthy() (err error) {
	for _, s := range w.servers {
		err = errors.Join(err, s.health())
	}
	return err
}

func (w *world) hostsUp(r state.Reader) error {
	for _, c := range w.clients {
		for _, h := range c.hosts {
			if stored := instances.GetHost(r, h.id); stored == nil || stored.Status != instances.HostUp {
				return fmt.Errorf("%s is not up", h.id)
			}
		}
	}
	return nil
}

// deadlineMargin is the time that the leader has to notice a deadline.
const deadlineMargin = 10 * time.Second

// idle returns an error while operations run. began has the time at which it first saw each attempt:
// deadlines are measured on the simulator's clock, because those of the servers may have been wrong.
func (w *world) idle(r state.Reader, began map[string]time.Time) (err error) {
	for op := range instances.ActiveOperations(r) {
		attempt := describe(op)
		if began[attempt].IsZero() {
			began[attempt] = time.Now()
		}
		if limit := op.Pause() + op.Deadline.Sub(op.StartedAt); time.Since(began[attempt]) > limit+deadlineMargin {
			w.verify(operationsEnd, fmt.Errorf("%s has outlasted its deadline of %s", attempt, limit))
		}
		err = errors.New(attempt)
	}
	return err
}

// fillSubnet takes all addresses that no port has. That fails if one was never given back.
func (w *world) fillSubnet(r state.Reader) error {
	var specs []networks.PortSpec
	for a := addressPool.First; addressPool.Contains(a); a = a.Next() {
		if networks.AddressOwner(r, subnet, a) == nil { // all hosts are up, so none is held
			specs = append(specs, *w.newPort())
		}
	}
	if len(specs) == 0 {
		return nil
	}
	return propose(w.operator(), pick(w.servers...), fmt.Sprintf("take the last %d addresses", len(specs)),
		networks.PortCreate, func(now structs.Time) *networks.PortCreateRequest {
			return &networks.PortCreateRequest{Ports: specs, Now: now}
		})
}
