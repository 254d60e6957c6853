package steps

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Decision is the result of Next. The state machine applies it to the subject's records.
type Decision uint8

// Decisions.
const (
	Stale     Decision = iota // the outcome belongs to an earlier attempt; nothing has changed
	Proceeds                  // the next step begins
	Retries                   // the same step begins again, not before NotBefore
	Undoes                    // an undoing step begins
	Replaces                  // all steps are undone, and the scheduler looks for another host
	Completes                 // all steps have succeeded
	GivesUp                   // the work has failed, and its steps are undone
	Abandons                  // the work has failed, and parts of the subject may remain on the host
)

// defaultPlacements is the default of Progress.MaxPlacements, as Nova's [scheduler]max_attempts.
const defaultPlacements = 3

// Begin starts the first step. The caller must have set the hosts and the generation.
func (w Work) Begin(now structs.Time) {
	w.Status, w.CreatedAt, w.UpdatedAt = Running, now, now
	w.enter(w.Steps[0], 1, now, 0)
}

// enter begins an attempt at a step, on the host of the step.
func (w Work) enter(s Step, attempt int, now structs.Time, backoff time.Duration) {
	w.Step, w.Attempt = s.Name, attempt
	if s.On == OnSource || s.On == OnDest {
		w.HostID = w.HostOf(s.On)
	}
	w.ServerID, w.Beat = "", 0
	w.NotBefore = 0
	if backoff > 0 {
		w.NotBefore = now.Add(backoff)
	}
	w.StartedAt = now.Add(backoff)
	w.Deadline = w.StartedAt.Add(w.Limit(s))
}

// Next applies the outcome of an attempt and returns what follows.
func (w Work) Next(o Outcome, now structs.Time) Decision {
	s, ok := w.Current()
	if w.Status.Final() || !ok || o.Generation != w.Generation {
		return Stale
	}
	undo := w.Status == Undoing
	if o.HostLost {
		if !onHost(s.On) {
			return Stale
		}
		w.record(o, now)
		return w.hostLost(s, o, now)
	}
	if o.Step != w.Step || o.Attempt != w.Attempt || o.Undo != undo {
		return Stale
	}
	w.record(o, now)
	if o.Error == "" {
		return w.succeed(s, o, now)
	}
	return w.fail(s, o, now)
}

// Placed ends the scheduler's step with the selected host.
func (w Work) Placed(host structs.HostID, generation uint64, now structs.Time) {
	w.record(Outcome{}, now)
	w.History[len(w.History)-1].HostID = host
	w.Generation = generation
	if w.Moves {
		w.DestID = host
	} else {
		w.HostID = host
	}
	w.enter(w.Steps[w.position()+1], 1, now, 0)
}

// record adds the present attempt to the history.
func (w Work) record(o Outcome, now structs.Time) {
	begun, ended := o.StartedAt, o.FinishedAt
	if begun.IsZero() {
		begun = w.StartedAt
	}
	if ended.IsZero() {
		ended = now
	}
	w.UpdatedAt = now
	w.History = append(w.History, Record{Step: w.Step, Attempt: w.Attempt, Undo: w.Status == Undoing,
		HostID: w.HostID, StartedAt: begun, FinishedAt: ended, Error: o.Error, ServerID: w.ServerID})
}

func (w Work) succeed(s Step, o Outcome, now structs.Time) Decision {
	if w.Status == Undoing {
		if o.Done {
			return w.foundDone(now)
		}
		return w.undoFrom(w.undone()-1, now)
	}
	if o.Data != nil {
		w.Data = o.Data
	}
	return w.proceed(w.position(), s, now)
}

// proceed continues after step i has succeeded. It skips steps on the source if there is none.
func (w Work) proceed(i int, s Step, now structs.Time) Decision {
	if s.Owns != OnScheduler {
		w.OwnerID = w.HostOf(s.Owns)
	}
	for _, next := range w.Steps[i+1:] {
		if next.On == OnSource && w.SourceID == "" {
			continue
		}
		if w.Signal == Abort && w.OwnerID == "" {
			w.Error, w.ErrorKind = "it was aborted", structs.KindConflict
			return w.undoFrom(i, now)
		}
		w.enter(next, 1, now, 0)
		return Proceeds
	}
	w.Error, w.ErrorKind = "", 0
	w.finish(Succeeded, now)
	return Completes
}

// foundDone continues forward, because an undoing step found that the subject had already moved to
// another host.
func (w Work) foundDone(now structs.Time) Decision {
	i := slices.IndexFunc(w.Steps, func(s Step) bool { return s.Owns != OnScheduler })
	if i < 0 {
		return w.undoFrom(w.undone()-1, now)
	}
	w.Status, w.Error, w.ErrorKind = Running, "", 0
	return w.proceed(i, w.Steps[i], now)
}

