package operation

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
)

// The variants of tables have more or fewer steps. An argument of the operation selects them, so that
// running operations keep their steps when the cluster is upgraded.
var (
	// If the source does not answer, the additional step ends with the source's lease.
	fencedEvacuation = withStep(instances.OpEvacuate, 1, Step{Name: instances.StepFence, On: OnSource, LostOK: true,
		Deadline: 5 * time.Minute, Retries: 2, Backoff: time.Second, Task: instances.TaskRebuilding})
	verifiedConfirm = withStep(instances.OpConfirmResize, 0, Step{Name: instances.StepVerify, On: OnDest,
		Deadline: 2 * time.Minute, Retries: 2, Backoff: time.Second, Migration: instances.MigrationConfirming})
	verifiedRevert = withStep(instances.OpRevertResize, 0, Step{Name: instances.StepVerify, On: OnSource,
		Deadline: 2 * time.Minute, Retries: 2, Backoff: time.Second, Task: instances.TaskResizeReverting,
		Migration: instances.MigrationReverting})
	shelveWithoutImage = firstStep(instances.OpShelve)
)

// withStep returns a copy of a kind's table with a step inserted at the index.
func withStep(k instances.OperationKind, index int, s Step) *Table {
	t := *tables[k]
	t.Steps = slices.Insert(slices.Clone(t.Steps), index, s)
	t.engine.Steps = slices.Insert(slices.Clone(t.engine.Steps), index, s.engine())
	return &t
}

// firstStep returns a copy of a kind's table that has only its first step.
func firstStep(k instances.OperationKind) *Table {
	t := *tables[k]
	t.Steps, t.engine.Steps = t.Steps[:1], t.engine.Steps[:1]
	return &t
}

// tableOf returns the table that has the steps of op, or nil for an unknown kind.
func tableOf(op *instances.Operation) *Table {
	switch {
	case op.Args.FenceSource && op.Kind == fencedEvacuation.Kind:
		return fencedEvacuation
	case op.Args.Verify && op.Kind == verifiedConfirm.Kind:
		return verifiedConfirm
	case op.Args.Verify && op.Kind == verifiedRevert.Kind:
		return verifiedRevert
	case op.Args.RootOnVolume && op.Kind == shelveWithoutImage.Kind:
		return shelveWithoutImage
	}
	return tables[op.Kind]
}
