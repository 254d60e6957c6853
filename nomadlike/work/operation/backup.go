package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// transfer returns a step that moves the chunks of all disks. Its host fails it after minutes without progress,
// so the deadline only ends an attempt whose host does not do that.
func transfer(name instances.StepName, task instances.TaskState) Step {
	return Step{Name: name, On: OnHost, Deadline: 7 * 24 * time.Hour, Retries: 2, Backoff: 5 * time.Second, Task: task,
		Needs: "OpenDisks", Awaits: true}
}

// OpensDisks reports whether a host can make and restore backups.
func OpensDisks(h *instances.Host) bool {
	return h.Format >= fsm.FormatOwners && tables[instances.OpSaveBackup].Lacks(h.Methods) == ""
}

// backupTables has the operations that copy all disks of an instance to a target, and back.
var backupTables = []Table{
	{
		Kind: instances.OpSaveBackup, Action: "saveBackup", Event: "compute_save_backup", Allow: imageStates,
		Steps: []Step{transfer(instances.StepSave, instances.TaskNone)}, Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpRestoreBackup, Action: "restoreBackup", Event: "compute_restore_backup",
		Allow: Allow{VM: []instances.VMState{instances.VMStopped}, Launched: true, Incomplete: true},
		Steps: []Step{
			transfer(instances.StepCheckBackup, instances.TaskRestoring),
			transfer(instances.StepFill, instances.TaskRestoring),
		},
		Done: func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, _ structs.Time) {
			ins.Incomplete = nil
		},
		Then: func(op *instances.Operation) instances.OperationKind {
			if op.Args.StayOff {
				return ""
			}
			return instances.OpStart
		},
		Breaks: never,
	},
}

// restoreIfAsked is Table.Then for an operation whose new guest may be waiting for a backup or an import.
func restoreIfAsked(op *instances.Operation) instances.OperationKind {
	switch {
	case op.Args.Restore == nil:
		return ""
	case op.Args.Restore.Import != "":
		return instances.OpImportDisks
	}
	return instances.OpRestoreBackup
}

// checkComplete refuses an operation that could start or copy a guest whose restore has not completed.
func (t *Table) checkComplete(ins *instances.Instance) error {
	if ins.Incomplete == nil || t.Allow.Incomplete {
		return nil
	}
	if ins.Importing() {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: its import has not finished. Repeat "+
			"`kilonova instance import` without -stage.", t.Action, ins.ID)
	}
	return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: its disks have only a part of backup %s. "+
		"Complete it with `kilonova backup restore -in-place -instance %[2]s %[3]s`.", t.Action, ins.ID,
		ins.Incomplete.BackupID)
}
