package operation

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// fencedEvacuation is the table of an evacuation with Args.FenceSource. If the source does not
// answer, the additional step ends with the source's lease.
var fencedEvacuation = func() *Table {
	step := Step{Name: instances.StepFence, On: OnSource, LostOK: true, Deadline: 5 * time.Minute, Retries: 2,
		Backoff: time.Second, Task: instances.TaskRebuilding}
	t := *tables[instances.OpEvacuate]
	t.Steps = slices.Insert(slices.Clone(t.Steps), 1, step)
	t.engine.Steps = slices.Insert(slices.Clone(t.engine.Steps), 1, step.engine())
	return &t
}()

// tableOf returns the table that has the steps of op, or nil for an unknown kind.
func tableOf(op *instances.Operation) *Table {
	if op.Args.FenceSource && op.Kind == fencedEvacuation.Kind {
		return fencedEvacuation
	}
	return tables[op.Kind]
}

// Tentative reports whether op.HostID may have a new guest that the operation replaces with one on
// another host if op.HostID is lost. Such a guest must not outlive its host's lease. A live
// migration has none: it never leaves two guests that can run.
func Tentative(op *instances.Operation) bool {
	if op.Status.Final() || op.OwnerID != "" || op.HostID == "" || !Places(op.Kind) {
		return false
	}
	return op.HostID != op.SourceID && tables[op.Kind].Moves != instances.MigrationLive
}

// Abandon returns the operation as failed after the loss of its host, without undoing anything and
// without another placement.
func Abandon(prior *instances.Operation, why string, now structs.Time) *instances.Operation {
	op := Cancel(prior, why, now)
	op.Status, op.ErrorKind, op.Lost = instances.OpFailed, structs.KindUnavailable, append(op.Lost, op.HostID)
	return op
}
