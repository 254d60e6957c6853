package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// cold returns the table of a resize or cold migration, which moves the instance while its guest is
// off. The source keeps the guest, powered off, until the migration is confirmed. If source and
// destination are the same host, only the flavor is changed.
func cold(k instances.OperationKind, action, event string, as instances.MigrationType, needsOne ...string) Table {
	return Table{
		NeedsOne: needsOne, Gives: "ExportDisks", Takes: "ImportDisks",
		Kind: k, Action: action, Event: event, Builds: true, Moves: as, MigrationDone: instances.MigrationFinished,
		Allow: from(instances.VMActive, instances.VMStopped),
		Steps: []Step{
			{Name: instances.StepPlace, On: OnScheduler, Deadline: time.Minute, Retries: 1,
				Task:      instances.TaskResizePrep,
				Migration: instances.MigrationPreMigrating},
			{Name: instances.StepPowerOff, On: OnSource, Undo: instances.StepReturn, Deadline: time.Minute,
				Graceful: true, Retries: 1, Backoff: time.Second,
				Task: instances.TaskResizeMigrating, Migration: instances.MigrationMigrating},
			{Name: instances.StepExport, On: OnSource, Deadline: time.Hour, Retries: 1, Backoff: 5 * time.Second,
				Task: instances.TaskResizeMigrating, Copies: true},
			{Name: instances.StepImport, On: OnDest, Undo: instances.StepDiscard, Deadline: time.Hour, Retries: 2,
				Backoff: 5 * time.Second,
				Task:    instances.TaskResizeMigrated, Migration: instances.MigrationPostMigrating, Copies: true},
			{Name: instances.StepBoot, On: OnDest, Owns: OnDest, Deadline: 5 * time.Minute, Retries: 1,
				Backoff: time.Second, Awaits: true, Task: instances.TaskResizeFinish},
		},
		Done: func(ins *instances.Instance, op *instances.Operation, _ instances.Outcome, now structs.Time) {
			ins.VM, ins.Power, ins.LaunchedAt = instances.VMResized, ranBefore(op.Args.PriorVM), now
		},
		Breaks: returnFailed,
		Advice: "Try a hard reboot; if that fails too, an administrator sees the cause.",
	}
}

// ranBefore returns the power state of a guest whose instance was in the state prior.
func ranBefore(prior instances.VMState) instances.PowerState {
	if prior == instances.VMStopped {
		return instances.PowerShutdown
	}
	return instances.PowerRunning
}

// returnFailed reports whether an abandoned migration could not start the guest on the source
// again.
func returnFailed(op *instances.Operation, o instances.Outcome) bool {
	return op.Status == instances.OpUndoing && op.Step == instances.StepReturn && o.Error != "" && !o.HostLost
}

