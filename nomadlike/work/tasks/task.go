// Package tasks stores the progress of durable work that servers execute, such as the import of an
// image. Package steps is the engine, and package worker calls the step functions.
//
// A domain registers a Kind with the table of steps, a function that finds the records that need
// the work, and one that applies its result to them. Such a record is the request for the work. The
// task is created when a server first claims the work, and deleted at its end.
package tasks

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// Kind defines a kind of work. The state machine calls its functions, so their effect must depend
// only on the state and the arguments.
type Kind struct {
	// Name is part of the log and snapshot formats.
	Name string
	// Table has the steps. Each must be OnServer and have a deadline.
	steps.Table
	// Open iterates over the subjects that need the work, each with the server that should begin
	// it; "" is any server. If that server does not begin within a lease, another one does.
	Open func(state.Reader) iter.Seq2[string, structs.ServerID]
	// Wants reports whether the subject needs the work.
	Wants func(r state.Reader, subject string) bool
	// Owner returns the project that asked for the work, so that no project takes all slots of a
	// server; "" has no limit. It may be nil.
	Owner func(r state.Reader, subject string) structs.ProjectID
	// Ended applies the result to the subject. Afterwards Wants must return false for it. The
	// task's status is Succeeded or Failed; after a failure its Error has the cause.
	Ended func(tx *state.Txn, t *Task, now structs.Time)
}

var kinds = map[string]*Kind{}

// Register adds a kind. It must be called during the initialization of the program, and panics if
// the kind is invalid.
func Register(k Kind) *Kind {
	if kinds[k.Name] != nil {
		panic("tasks: kind registered twice: " + k.Name)
	}
	if len(k.Steps) == 0 || k.Open == nil || k.Wants == nil || k.Ended == nil {
		panic("tasks: incomplete kind: " + k.Name)
	}
	for _, s := range k.Steps {
		if s.On != steps.OnServer || s.Deadline <= 0 {
			panic(fmt.Sprintf("tasks: step %s of %s must be done on a server and have a deadline", s.Name, k.Name))
		}
	}
	kinds[k.Name] = &k
	return &k
}

// Kinds returns all registered kinds, sorted by name.
func Kinds() []*Kind {
	var all []*Kind
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		all = append(all, kinds[name])
	}
	return all
}

// Task is the progress of work on one subject. A subject has at most one task of a kind.
type Task struct {
	structs.Meta
	Kind    string `codec:"kind"`
	Subject string `codec:"sub"` // the id of the domain's record
	steps.Progress
}

// work returns the task as work for the engine, which changes the task. The caller must have copied
// it from the state.
func (t *Task) work() steps.Work {
	return steps.Work{Table: &kinds[t.Kind].Table, Progress: &t.Progress}
}

// Current returns the present step.
func (t *Task) Current() steps.Step {
	s, _ := t.work().Current()
	return s
}

var taskTable = state.NewTable("tasks", func(t *Task) []string { return []string{t.Kind, t.Subject} })

// Get returns the task of a kind for a subject, or nil.
func Get(r state.Reader, kind, subject string) *Task { return taskTable.Get(r, kind, subject) }

// OfKind iterates over the tasks of a kind, sorted by subject.
func OfKind(r state.Reader, kind string) iter.Seq[*Task] { return taskTable.Scan(r, "id", kind) }

// ClaimRequest is a server's request for the present attempt at a task's step, or for the renewal
// of its claim. A claim with Attempt 0 begins the work. The result is KindConflict if another
// server was faster or the work has ended.
type ClaimRequest struct {
	Kind    string       `codec:"k"`
	Subject string       `codec:"sub"`
	Claim   steps.Claim  `codec:"c"`
	Now     structs.Time `codec:"now"`
}

// ReportRequest reports the outcome of an attempt. The result of a stale report is KindConflict.
type ReportRequest struct {
	Kind    string        `codec:"k"`
	Subject string        `codec:"sub"`
	Outcome steps.Outcome `codec:"o"`
	Now     structs.Time  `codec:"now"`
}

func stale(kind, subject string) error {
	return structs.Errorf(structs.KindConflict, "the task %s for %s has ended or was claimed by another server", kind,
		subject)
}

// Claim assigns an attempt to a server and returns the task. The returned task has ended if the
// lost attempt of the previous server was the last one.
var Claim = fsm.RegisterOnce(111, "task-claim", func(tx *state.Txn, r *ClaimRequest) (*Task, error) {
	k := kinds[r.Kind]
	if k == nil {
		return nil, structs.Errorf(structs.KindInvalid, "unknown kind of task %q", r.Kind)
	}
	old := Get(tx, r.Kind, r.Subject)
	if old == nil {
		if r.Claim.Attempt != 0 || r.Claim.Renew || !k.Wants(tx, r.Subject) {
			return nil, stale(r.Kind, r.Subject)
		}
		old = &Task{Kind: r.Kind, Subject: r.Subject}
		old.Generation = uint64(tx.NextNum("tasks")) // makes reports of earlier work on the subject stale
		old.work().Begin(r.Now)
		r.Claim.Step, r.Claim.Attempt, r.Claim.Generation = old.Step, old.Attempt, old.Generation
	}
	t := *old
	t.Progress = old.Progress.Copy()
	if !t.work().Claim(r.Claim, r.Now) {
		return nil, stale(r.Kind, r.Subject)
	}
	write(tx, k, &t, r.Now)
	return &t, nil
})

// Report applies the outcome of an attempt.
var Report = fsm.RegisterOnce(112, "task-report", func(tx *state.Txn, r *ReportRequest) (fsm.None, error) {
	k, old := kinds[r.Kind], Get(tx, r.Kind, r.Subject)
	if k == nil || old == nil {
		return fsm.None{}, stale(r.Kind, r.Subject)
	}
	t := *old
	t.Progress = old.Progress.Copy()
	if t.work().Next(r.Outcome, r.Now) == steps.Stale {
		return fsm.None{}, stale(r.Kind, r.Subject)
	}
	write(tx, k, &t, r.Now)
	return fsm.None{}, nil
})

// write stores the task, or deletes it and calls Kind.Ended if the work has ended.
func write(tx *state.Txn, k *Kind, t *Task, now structs.Time) {
	if !t.Status.Final() {
		taskTable.Put(tx, t)
		return
	}
	taskTable.Delete(tx, t.Kind, t.Subject)
	k.Ended(tx, t, now)
}
