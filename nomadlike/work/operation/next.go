package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// noSteps is the table of an unknown kind.
var noSteps steps.Table

// bareMetalDeadline allows for a machine's self-test, the boot of a medium and the copy of an image.
const bareMetalDeadline = time.Hour

// workOf returns the operation as work for the engine.
func workOf(op *instances.Operation) steps.Work {
	w := steps.Work{Table: &noSteps, Progress: &op.Progress, Grace: StopTimeout(op),
		CopyTime: CopyTime(op.Args.DataGiB)}
	if t := tableOf(op); t != nil {
		w.Table = &t.engine
	}
	if op.Args.BareMetal {
		w.Least = bareMetalDeadline
	}
	return w
}

// Begin returns a new operation at its first step. The caller must have set the ids and, for an
// operation with two hosts, SourceID and DestID. hostID is the host of the instance; "" for a
// build.
func Begin(op instances.Operation, hostID structs.HostID, generation uint64,
	now structs.Time) (instances.Operation, error) {
	if tables[op.Kind] == nil {
		return op, structs.Errorf(structs.KindInvalid, "unknown kind of operation %q", op.Kind)
	}
	op.HostID, op.Generation = hostID, generation
	workOf(&op).Begin(now)
	return op, nil
}

// Next applies an outcome to a copy of the operation. It returns the copy and the engine's
// decision, which the caller applies to the instance. It returns prior itself if the outcome is
// stale.
func Next(prior *instances.Operation, o instances.Outcome, now structs.Time) (*instances.Operation, steps.Decision) {
	op := prior.Copy()
	decision := workOf(op).Next(o.Of(), now)
	if decision == steps.Stale {
		return prior, decision
	}
	op.VIFEvents = append(op.VIFEvents, o.VIFEvents...)
	return clearSecret(op), decision
}

// Placed returns the operation at the step after the placement on host.
func Placed(prior *instances.Operation, host structs.HostID, generation uint64, now structs.Time) *instances.Operation {
	op := prior.Copy()
	workOf(op).Placed(host, generation, now)
	return op
}

// Cancel returns the operation as cancelled, because another one supersedes it.
func Cancel(prior *instances.Operation, why string, now structs.Time) *instances.Operation {
	op := prior.Copy()
	workOf(op).Cancel(why, now)
	return clearSecret(op)
}

// clearSecret removes the secret from an operation that has ended, so that the state keeps
// passwords only as long as they are needed.
func clearSecret(op *instances.Operation) *instances.Operation {
	if op.Status.Final() {
		op.Args.Secret, op.Args.SealedSecret = "", nil
	}
	return op
}

// Lookup returns the operation's present step, which is an undoing step while the operation undoes.
func Lookup(op *instances.Operation) (Step, bool) {
	s, ok := workOf(op).Current()
	if !ok {
		return Step{}, false
	}
	return tableOf(op).step(s.Name, op.Status == instances.OpUndoing), true
}

// Run returns the operation's present step and the following ones that the same host executes
// without waiting for the servers.
func Run(op *instances.Operation) []Step {
	var run []Step
	for _, s := range workOf(op).Run() {
		run = append(run, tableOf(op).step(s.Name, op.Status == instances.OpUndoing))
	}
	return run
}

// Limit returns the time limit for one attempt at the step.
func Limit(op *instances.Operation, s Step) time.Duration { return workOf(op).Limit(s.engine()) }

// Pause returns the time to wait before the present attempt. The step's backoff limits it, because a
// signal updates the operation with the clock of another server.
func Pause(op *instances.Operation) time.Duration {
	s, _ := Lookup(op)
	return min(op.Pause(), s.Backoff*time.Duration(op.Attempt-1))
}
