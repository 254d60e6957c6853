package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// guestTables has the operations with which a user regains access to a guest, and the crash dump.
var guestTables = []Table{
	{
		Kind: instances.OpRescue, Action: "rescue", Event: "compute_rescue_instance", Builds: true,
		Allow: from(instances.VMActive, instances.VMStopped, instances.VMError),
		Steps: []Step{
			{Name: instances.StepImage, On: OnHost, Deadline: 15 * time.Minute, Retries: 2, Backoff: 2 * time.Second,
				Task: instances.TaskRescuing, Copies: true},
			{Name: instances.StepRescue, On: OnHost, Deadline: 5 * time.Minute, Retries: 1, Backoff: time.Second,
				Task: instances.TaskRescuing, Needs: "Rescue", Copies: true},
		},
		Done: becomes(instances.VMRescued, instances.PowerRunning),
		// A failure of the image step leaves the guest unchanged.
		Breaks: func(op *instances.Operation, _ instances.Outcome) bool { return op.Step == instances.StepRescue },
		Advice: "Try a hard reboot; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpUnrescue, Action: "unrescue", Event: "compute_unrescue_instance",
		Allow: from(instances.VMRescued),
		Steps: power(instances.StepUnrescue, instances.TaskUnrescuing, "Unrescue"),
		Done:  becomes(instances.VMActive, instances.PowerRunning), Breaks: always,
		Advice: "Try a hard reboot; if that fails too, an administrator sees the cause.",
	},
	{
		Kind: instances.OpSetPassword, Action: "changePassword", Event: "compute_set_admin_password",
		Allow: from(instances.VMActive),
		Steps: []Step{{Name: instances.StepSetPassword, On: OnHost, Deadline: time.Minute,
			Task: instances.TaskUpdatingPassword, Needs: "SetAdminPassword"}},
		Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpCrashDump, Action: "trigger_crash_dump", Event: "compute_trigger_crash_dump",
		Allow: from(instances.VMActive, instances.VMPaused, instances.VMRescued, instances.VMResized,
			instances.VMError),
		Steps: []Step{{Name: instances.StepCrashDump, On: OnHost, Deadline: time.Minute, Needs: "TriggerCrashDump"}},
		Done:  unchanged, Breaks: never,
	},
}

func unchanged(*instances.Instance, *instances.Operation, instances.Outcome, structs.Time) {}
