package operation

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// The variants of tables have more or fewer steps. An argument of the operation selects them, so that
// running operations keep their steps when the cluster is upgraded.
var (
	// If the source does not answer, the additional step ends with the source's lease.
	fencedEvacuation = withStep(instances.OpEvacuate, 1, Step{Name: instances.StepFence, On: OnSource, LostOK: true,
		Deadline: 5 * time.Minute, Retries: 2, Backoff: time.Second, Task: instances.TaskRebuilding})
	// The old guest of these two stays as a kept orphan.
	keepingEvacuation       = withoutLastStep(tables[instances.OpEvacuate])
	keepingFencedEvacuation = withoutLastStep(fencedEvacuation)

	verifiedConfirm = withStep(instances.OpConfirmResize, 0, Step{Name: instances.StepVerify, On: OnDest,
		Deadline: 2 * time.Minute, Retries: 2, Backoff: time.Second, Migration: instances.MigrationConfirming})
	verifiedRevert = withStep(instances.OpRevertResize, 0, Step{Name: instances.StepVerify, On: OnSource,
		Deadline: 2 * time.Minute, Retries: 2, Backoff: time.Second, Task: instances.TaskResizeReverting,
		Migration: instances.MigrationReverting})
	shelveWithoutImage = withOnly(instances.OpShelve, tables[instances.OpShelve].Steps[0])
	frozenSnapshot     = withOnly(instances.OpSnapshot,
		Step{Name: instances.StepFreeze, On: OnHost, Undo: instances.StepThaw, Deadline: 2 * time.Minute,
			Task: instances.TaskImageSnapshotPending},
		Step{Name: instances.StepThaw, On: OnHost, Deadline: 2 * time.Minute, Retries: 5, Backoff: time.Second})

	stopForSnapshot = Step{Name: instances.StepStop, On: OnHost, Undo: instances.StepStart, Deadline: time.Minute,
		Graceful: true, Retries: 1, Backoff: time.Second, Task: instances.TaskImageSnapshotPending}
	startAfterSnapshot = undoSteps[instances.StepStart]
	// The guest runs again during the upload.
	rebootingSnapshot = withOnly(instances.OpSnapshot, stopForSnapshot, tables[instances.OpSnapshot].Steps[0],
		startAfterSnapshot, tables[instances.OpSnapshot].Steps[1])
	rebootingVolumesSnapshot = withOnly(instances.OpSnapshot, stopForSnapshot,
		Step{Name: instances.StepAwaitSnapshots, On: OnHost, Deadline: 20 * time.Minute}, startAfterSnapshot)
)

// withStep returns a copy of a kind's table with a step inserted at the index.
func withStep(k instances.OperationKind, index int, s Step) *Table {
	t := *tables[k]
	t.Steps = slices.Insert(slices.Clone(t.Steps), index, s)
	t.engine.Steps = slices.Insert(slices.Clone(t.engine.Steps), index, s.engine())
	return &t
}

// withoutLastStep returns a copy of a table that ends one step earlier.
func withoutLastStep(t *Table) *Table { return withOnly(t.Kind, t.Steps[:len(t.Steps)-1]...) }

// withOnly returns a copy of a kind's table with other steps.
func withOnly(k instances.OperationKind, only ...Step) *Table {
	t := *tables[k]
	t.Steps, t.engine.Steps = only, nil
	for _, s := range only {
		t.engine.Steps = append(t.engine.Steps, s.engine())
	}
	return &t
}

// tableOf returns the table that has the steps of op, or nil for an unknown kind.
func tableOf(op *instances.Operation) *Table {
	switch {
	case op.Args.KeepDisks && op.Args.FenceSource && op.Kind == keepingFencedEvacuation.Kind:
		return keepingFencedEvacuation
	case op.Args.KeepDisks && op.Kind == keepingEvacuation.Kind:
		return keepingEvacuation
	case op.Args.FenceSource && op.Kind == fencedEvacuation.Kind:
		return fencedEvacuation
	case op.Args.Verify && op.Kind == verifiedConfirm.Kind:
		return verifiedConfirm
	case op.Args.Verify && op.Kind == verifiedRevert.Kind:
		return verifiedRevert
	case op.Args.RootOnVolume && op.Kind == shelveWithoutImage.Kind:
		return shelveWithoutImage
	case op.Args.Reboot && op.Args.Freeze:
		return rebootingVolumesSnapshot
	case op.Args.Reboot && op.Args.PriorVM == instances.VMActive:
		return rebootingSnapshot
	case op.Args.Freeze && op.Kind == frozenSnapshot.Kind:
		return frozenSnapshot
	}
	return tables[op.Kind]
}
