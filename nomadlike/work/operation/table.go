// Package operation defines the instance operations. The table of each kind has its steps, the
// states in which it may begin, and its effect on the instance. Begin, Next, Placed and Cancel
// apply the engine in package steps to the record of an operation.
//
// The client of a host executes consecutive steps on that host as one run, without waiting for the
// servers in between. If the client, its driver or the leader crashes, the run starts again at the
// step in the operation's record. Therefore every host step must be idempotent by operation id.
package operation

import (
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// Places of the steps of instance operations; see package steps.
const (
	OnScheduler = steps.OnScheduler
	OnHost      = steps.OnHost
	OnSource    = steps.OnSource
	OnDest      = steps.OnDest
)

// Step is a step of an operation. See steps.Step for the fields up to Awaits.
type Step struct {
	Name     instances.StepName
	On       steps.Place
	Undo     instances.StepName
	Owns     steps.Place
	LostOK   bool
	Spare    bool
	Deadline time.Duration
	// Graceful extends the deadline by StopTimeout, the time for the guest to shut down by itself.
	Graceful bool
	// Copies marks a step that handles a whole image or disk. Its deadline grows with Args.DataGiB.
	Copies    bool
	Retries   int
	Backoff   time.Duration
	Elsewhere bool
	Awaits    bool
	// Removes marks a step after which the guest is gone from the step's host, unless the host is
	// both source and destination.
	Removes bool
	// Task is the task_state that the API shows during the step, and Migration the status of the
	// operation's migration; "" leaves them as they are.
	Task      instances.TaskState
	Migration instances.MigrationStatus
	// Needs is the optional driver method that the step calls; "" if none. The API refuses the
	// operation if the driver of the instance's host does not implement it.
	Needs string
}

// engine returns the fields of the step that the engine uses.
func (s Step) engine() steps.Step {
	return steps.Step{Name: s.Name, On: s.On, Undo: s.Undo, Owns: s.Owns, LostOK: s.LostOK, Spare: s.Spare,
		Deadline: s.Deadline, Graceful: s.Graceful, Retries: s.Retries, Backoff: s.Backoff, Elsewhere: s.Elsewhere,
		Awaits: s.Awaits, Copies: s.Copies}
}

// Table defines a kind of operation. Properties of a kind must be fields of its table, so that
// other packages do not need to compare kinds.
type Table struct {
	Kind instances.OperationKind
	// Action is Nova's name of the operation. It appears in errors and in the list of an instance's
	// actions. Event is the name of the event that Nova's compute service records for the action.
	Action, Event string
	Allow         Allow
	Steps         []Step

	// Creates marks the build, which is created together with its instance.
	Creates bool
	// Deletes marks the deletion. It supersedes any other operation, can begin while the host is
	// down, and deletes the instance's record when it succeeds.
	Deletes bool
	// Prepare, if set, changes a copy of the instance and the operation before the operation
	// begins.
	Prepare func(ins *instances.Instance, op *instances.Operation)
	// Done applies a success to a copy of the instance, whose task and fault are already cleared.
	// If Done clears ShelvedImageID, that image is deleted.
	Done func(ins *instances.Instance, op *instances.Operation, o instances.Outcome, now structs.Time)
	// Then, if set, returns the kind of operation that begins directly after a success; "" for
	// none.
	Then func(op *instances.Operation) instances.OperationKind
	// Breaks reports whether a failure puts the instance into the state error. Otherwise the
	// instance keeps its state.
	Breaks func(op *instances.Operation, o instances.Outcome) bool
	// Advice tells the user what to do after a failure. It may be "" if Breaks is never true.
	Advice string

	// InPlace is the kind that replaces this one if the instance is in a state that InPlace allows
	// and Allow does not, unless the request pins a host or zone.
	InPlace instances.OperationKind
	// Builds marks an operation that loads the host like a build. The client limits how many of
	// them run at once.
	Builds bool
	// FreesClaim removes the instance's claim on its host after success.
	FreesClaim bool
	// TakesQuota marks an operation on an instance that does not count towards its project's quota
	// until the operation succeeds.
	TakesQuota bool
	// DropsImage deletes the operation's new image after a failure, even if the image is active.
	DropsImage bool
	// Rotates deletes the oldest backups after success.
	Rotates bool
	// ConnectsPort marks an operation that begins with a port of its own, which it releases after a
	// failure. ReleasesPort marks one that releases its port after success.
	ConnectsPort, ReleasesPort bool
	// ChangesDisk marks an operation that makes the pending change of an attachment.
	ChangesDisk bool

	// Moves is the type of the migration record that the operation creates; "" for none.
	// MigrationDone is the status of the open migration after success, whichever operation created
	// its record.
	Moves         instances.MigrationType
	MigrationDone instances.MigrationStatus
	// Gives and Takes are the driver methods that the source and the destination must implement, if
	// they are different hosts; "" for none.
	Gives, Takes string
	// Ends marks an operation that confirms or reverts a finished migration. Reverts marks the one
	// that reverts it.
	Ends, Reverts bool
	// ClosesMigration closes a finished migration that was neither confirmed nor reverted, because
	// the instance is being deleted.
	ClosesMigration bool
	// NeedsOne has driver methods of which the instance's host must implement at least one. See
	// also Step.Needs.
	NeedsOne []string
	// FromDown requires the instance's host to be down, where other operations require it to be up.
	FromDown bool

	engine steps.Table
}

// Allow has the states of an instance in which an operation may begin, as in Nova's decorator
// check_instance_state (nova/compute/api.py).
type Allow struct {
	VM       []instances.VMState   // empty means any
	Tasks    []instances.TaskState // allowed tasks; an instance without a task is always allowed
	AnyTask  bool
	Launched bool // the instance must have been launched
	NoLock   bool // the operation may begin on a locked instance
	// Incomplete lets the operation begin on an instance whose restore of a backup has not completed.
	Incomplete bool
}

// Check returns an error with Nova's message if the operation may not begin on the instance.
func (t *Table) Check(ins *instances.Instance) error {
	refuse := func(what string, value any) error {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s while it is in %s %v", t.Action, ins.ID,
			what, value)
	}
	if len(t.Allow.VM) > 0 && !slices.Contains(t.Allow.VM, ins.VM) {
		return refuse("vm_state", ins.VM)
	}
	if ins.Task != instances.TaskNone && !t.Allow.AnyTask && !slices.Contains(t.Allow.Tasks, ins.Task) {
		return refuse("task_state", ins.Task)
	}
	if t.Allow.Launched && ins.LaunchedAt.IsZero() {
		return refuse("launched_at", "None")
	}
	return t.checkComplete(ins)
}

