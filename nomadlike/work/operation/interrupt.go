package operation

import (
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// interruptible has the steps at which an administrator may cancel an operation. A step is listed
// only if its failure is undone, puts the instance into the state error, or changes nothing but the
// power state, which the host reports. This table is a rule of the log: a change needs a new format.
var interruptible = map[instances.OperationKind][]instances.StepName{
	instances.OpBuild:    {instances.StepPlace, instances.StepImage, instances.StepSpawn},
	instances.OpUnshelve: {instances.StepPlace, instances.StepImage, instances.StepSpawn},
	instances.OpEvacuate: {instances.StepPlace, instances.StepImage, instances.StepSpawn},
	instances.OpRebuild:  {instances.StepImage},
	instances.OpDelete:   {instances.StepDestroy, instances.StepForget},

	instances.OpStart:      {instances.StepStart},
	instances.OpStop:       {instances.StepStop},
	instances.OpSoftReboot: {instances.StepReboot},
	instances.OpHardReboot: {instances.StepReboot},

	instances.OpSnapshot:        {instances.StepSnapshot, instances.StepUpload},
	instances.OpBackup:          {instances.StepSnapshot, instances.StepUpload},
	instances.OpShelve:          {instances.StepSnapshot, instances.StepUpload},
	instances.OpAttachInterface: {instances.StepPlug},
	instances.OpAttachVolume:    {instances.StepAttach},

	instances.OpSaveBackup:    {instances.StepSave},
	instances.OpRestoreBackup: {instances.StepCheckBackup, instances.StepFill},
	instances.OpExportDisks:   {instances.StepOffer},
	instances.OpImportDisks:   {instances.StepReceive},

	// Not poweroff: the guest would finish its shutdown after the undo. Not boot: the guest may have
	// written to the disk that the undo removes.
	instances.OpResize:  {instances.StepPlace, instances.StepExport, instances.StepImport},
	instances.OpMigrate: {instances.StepPlace, instances.StepExport, instances.StepImport},
	instances.OpLiveMigrate: {instances.StepPlace, instances.StepCheckDestination, instances.StepCheckSource,
		instances.StepPrepare},
}

// CheckInterrupt returns KindConflict with the reason if the operation cannot be cancelled now.
func CheckInterrupt(op *instances.Operation) error {
	var why string
	switch {
	case op.Status.Final():
		why = "it has ended as " + string(op.Status)
	case op.Status == instances.OpUndoing:
		why = "it has failed and is being undone"
	case op.OwnerID != "":
		why = "the instance has already moved to its other host"
	case op.Step == instances.StepMigrate:
		why = "only the source host can stop the transfer safely; use `kilonova migration abort`"
	case !slices.Contains(interruptible[op.Kind], op.Step):
		why = fmt.Sprintf("step %s of %s cannot be undone; it fails by itself at its deadline", op.Step, op.Kind)
	default:
		return nil
	}
	return structs.Errorf(structs.KindConflict, "Cannot cancel operation %s: %s.", op.ID, why)
}

// Interrupt is Next for the failure o that an administrator has requested. CheckInterrupt must have
// accepted the operation.
func Interrupt(prior *instances.Operation, o instances.Outcome,
	now structs.Time) (*instances.Operation, steps.Decision) {
	op := prior.Copy()
	decision := workOf(op).Interrupt(o.Of(), now)
	return clearSecret(op), decision
}
