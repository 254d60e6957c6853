package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// buildTables has the operations that create, delete, restore and rebuild instances.
var buildTables = []Table{
	{
		Kind: instances.OpBuild, Action: "create", Event: "compute__do_build_and_run_instance", Creates: true,
		Builds: true,
		Steps: []Step{
			{Name: instances.StepPlace, On: OnScheduler, Deadline: time.Minute, Retries: 1,
				Task: instances.TaskScheduling},
			{Name: instances.StepImage, On: OnHost, Deadline: 15 * time.Minute, Retries: 2, Backoff: 2 * time.Second,
				Elsewhere: true, Task: instances.TaskBlockDevices, Copies: true},
			{Name: instances.StepSpawn, On: OnHost, Undo: instances.StepDestroy, Deadline: 5 * time.Minute, Retries: 1,
				Backoff: time.Second, Elsewhere: true, Task: instances.TaskSpawning, Copies: true},
		},
		Done: func(ins *instances.Instance, op *instances.Operation, _ instances.Outcome, now structs.Time) {
			ins.VM, ins.Power, ins.LaunchedAt = instances.VMActive, instances.PowerRunning, now
			if op.Args.Restore != nil {
				ins.VM, ins.Power = instances.VMStopped, instances.PowerShutdown
			}
		},
		Then:   restoreIfAsked,
		Breaks: always,
		Advice: "Delete the instance and create it again; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpDelete, Action: "delete", Event: "compute_terminate_instance", Deletes: true,
		Allow: Allow{AnyTask: true, Incomplete: true},
		Steps: []Step{
			{Name: instances.StepDestroy, On: OnHost, Removes: true, Deadline: 2 * time.Minute, Retries: 5,
				Backoff: 5 * time.Second,
				Task:    instances.TaskDeleting, LostOK: true},
			{Name: instances.StepForget, On: OnSource, Removes: true, Deadline: 2 * time.Minute, Retries: 5,
				Backoff: 5 * time.Second,
				Task:    instances.TaskDeleting, LostOK: true},
		},
		Breaks: always,
		Advice: "Delete it again; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpSoftDelete, Action: "delete", Event: "compute_soft_delete_instance",
		ClosesMigration: true, Allow: Allow{AnyTask: true, Launched: true, Incomplete: true},
		Steps: []Step{
			{Name: instances.StepPowerOff, On: OnHost, Deadline: time.Minute, Graceful: true, Retries: 1,
				Backoff: time.Second, Task: instances.TaskSoftDeleting},
			{Name: instances.StepForget, On: OnSource, Removes: true, LostOK: true, Spare: true,
				Deadline: 2 * time.Minute, Retries: 2,
				Backoff: time.Second, Task: instances.TaskSoftDeleting},
		},
		Done: func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, now structs.Time) {
			ins.VM, ins.Power, ins.DeletedAt = instances.VMSoftDeleted, instances.PowerShutdown, now
		},
		Breaks: never,
	},
	{
		Kind: instances.OpRestore, Action: "restore", Event: "compute_restore_instance", TakesQuota: true,
		Allow: Allow{VM: []instances.VMState{instances.VMSoftDeleted}, Launched: true, Incomplete: true},
		Steps: power(instances.StepStart, instances.TaskRestoring, ""),
		Done: func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, _ structs.Time) {
			ins.VM, ins.Power, ins.DeletedAt = instances.VMActive, instances.PowerRunning, 0
			if ins.Incomplete != nil {
				ins.VM, ins.Power = instances.VMStopped, instances.PowerShutdown
			}
		},
		Breaks: never,
	},
	{
		Kind: instances.OpRebuild, Action: "rebuild", Event: "compute_rebuild_instance", Builds: true,
		Allow: Allow{VM: []instances.VMState{instances.VMActive, instances.VMStopped, instances.VMError},
			Launched: true},
		Steps: []Step{
			{Name: instances.StepImage, On: OnHost, Deadline: 15 * time.Minute, Retries: 2, Backoff: 2 * time.Second,
				Task: instances.TaskRebuilding, Copies: true},
			{Name: instances.StepRebuild, On: OnHost, Deadline: 5 * time.Minute, Retries: 1, Backoff: time.Second,
				Task: instances.TaskRebuildSpawning, Needs: "Rebuild", Copies: true},
		},
		Done: func(ins *instances.Instance, op *instances.Operation, _ instances.Outcome, now structs.Time) {
			ins.VM, ins.Power, ins.LaunchedAt = instances.VMActive, instances.PowerRunning, now
			if op.Args.PriorVM == instances.VMStopped {
				ins.VM, ins.Power = instances.VMStopped, instances.PowerShutdown
			}
		},
		Breaks: always,
		Advice: "Rebuild it again; if that fails too, an administrator sees the cause.",
	},
}