// Lacks returns the name of a driver method that the operation needs and that is not in methods, or
// "". If methods is nil, the driver did not report its methods, and Lacks returns "".
func (t *Table) Lacks(methods []string) string {
	if methods == nil {
		return ""
	}
	for _, s := range t.Steps {
		if s.Needs != "" && s.On != OnDest && !slices.Contains(methods, s.Needs) {
			return s.Needs
		}
	}
	if len(t.NeedsOne) > 0 && !slices.ContainsFunc(t.NeedsOne, func(m string) bool {
		return slices.Contains(methods, m)
	}) {
		return strings.Join(t.NeedsOne, " or ")
	}
	return ""
}

// step returns one of the table's steps, or an undoing step, by its name.
func (t *Table) step(name instances.StepName, undo bool) Step {
	if i := slices.IndexFunc(t.Steps, func(s Step) bool { return s.Name == name }); i >= 0 && !undo {
		return t.Steps[i]
	}
	return undoSteps[name]
}

func never(*instances.Operation, instances.Outcome) bool  { return false }
func always(*instances.Operation, instances.Outcome) bool { return true }

// DefaultStopTimeout is the default time for a guest to shut down by itself before it is powered
// off. It is the default of Nova's shutdown_timeout.
const DefaultStopTimeout = 60 * time.Second