func (w Work) fail(s Step, o Outcome, now structs.Time) Decision {
	undo := w.Status == Undoing
	if w.Attempt <= s.Retries && (undo || o.Retryable && w.Signal != Abort) {
		w.enter(s, w.Attempt+1, now, s.Backoff*time.Duration(w.Attempt))
		return Retries
	}
	if undo {
		w.Error = fmt.Sprintf("%s; and undoing it failed: %s", w.Error, o.Error)
		if w.Moves { // continue with the other host; reconciliation cleans up this one
			return w.undoFrom(w.undone()-1, now)
		}
		w.finish(Failed, now)
		return Abandons
	}
	if s.Spare {
		return w.proceed(w.position(), s, now)
	}
	w.Error, w.ErrorKind = o.Error, o.ErrorKind
	return w.undoFrom(w.position(), now)
}

// undone returns the position of the step that the present undoing step reverses.
func (w Work) undone() int {
	return slices.IndexFunc(w.Steps, func(s Step) bool { return s.Undo == w.Step })
}

// undoFrom undoes step i and the steps before it, in reverse order. It skips steps on lost hosts.
// If the subject has moved to another host, nothing is undone.
func (w Work) undoFrom(i int, now structs.Time) Decision {
	for ; i >= 0 && w.OwnerID == ""; i-- {
		s, ok := w.Undo[w.Steps[i].Undo]
		if !ok {
			continue
		}
		if host := w.HostOf(s.On); onHost(s.On) && (host == "" || slices.Contains(w.Lost, host)) {
			continue
		}
		w.Status = Undoing
		w.enter(s, 1, now, 0)
		return Undoes
	}
	return w.afterUndo(now)
}

// afterUndo decides what follows after the steps were undone: another placement, or the end.
func (w Work) afterUndo(now structs.Time) Decision {
	if w.Places() && w.OwnerID == "" && w.Step != w.Steps[0].Name && w.elsewhere() {
		w.replace(now)
		return Replaces
	}
	w.finish(Failed, now)
	if len(w.Lost) > 0 && !w.Moves {
		return Abandons
	}
	return GivesUp
}

// elsewhere reports whether the work can be tried on another host. That depends on the step that
// failed last and on the number of previous placements. An invalid request would fail on every
// host.
func (w Work) elsewhere() bool {
	spent := len(w.AvoidHosts)+1 >= cmp.Or(w.MaxPlacements, defaultPlacements)
	if w.ErrorKind == structs.KindInvalid || spent || w.Signal == Abort {
		return false
	}
	if w.AtMostOnce && (len(w.Lost) > 0 || w.ErrorKind == structs.KindTimeout) {
		return false
	}
	for _, r := range slices.Backward(w.History) {
		if r.Undo || r.Error == "" {
			continue
		}
		for _, s := range w.Steps {
			if s.Name == r.Step {
				return s.Elsewhere
			}
		}
	}
	return false
}

// replace returns to the scheduler's step, which must avoid the host that has failed.
func (w Work) replace(now structs.Time) {
	if w.Moves {
		w.AvoidHosts, w.DestID, w.HostID = append(w.AvoidHosts, w.DestID), "", w.SourceID
	} else {
		w.AvoidHosts, w.HostID = append(w.AvoidHosts, w.HostID), ""
	}
	w.Status, w.Lost, w.Data = Running, nil, nil
	w.enter(w.Steps[0], 1, now, 0)
}

func (w Work) finish(st Status, now structs.Time) {
	w.Status, w.FinishedAt, w.UpdatedAt = st, now, now
	w.Data = nil
}

// Cancel ends the work because other work on the same subject supersedes it.
func (w Work) Cancel(why string, now structs.Time) {
	w.Error = why
	w.finish(Cancelled, now)
}

// hostLost handles the end of the lease of the host that executes the present step. The host may
// still be working. The next generation makes its outcomes stale, and its client cleans up when it
// registers again.
func (w Work) hostLost(s Step, o Outcome, now structs.Time) Decision {
	w.Lost = append(w.Lost, w.HostID)
	switch {
	case w.Status == Undoing:
		return w.undoFrom(w.undone()-1, now)
	case s.LostOK:
		return w.proceed(w.position(), s, now)
	}
	w.Error, w.ErrorKind = o.Error, structs.KindUnavailable
	return w.undoFrom(w.position(), now)
}
