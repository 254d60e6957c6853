package job

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	maxSteps   = 500 // in a turn
	maxCalls   = 64  // of the Compute service at a time, whose commands then share log entries
	maxRefusal = 30 * time.Second
)

// timer has the times of a slot that waits.
type timer struct {
	index   uint64    // the slot's ModifyIndex
	since   time.Time // when the keeper first saw that index
	pause   time.Duration
	retryAt time.Time // of an action that was refused
}

// work is a step with its slot, and the error of its action.
type work struct {
	step
	slot  *jobs.Slot
	timer *timer
	err   error
}

// turn takes the next steps of a job, and sets the time of its next turn.
func (k *keeper) turn(ctx context.Context, key jobs.Key) error {
	rd := k.lead.Stale()
	j := jobs.Get(rd, key)
	if j == nil {
		delete(k.timers, key)
		return nil
	}
	version := jobs.CurrentVersion(rd, j)
	all := k.nextSteps(rd, j, version)
	if len(all) == 0 {
		return nil
	}
	k.act(ctx, rd, j, version, all)
	k.wake(key, pace)
	var failure error
	r := &jobs.SlotsUpdateRequest{ProjectID: key.ProjectID}
	for _, w := range all {
		if failure == nil && w.err != nil && !refusal(w.err) && !structs.IsChanged(w.err) {
			failure = fmt.Errorf("slot %s: %w", w.slot.Name(), w.err)
		}
		if u := w.outcome(); u.Vacate || u.Status != w.slot.Status {
			r.Updates = append(r.Updates, u)
		}
	}
	if len(r.Updates) == 0 {
		return failure
	}
	_, err := jobs.SlotsUpdate.Propose(ctx, k.lead, r)
	return cmp.Or(failure, err)
}

// nextSteps returns the steps that are due, and wakes the job for those that are not.
func (k *keeper) nextSteps(rd state.Reader, j *jobs.Job, v *jobs.Version) (all []*work) {
	now, old, kept := time.Now(), k.timers[j.Key], map[string]*timer{}
	k.timers[j.Key] = kept
	var slot *jobs.Slot
	timerOfSlot := func() *timer {
		name := slot.Name()
		t := cmp.Or(kept[name], old[name], &timer{})
		if t.index != slot.ModifyIndex {
			t.index, t.since = slot.ModifyIndex, now
		}
		kept[name] = t
		return t
	}
	age := func() time.Duration { return now.Sub(timerOfSlot().since) }
	resting, placing := instances.AwaitedHost(rd) != nil, false
	if resting {
		k.wake(j.Key, retryPause)
	}
	for slot = range jobs.Slots(rd, j.Key) {
		w := work{step: reconcile(rd, v, slot, resting, age), slot: slot}
		placing = placing || w.placing
		if w.action != noAction {
			w.wait = timerOfSlot().retryAt.Sub(now)
		}
		switch {
		case w.wait > 0:
			k.wake(j.Key, w.wait)
		case (w.action != noAction || w.status != slot.Status) && len(all) < maxSteps:
			w.timer = timerOfSlot()
			all = append(all, new(w))
		}
	}
	return slices.DeleteFunc(all, func(w *work) bool { return placing && w.action == create })
}

// act calls the Compute service as the job's owner.
func (k *keeper) act(ctx context.Context, rd state.Reader, j *jobs.Job, v *jobs.Version, all []*work) {
	caller, refused := k.actAs(j)
	all = slices.DeleteFunc(slices.Clone(all), func(w *work) bool { return w.action == noAction || w.action == vacate })
	if refused == nil {
		creations := slices.DeleteFunc(slices.Clone(all), func(w *work) bool { return w.action != create })
		k.checkFit(ctx, caller, rd, v, creations)
	}
	var calls errgroup.Group
	calls.SetLimit(maxCalls)
	for _, w := range all {
		if refused != nil {
			w.err = refused
		} else if w.err == nil {
			calls.Go(func() error {
				w.err = k.call(ctx, caller, rd, v, w)
				return nil
			})
		}
	}
	_ = calls.Wait()
}

func (k *keeper) call(ctx context.Context, caller policy.Caller, rd state.Reader, v *jobs.Version, w *work) error {
	if w.action == create {
		_, err := k.Compute.Create(ctx, caller, filling(rd, v, w.slot))
		return err
	}
	rule, kind := compute.RuleStart, instances.OpStart
	if w.action == remove {
		rule, kind = compute.RuleForceDelete, instances.OpDelete
	}
	err := k.Compute.BeginInSlot(ctx, caller, rule, w.slot.InstanceID, kind, w.slot.Ref())
	if structs.IsKind(err, structs.KindConflict) && !structs.IsChanged(err) { // its text may name a host
		return conflict("the state of its instance or host does not allow a %s", kind)
	}
	return err
}

// outcome returns the slot as it is to be after the work. After an error it sets the time of the next try.
func (w *work) outcome() jobs.SlotUpdate {
	u := jobs.SlotUpdate{Slot: w.slot.Ref(), Status: w.status, Vacate: w.action == vacate}
	if w.err == nil {
		w.timer.pause, w.timer.retryAt = 0, time.Time{}
		return u
	}
	w.timer.pause = min(max(2*w.timer.pause, retryPause), maxRefusal)
	w.timer.retryAt = time.Now().Add(w.timer.pause)
	u.Status = w.slot.Status
	switch {
	case refusal(w.err):
		u.Status.State, u.Status.Reason = jobs.SlotBlocked, shorten(w.err.Error())
	case structs.IsKind(w.err, structs.KindInternal): // its text is not for users
		u.Status.State, u.Status.Reason = jobs.SlotBlocked, "an internal error; the leader's log has it"
	}
	return u
}

// refusal reports whether an error is about the request, and not about the cluster or a race.
func refusal(err error) bool {
	return !structs.IsChanged(err) && !slices.Contains([]structs.Kind{structs.KindInternal, structs.KindUnavailable,
		structs.KindTimeout, structs.KindBusy, structs.KindNotLeader}, structs.KindOf(err))
}
