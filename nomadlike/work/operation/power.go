package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// becomes returns a Done function that sets the states of the instance.
func becomes(vm instances.VMState, power instances.PowerState) func(*instances.Instance, *instances.Operation,
	instances.Outcome, structs.Time) {
	return func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, _ structs.Time) {
		ins.VM, ins.Power = vm, power
	}
}

// from allows the given states, if the instance has been launched.
func from(vm ...instances.VMState) Allow { return Allow{VM: vm, Launched: true} }

// power returns the only step of an operation that changes the guest's power state.
func power(name instances.StepName, task instances.TaskState, needs string) []Step {
	return []Step{{Name: name, On: OnHost, Deadline: 2 * time.Minute, Retries: 1, Backoff: time.Second, Task: task,
		Needs: needs}}
}

// powerTables has the operations that start, stop, pause and suspend guests.
var powerTables = []Table{
	{
		Kind: instances.OpStart, Action: "start", Event: "compute_start_instance", Allow: from(instances.VMStopped),
		Steps: power(instances.StepStart, instances.TaskPoweringOn, ""),
		Done:  becomes(instances.VMActive, instances.PowerRunning), Breaks: never,
	},
	{
		Kind: instances.OpStop, Action: "stop", Event: "compute_stop_instance",
		Allow: from(instances.VMActive, instances.VMError),
		Steps: []Step{{Name: instances.StepStop, On: OnHost, Deadline: time.Minute, Graceful: true, Retries: 1,
			Backoff: time.Second, Task: instances.TaskPoweringOff}},
		Done: becomes(instances.VMStopped, instances.PowerShutdown), Breaks: never,
	},
	{
		Kind: instances.OpSoftReboot, Action: "reboot", Event: "compute_reboot_instance",
		Allow: from(instances.VMActive),
		Steps: []Step{{Name: instances.StepReboot, On: OnHost, Deadline: 2 * time.Minute, Graceful: true,
			Retries: 1, Backoff: time.Second, Task: instances.TaskRebooting}},
		Done: becomes(instances.VMActive, instances.PowerRunning),
		// If the guest is still running, the failed reboot has not changed it.
		Breaks: func(_ *instances.Operation, o instances.Outcome) bool {
			return o.Power != instances.PowerRunning && !o.HostLost
		},
		Advice: "Try a hard reboot; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpHardReboot, Action: "reboot", Event: "compute_reboot_instance",
		Allow: Allow{Launched: true,
			VM: []instances.VMState{instances.VMActive, instances.VMStopped, instances.VMPaused, instances.VMSuspended,
				instances.VMError},
			Tasks: []instances.TaskState{instances.TaskRebooting, instances.TaskRebootPending,
				instances.TaskRebootStarted, instances.TaskRebootingHard, instances.TaskResuming,
				instances.TaskUnpausing, instances.TaskPausing, instances.TaskSuspending}},
		Steps: power(instances.StepReboot, instances.TaskRebootingHard, ""),
		Done:  becomes(instances.VMActive, instances.PowerRunning), Breaks: always,
		Advice: "Try again; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpPause, Action: "pause", Event: "compute_pause_instance", Allow: from(instances.VMActive),
		Steps: power(instances.StepPause, instances.TaskPausing, "Pause"),
		Done:  becomes(instances.VMPaused, instances.PowerPaused), Breaks: never,
	},
	{
		Kind: instances.OpUnpause, Action: "unpause", Event: "compute_unpause_instance",
		Allow: from(instances.VMPaused),
		Steps: power(instances.StepUnpause, instances.TaskUnpausing, "Unpause"),
		Done:  becomes(instances.VMActive, instances.PowerRunning), Breaks: never,
	},
	{
		Kind: instances.OpSuspend, Action: "suspend", Event: "compute_suspend_instance",
		Allow: from(instances.VMActive),
		Steps: power(instances.StepSuspend, instances.TaskSuspending, "Suspend"),
		Done:  becomes(instances.VMSuspended, instances.PowerSuspended), Breaks: never,
	},
	{
		Kind: instances.OpResume, Action: "resume", Event: "compute_resume_instance",
		Allow: from(instances.VMSuspended),
		Steps: power(instances.StepResume, instances.TaskResuming, "Resume"),
		Done:  becomes(instances.VMActive, instances.PowerRunning), Breaks: always,
		Advice: "Try a hard reboot; what was in the guest's memory is lost then.",
	},
}