// migrateTables has the operations that move instances between hosts.
var migrateTables = []Table{
	cold(instances.OpResize, "resize", "compute_resize_instance", instances.MigrationResize, "ExportDisks", "Resize"),
	cold(instances.OpMigrate, "migrate", "compute_resize_instance", instances.MigrationCold, "ExportDisks"),
	{
		Kind: instances.OpConfirmResize, Action: "confirmResize", Event: "compute_confirm_resize", Ends: true,
		MigrationDone: instances.MigrationConfirmed,
		Allow:         from(instances.VMResized),
		Steps: []Step{{Name: instances.StepForget, On: OnSource, Removes: true, LostOK: true, Deadline: 2 * time.Minute,
			Retries: 5,
			Backoff: 5 * time.Second, Migration: instances.MigrationConfirming}},
		Done: func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, _ structs.Time) {
			ins.VM = instances.VMActive
			if ins.Power == instances.PowerShutdown {
				ins.VM = instances.VMStopped
			}
		},
		Breaks: never,
	},
	{
		Kind: instances.OpRevertResize, Action: "revertResize", Event: "compute_revert_resize", Ends: true,
		Reverts:       true,
		MigrationDone: instances.MigrationReverted,
		Allow:         from(instances.VMResized),
		Steps: []Step{
			{Name: instances.StepDiscard, On: OnDest, Removes: true, Owns: OnSource, Deadline: 2 * time.Minute,
				Retries: 5,
				Backoff: 5 * time.Second,
				Task:    instances.TaskResizeReverting, Migration: instances.MigrationReverting},
			{Name: instances.StepReturn, On: OnSource, Deadline: 5 * time.Minute, Retries: 2, Backoff: time.Second,
				Task: instances.TaskResizeReverting},
		},
		Done: func(ins *instances.Instance, op *instances.Operation, o instances.Outcome, now structs.Time) {
			ins.VM, ins.Power, ins.LaunchedAt = instances.VMActive, o.Power, now
			if o.Power == instances.PowerShutdown {
				ins.VM = instances.VMStopped
			}
		},
		Breaks: func(op *instances.Operation, _ instances.Outcome) bool { return op.OwnerID != "" },
		Advice: "Try a hard reboot; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpLiveMigrate, Action: "os-migrateLive", Event: "compute_live_migration",
		Moves: instances.MigrationLive, MigrationDone: instances.MigrationCompleted,
		Gives: "LiveMigrate", Takes: "PrepareMigration",
		Allow: from(instances.VMActive, instances.VMPaused),
		Steps: []Step{
			{Name: instances.StepPlace, On: OnScheduler, Deadline: time.Minute, Retries: 1,
				Task:      instances.TaskMigrating,
				Migration: instances.MigrationQueued},
			{Name: instances.StepCheckDestination, On: OnDest, Deadline: time.Minute, Retries: 1, Backoff: time.Second,
				Elsewhere: true, Task: instances.TaskMigrating,
				Migration: instances.MigrationPreparing},
			{Name: instances.StepCheckSource, On: OnSource, Deadline: time.Minute, Retries: 1, Backoff: time.Second,
				Elsewhere: true, Task: instances.TaskMigrating,
				Needs: "LiveMigrate"},
			{Name: instances.StepPrepare, On: OnDest, Undo: instances.StepRollback, Deadline: 5 * time.Minute,
				Retries: 1, Backoff: time.Second, Elsewhere: true,
				Task: instances.TaskMigrating, Copies: true},
			{Name: instances.StepMigrate, On: OnSource, Removes: true, Undo: instances.StepHalt, Owns: OnDest,
				Deadline:  time.Hour,
				Task:      instances.TaskMigrating,
				Migration: instances.MigrationRunning, Copies: true},
			{Name: instances.StepArrive, On: OnDest, Deadline: 2 * time.Minute, Retries: 5, Backoff: time.Second,
				Task:      instances.TaskMigrating,
				Migration: instances.MigrationPostMigrating},
		},
		Done: func(ins *instances.Instance, _ *instances.Operation, o instances.Outcome, _ structs.Time) {
			if o.Power != instances.PowerNoState {
				ins.Power = o.Power
			}
		},
		// The guest has moved to the destination, whose driver could not complete the migration.
		Breaks: func(op *instances.Operation, o instances.Outcome) bool { return op.OwnerID != "" && !o.HostLost },
		Advice: "Try a hard reboot; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpEvacuate, Action: "evacuate", Event: "compute_rebuild_instance", Builds: true,
		Moves:         instances.MigrationEvacuation,
		MigrationDone: instances.MigrationDone, FromDown: true,
		Allow: Allow{VM: []instances.VMState{instances.VMActive, instances.VMStopped, instances.VMError}, AnyTask: true,
			Launched: true, NoLock: true, Incomplete: true},
		Steps: []Step{
			{Name: instances.StepPlace, On: OnScheduler, Deadline: time.Minute, Retries: 1,
				Task:      instances.TaskRebuilding,
				Migration: instances.MigrationAccepted},
			{Name: instances.StepImage, On: OnDest, Deadline: 15 * time.Minute, Retries: 2, Backoff: 2 * time.Second,
				Elsewhere: true, Task: instances.TaskRebuilding,
				Migration: instances.MigrationPreMigrating, Copies: true},
			{Name: instances.StepSpawn, On: OnDest, Undo: instances.StepDiscard, Owns: OnDest,
				Deadline: 5 * time.Minute, Retries: 1, Backoff: time.Second, Elsewhere: true,
				Task: instances.TaskRebuildSpawning, Copies: true},
			{Name: instances.StepForget, On: OnSource, Removes: true, LostOK: true, Spare: true,
				Deadline: 2 * time.Minute, Retries: 2,
				Backoff: time.Second,
				Task:    instances.TaskRebuildSpawning},
		},
		Done: func(ins *instances.Instance, op *instances.Operation, _ instances.Outcome, now structs.Time) {
			ins.VM, ins.Power, ins.LaunchedAt = instances.VMActive, instances.PowerRunning, now
			if op.Args.StayOff || op.Args.PriorVM == instances.VMStopped {
				ins.VM, ins.Power = instances.VMStopped, instances.PowerShutdown
			}
		},
		Then: restoreIfAsked,
		// As in Nova: the instance's host is down, and no other host runs it. An automatic
		// evacuation leaves the instance as it is, so that it starts again when its host returns.
		// So does an evacuation that restores a backup: a job would replace a broken instance before the next try.
		Breaks: func(op *instances.Operation, _ instances.Outcome) bool {
			return !op.Args.Automatic && op.Args.Restore == nil
		},
		Advice: "Evacuate it again once there is a host for it, or start its own host again; an administrator sees " +
			"the cause.",
	},
}
