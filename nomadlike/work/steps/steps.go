// Package steps is the engine of durable work, such as building an instance or importing an image.
// Work is a list of steps that must come to an end even if processes crash in between. The engine
// does not know the subject of the work. From a table of steps and a record of the progress, it
// decides what follows an attempt at a step: the next step, a retry, undoing, another host, or the
// end.
//
// All functions are pure. The state machine calls them for committed entries, so that every server
// reaches the same decision. A step is committed before a worker begins it. If the worker is lost,
// the step begins again, so every step must be idempotent.
package steps

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Place determines which process executes a step.
type Place uint8

// Places.
const (
	OnScheduler Place = iota // a scheduler, which selects a host for the work
	OnHost                   // the client of the subject's host
	OnSource                 // the client of the source host; skipped if there is none
	OnDest                   // the client of the destination host
	OnServer                 // any server that claims the step; see Work.Claim
)

// Name is the name of a step.
type Name string

// Step defines a step of durable work.
type Step struct {
	Name Name
	On   Place
	// Undo is the name of the step in Table.Undo that reverses this one, or "". It also runs if
	// this step has failed halfway.
	Undo Name
	// Owns is the host to which the subject belongs after the step. From then on, a failure does
	// not undo the work. OnScheduler, the zero value, means that the owner does not change.
	Owns Place
	// LostOK treats the loss of the host as a success of the step. The host cleans up when it
	// registers again.
	LostOK bool
	// Spare lets the work continue after a failure of the step. The host's next reconciliation
	// cleans up.
	Spare bool
	// Deadline limits one attempt. Graceful adds Work.Grace to it, and Copies adds Work.CopyTime.
	Deadline time.Duration
	Graceful bool
	Copies   bool
	// Retries is the number of further attempts after a retryable failure. The delay before retry n
	// is n times Backoff.
	Retries int
	Backoff time.Duration
	// Elsewhere allows the work to continue on another host after the step has failed on this one.
	Elsewhere bool
	// Awaits makes the step begin only after the success of the previous one is committed, even on
	// the same host. A failure of that step then proves that this one has not run.
	Awaits bool
}

// Table has the steps of one kind of work, in order. Their names must be unique, because an outcome
// identifies its step by name.
type Table struct {
	Steps []Step
	// Undo has the undoing steps by name.
	Undo map[Name]Step
	// Moves marks work that moves its subject from a source host to a destination.
	Moves bool
}

// Places reports whether the work begins with the scheduler.
func (t *Table) Places() bool { return len(t.Steps) > 0 && t.Steps[0].On == OnScheduler }

// Status is the status of work.
type Status string

// Statuses. All except Running and Undoing are final.
const (
	Running   Status = "running"
	Undoing   Status = "undoing" // a step has failed, and the completed steps are being undone
	Succeeded Status = "succeeded"
	Failed    Status = "failed"
	Cancelled Status = "cancelled" // superseded by other work on the same subject
)

// Final reports whether the work has ended.
func (s Status) Final() bool { return s == Succeeded || s == Failed || s == Cancelled }

// Signal is a request to running work.
type Signal string

// Abort requests that the work stops and undoes its steps. The domains define the other signals.
const Abort Signal = "abort"

// Progress is the progress of work. Replicated records embed it, so its codec tags are part of the
// log and snapshot formats.
type Progress struct {
	Status Status `codec:"st"`

	Step      Name         `codec:"step"` // present step; an undoing step if Status is Undoing
	Attempt   int          `codec:"att"`  // number of the attempt at the step, from 1
	StartedAt structs.Time `codec:"sat"`  // start of the attempt
	Deadline  structs.Time `codec:"dl"`   // time at which the attempt counts as failed
	NotBefore structs.Time `codec:"nb"`   // earliest start of a retry; 0 for the first attempt

	HostID structs.HostID `codec:"h"` // host that executes the present step
	// Generation makes outcomes of earlier placements, and of earlier work on the same subject,
	// stale.
	Generation uint64           `codec:"gen"`
	AvoidHosts []structs.HostID `codec:"avoid"` // hosts on which the work has failed
	// MaxPlacements is the number of hosts on which the work is tried; 0 is three.
	MaxPlacements int `codec:"maxp,omitempty"`
	// AtMostOnce tries no other host after one that may have done the work: it was lost, or did not answer.
	AtMostOnce bool `codec:"once,omitempty"`

	// SourceID and DestID are set for work with two hosts.
	SourceID structs.HostID `codec:"src,omitempty"`
	DestID   structs.HostID `codec:"dst,omitempty"`
	// OwnerID is the host to which a step has moved the subject; "" before that. See Step.Owns.
	OwnerID structs.HostID `codec:"own,omitempty"`
	// Lost has the hosts that were lost during one of their steps. Parts of the subject may remain
	// on them.
	Lost   []structs.HostID `codec:"lost,omitempty"`
	Data   []byte           `codec:"data,omitempty"` // result of a step for the following ones
	Signal Signal           `codec:"sig,omitempty"`

	// ServerID is the server that has claimed the present attempt. Beat increases with each renewal
	// of the claim.
	ServerID structs.ServerID `codec:"srv,omitempty"`
	Beat     uint64           `codec:"beat,omitempty"`

	History    []Record     `codec:"hist"`
	Error      string       `codec:"err"`
	ErrorKind  structs.Kind `codec:"ek"`
	CreatedAt  structs.Time `codec:"created"`
	UpdatedAt  structs.Time `codec:"updated"`
	FinishedAt structs.Time `codec:"fin"`
}

