package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	maxTurn    = 2000 // steps, after which other jobs get their turns
	maxSteps   = 500  // in a log entry
	maxLogs    = 50   // in a turn, so that they fit into a log entry
	maxRefusal = 30 * time.Second
	// evenSlots is how many slots of a group with a spread are placed one after the other. Schedulers work in
	// parallel, so a spread could be off by one slot for each of them, which matters in a small group.
	evenSlots = 32
)

// memory is what the keeper knows of a job between its turns.
type memory struct {
	since  map[mark]time.Time
	pauses map[mark]*pause
}

// pause follows an action that has failed.
type pause struct {
	length time.Duration
	until  time.Time
	err    error
}

// longer returns the pause after a further failure. p may be nil.
func (p *pause) longer(err error, now time.Time) *pause {
	length := retryPause
	if p != nil {
		length = min(2*p.length, maxRefusal)
	}
	return &pause{length, now.Add(length), err}
}

// turn takes the next steps of a job, and sets the time of its next turn.
func (k *keeper) turn(ctx context.Context, key jobs.Key) error {
	rd := k.lead.Stale()
	j := jobs.Get(rd, key)
	if j == nil {
		delete(k.memories, key)
		return nil
	}
	old, m := k.memories[key], memory{map[mark]time.Time{}, map[mark]*pause{}}
	k.memories[key] = m
	v := &view{rd: rd, job: j, version: jobs.CurrentVersion(rd, j), deployment: jobs.CurrentDeployment(rd, j),
		resting: instances.AwaitedHost(rd) != nil, now: time.Now(), wall: k.Compute.Time().Time(),
		before: old.since, since: m.since}
	v.guard = k.newGuard(ctx, v, old.pauses, m.pauses)
	if err := k.keepFailedLogs(ctx, v); err != nil {
		k.logger.Warn("log of a failed version not kept", "project_id", j.ProjectID, "job", j.Job, "error", err)
	}
	d := v.reconcile()
	steps := m.due(v, old, d.steps)
	if v.wake > 0 {
		k.wake(key, v.wake)
	}
	if len(steps) == 0 && d.advance == nil && d.launch == nil {
		return m.failure()
	}
	k.act(ctx, rd, j, steps)
	errs := []error{k.record(ctx, key, m, steps), m.failure()}
	if d.advance != nil {
		_, err := jobs.Advance.Propose(ctx, k.lead, d.advance)
		errs = append(errs, err)
		k.logDeployment(v.deployment)
	}
	if d.launch != nil {
		_, err := jobs.RunStart.Propose(ctx, k.lead, &jobs.RunRequest{Run: *d.launch})
		if structs.IsKind(err, structs.KindQuota) { // the end of a run wakes the job
			return errors.Join(errs...)
		}
		errs = append(errs, err)
	}
	k.wake(key, pace)
	return errors.Join(errs...)
}

func (st *step) mark() mark { return markOf("", st.slot, uint64(st.action)) }

// failure returns the error of a pause that has followed no refusal, or nil.
func (m memory) failure() error {
	var all []error
	for at, p := range m.pauses {
		if !refusal(p.err) && !structs.IsChanged(p.err) && !errors.Is(p.err, errAwaited) {
			all = append(all, fmt.Errorf("slot %d of group %s: %w", at.index, at.group, p.err))
		}
	}
	slices.SortFunc(all, func(a, b error) int { return cmp.Compare(a.Error(), b.Error()) }) // the same in each turn
	return cmp.Or(all...)
}

// due returns the steps to take in this turn. One whose action pauses only records the refusal.
func (m memory) due(v *view, old memory, all []*step) (due []*step) {
	placing, logs := slices.ContainsFunc(all, func(st *step) bool { return st.placing }), 0
	spreading, replacing := map[mark]bool{}, false
	for slot := range jobs.Changing(v.rd, v.job.ProjectID) {
		replacing = replacing || awaitsSuccessor(v.rd, slot)
	}
	for _, st := range all {
		if p := old.pauses[st.mark()]; p != nil {
			if m.pauses[st.mark()] = p; p.until.After(v.now) {
				v.wakeIn(p.until.Sub(v.now))
				st.status, st.action = st.refused(p.err), noAction
			}
		}
		if st.action == create && replacing && st.slot.State == jobs.SlotBlocked {
			v.wakeIn(retryPause)
			continue // it must not take the room that a deleted guest has left for its successor
		}
		if st.action == create && st.slot.Index < evenSlots && st.group(v.rd).Placement.Spreads != nil {
			group := mark{run: st.slot.Run, group: st.slot.Group}
			if spreading[group] {
				continue
			}
			spreading[group] = true
		}
		if st.action == collect {
			logs++
		}
		if st.action == create && placing || st.action == collect && logs > maxLogs {
			continue
		}
		if (st.action != noAction || st.withdraws || st.status != st.slot.Status) && len(due) < maxTurn {
			due = append(due, st)
		}
	}
	return due
}

// record commits the outcomes of steps.
func (k *keeper) record(ctx context.Context, key jobs.Key, m memory, steps []*step) (failure error) {
	var updates []jobs.SlotUpdate
	for _, st := range steps {
		u := jobs.SlotUpdate{Slot: st.slot.Ref(), Status: st.status, Vacate: st.action == vacate, Log: st.log}
		switch {
		case st.err == nil:
			delete(m.pauses, st.mark())
			u.Vacate, u.Released = u.Vacate || st.action == release, st.action == release
			u.Withdraw = st.withdraws
		case structs.IsChanged(st.err):
			continue
		default:
			m.pauses[st.mark()], u.Status = m.pauses[st.mark()].longer(st.err, time.Now()), st.refused(st.err)
		}
		k.logStep(st, u.Status)
		if u.Vacate || u.Withdraw || u.Status != st.slot.Status {
			updates = append(updates, u)
		}
	}
	for part := range slices.Chunk(updates, maxSteps) {
		_, err := jobs.SlotsUpdate.Propose(ctx, k.lead,
			&jobs.SlotsUpdateRequest{Key: key, Updates: part, Now: k.Compute.Time()})
		failure = cmp.Or(failure, err)
	}
	return failure
}

// refused returns the status of a slot whose action has failed.
func (st *step) refused(err error) jobs.Status {
	status := st.slot.Status
	if st.aside {
		status = st.status
		status.Task = st.slot.Task
	}
	if !refusal(err) && !structs.IsKind(err, structs.KindInternal) {
		return status
	}
	status.Reason = reasonOf(err)
	if !st.aside {
		status.State, status.Guest = jobs.SlotBlocked, jobs.GuestOff
	}
	return status
}

// refusal reports whether an error is about the request, and not about the cluster or a race.
func refusal(err error) bool {
	return err != nil && !structs.Transient(err)
}