// undoSteps has the undoing steps. They have many retries, because a failed one leaves parts of the
// guest on a host.
var undoSteps = map[instances.StepName]Step{
	instances.StepDestroy: {Name: instances.StepDestroy, On: OnHost, Removes: true, Deadline: 2 * time.Minute,
		Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepReturn: {Name: instances.StepReturn, On: OnSource, Deadline: 2 * time.Minute, Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepDiscard: {Name: instances.StepDiscard, On: OnDest, Removes: true, Deadline: 2 * time.Minute,
		Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepRollback: {Name: instances.StepRollback, On: OnDest, Removes: true, Deadline: 2 * time.Minute,
		Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepUnplug: {Name: instances.StepUnplug, On: OnHost, Deadline: time.Minute, Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepDetach: {Name: instances.StepDetach, On: OnHost, Deadline: 3 * time.Minute, Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepThaw: {Name: instances.StepThaw, On: OnHost, Deadline: 2 * time.Minute, Retries: 5,
		Backoff: time.Second},
	instances.StepStart: {Name: instances.StepStart, On: OnHost, Deadline: 2 * time.Minute, Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepUnswap: {Name: instances.StepUnswap, On: OnHost, Deadline: time.Hour, Retries: 5,
		Backoff: 5 * time.Second},
	instances.StepHalt: {Name: instances.StepHalt, On: OnSource, Deadline: 2 * time.Minute, Retries: 5,
		Backoff: 5 * time.Second},
}

// all has every table, in the order of Kinds.
var all = slices.Concat(buildTables, powerTables, guestTables, imageTables, shelveTables, migrateTables,
	deviceTables, backupTables, sessionTables)

// tables has every table by kind.
var tables = func() map[instances.OperationKind]*Table {
	undo := map[instances.StepName]steps.Step{}
	for name, s := range undoSteps { // order-free: it fills a map
		undo[name] = s.engine()
	}
	m := map[instances.OperationKind]*Table{}
	for i := range all {
		t := &all[i]
		t.engine = steps.Table{Undo: undo, Moves: t.Moves != ""}
		for _, s := range t.Steps {
			t.engine.Steps = append(t.engine.Steps, s.engine())
		}
		m[t.Kind] = t
	}
	return m
}()

// Places reports whether an operation of the kind begins with the scheduler.
func Places(k instances.OperationKind) bool {
	t := tables[k]
	return t != nil && t.engine.Places()
}

// Of returns the table of a kind, or nil for an unknown kind. The caller must not change it.
func Of(k instances.OperationKind) *Table { return tables[k] }

// Steps returns the steps of a kind, or nil for an unknown kind. The caller must not change them.
func Steps(k instances.OperationKind) []Step {
	if t := tables[k]; t != nil {
		return t.Steps
	}
	return nil
}

// Kinds returns all kinds. The first one is the build.
func Kinds() []instances.OperationKind {
	kinds := make([]instances.OperationKind, len(all))
	for i := range all {
		kinds[i] = all[i].Kind
	}
	return kinds
}

// Creates reports whether an operation of the kind is created together with its instance.
func Creates(k instances.OperationKind) bool {
	t := tables[k]
	return t != nil && t.Creates
}

// Moves reports whether operations of the kind move an instance from one host to another.
func Moves(k instances.OperationKind) bool {
	t := tables[k]
	return t != nil && t.Moves != ""
}

// Removes reports whether the present run of the operation removes the guest from the host.
func Removes(op *instances.Operation) bool {
	sameHost := op.SourceID != "" && op.SourceID == op.DestID
	return !sameHost && slices.ContainsFunc(Run(op), func(s Step) bool { return s.Removes })
}

// MigrationFailed returns the status of the migration after its operation has failed.
func MigrationFailed(op *instances.Operation) instances.MigrationStatus {
	t := tables[op.Kind]
	switch {
	case op.Signal == instances.SignalAbort:
		return instances.MigrationCancelled
	case t.Reverts && op.Error == instances.EndedByRestore: // either guest may be gone
		return instances.MigrationError
	case t.Ends && op.OwnerID == "": // the user can confirm or revert again
		return instances.MigrationFinished
	case t.Moves == instances.MigrationLive && slices.ContainsFunc(op.History, func(r instances.StepRecord) bool {
		return r.Step == instances.StepPrepare
	}):
		return instances.MigrationFailed
	}
	return instances.MigrationError
}

// StopTimeout returns the time that this operation gives the guest to shut down by itself.
func StopTimeout(op *instances.Operation) time.Duration {
	if op.Args.StopTimeout > 0 {
		return time.Duration(op.Args.StopTimeout) * time.Second
	}
	return DefaultStopTimeout
}

// ImageOf returns the image that the operation needs on its host, or "".
func ImageOf(op *instances.Operation, ins *instances.Instance) structs.ImageID {
	if op.Args.ImageID != "" {
		return op.Args.ImageID
	}
	if fetchesImage(op.Kind) {
		return ins.ImageID
	}
	return ""
}