// Record is one finished attempt at a step.
type Record struct {
	Step       Name           `codec:"s"`
	Attempt    int            `codec:"a"`
	Undo       bool           `codec:"u"`
	HostID     structs.HostID `codec:"h"`
	StartedAt  structs.Time   `codec:"b"`
	FinishedAt structs.Time   `codec:"f"`
	Error      string         `codec:"e"` // "" after a success
	// ServerID is the server that made the attempt; "" for steps on hosts.
	ServerID structs.ServerID `codec:"srv,omitempty"`
}

// Copy returns a copy that shares no slice to which the engine appends.
func (p *Progress) Copy() Progress {
	c := *p
	c.AvoidHosts = append([]structs.HostID(nil), p.AvoidHosts...)
	c.History = append([]Record(nil), p.History...)
	c.Lost = append([]structs.HostID(nil), p.Lost...)
	return c
}

// Outcome is the result of an attempt. Step, Attempt, Undo and Generation must match the present
// attempt; otherwise the outcome is stale and has no effect.
type Outcome struct {
	Step       Name         `codec:"s"`
	Attempt    int          `codec:"a"`
	Undo       bool         `codec:"u"`
	Generation uint64       `codec:"g"`
	StartedAt  structs.Time `codec:"b"`
	FinishedAt structs.Time `codec:"f"`
	Error      string       `codec:"e"` // "" after a success
	ErrorKind  structs.Kind `codec:"k"`
	Retryable  bool         `codec:"r"`           // another attempt may succeed
	HostLost   bool         `codec:"hl"`          // the host's lease ended, so the result is unknown
	Data       []byte       `codec:"d,omitempty"` // for the following steps
	// Done is set by an undoing step which found that the step to be undone had succeeded, and left
	// its result in place. The work then continues forward.
	Done bool `codec:"dn,omitempty"`
}

// Work combines a table with the progress of one piece of work. Its methods change the progress, so
// the caller must pass a copy of a stored record; see Progress.Copy.
type Work struct {
	*Table
	*Progress
	// Grace is added to the deadline of graceful steps. It is the time for a guest to shut down.
	Grace time.Duration
	// Least replaces the deadlines of steps that are shorter.
	Least time.Duration
	// CopyTime is added to the deadline of steps that handle a whole image or disk.
	CopyTime time.Duration
}

// Current returns the present step, which is an undoing step if the status is Undoing. It returns
// false if the table does not have the step.
func (w Work) Current() (Step, bool) {
	if w.Status == Undoing {
		s, ok := w.Undo[w.Step]
		return s, ok
	}
	i := w.position()
	if i < 0 {
		return Step{}, false
	}
	return w.Steps[i], true
}

// position returns the index of the present step in the table, or -1.
func (w Work) position() int {
	return slices.IndexFunc(w.Steps, func(s Step) bool { return s.Name == w.Step })
}

// Run returns the present step and the following ones that the same host executes without waiting
// for a decision in between.
func (w Work) Run() []Step {
	if w.Status == Undoing {
		if s, ok := w.Undo[w.Step]; ok {
			return []Step{s}
		}
		return nil
	}
	i := w.position()
	if i < 0 || w.Status != Running {
		return nil
	}
	rest := w.Steps[i:]
	n := 0
	for n < len(rest) && onHost(rest[n].On) && rest[n].On == rest[0].On && (n == 0 || !rest[n].Awaits) {
		n++
	}
	return rest[:n]
}

func onHost(p Place) bool { return p == OnHost || p == OnSource || p == OnDest }

// Pause returns the delay before the present attempt. The worker measures it from the time at which
// it received the attempt, because its clock may differ from the clock that set NotBefore.
func (p *Progress) Pause() time.Duration {
	if p.NotBefore == 0 {
		return 0
	}
	return max(0, p.NotBefore.Sub(p.UpdatedAt))
}

// HostOf returns the host that executes steps with the given place; "" if it is not a host.
func (p *Progress) HostOf(on Place) structs.HostID {
	switch on {
	case OnSource:
		return p.SourceID
	case OnDest:
		return p.DestID
	case OnHost:
		return p.HostID
	}
	return ""
}

// Limit returns the time limit for one attempt at the step.
func (w Work) Limit(s Step) time.Duration {
	limit := s.Deadline
	if s.Graceful {
		limit += w.Grace
	}
	limit = max(limit, w.Least)
	if s.Copies {
		limit += w.CopyTime
	}
	return limit
}
