package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// shelveTables has the operations that store an instance's disk in an image, remove the instance
// from its host, and create it again from the image, on any host.
var shelveTables = []Table{
	{
		Kind: instances.OpShelve, Action: "shelve", Event: "compute_shelve_instance", Builds: true, DropsImage: true,
		Allow: from(instances.VMActive, instances.VMStopped, instances.VMPaused, instances.VMSuspended),
		Steps: []Step{
			{Name: instances.StepPowerOff, On: OnHost, Deadline: time.Minute, Graceful: true, Retries: 1,
				Backoff: time.Second, Task: instances.TaskShelving},
			{Name: instances.StepSnapshot, On: OnHost, Deadline: 20 * time.Minute, Retries: 1, Backoff: time.Second,
				Task: instances.TaskShelving, Needs: "Snapshot", Copies: true},
			{Name: instances.StepUpload, On: OnHost, Deadline: time.Hour, Retries: 3, Backoff: 5 * time.Second,
				Task: instances.TaskShelvingUploading, Copies: true},
		},
		Done: func(ins *instances.Instance, op *instances.Operation, _ instances.Outcome, now structs.Time) {
			ins.VM, ins.Power, ins.ShelvedImageID = instances.VMShelved, instances.PowerShutdown, op.Args.NewImageID
			ins.ShelvedAt = 0
			if op.Args.OffloadAfter != 0 {
				ins.ShelvedAt = now
			}
		},
		// With a delay, the leader offloads the instance later, unless an administrator does it
		// first.
		Then: func(op *instances.Operation) instances.OperationKind {
			if op.Args.OffloadAfter == 0 {
				return instances.OpShelveOffload
			}
			return ""
		},
		Breaks: never,
	},
	{
		Kind: instances.OpShelveOffload, Action: "shelveOffload", Event: "compute_shelve_offload_instance",
		FreesClaim: true, Allow: from(instances.VMShelved),
		Steps: []Step{{Name: instances.StepDestroy, On: OnHost, Removes: true, Deadline: 2 * time.Minute, Retries: 5,
			Backoff: 5 * time.Second, Task: instances.TaskShelvingOffload}},
		Done: func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, _ structs.Time) {
			ins.VM, ins.Power, ins.ShelvedAt = instances.VMShelvedOffloaded, instances.PowerNoState, 0
		},
		Breaks: never,
	},
	{
		Kind: instances.OpUnshelveHere, Action: "unshelve", Event: "compute_unshelve_instance",
		Allow: from(instances.VMShelved),
		Steps: power(instances.StepStart, instances.TaskUnshelving, ""),
		Done: func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, _ structs.Time) {
			ins.VM, ins.Power, ins.ShelvedImageID, ins.ShelvedAt = instances.VMActive, instances.PowerRunning, "", 0
		},
		Breaks: never,
	},
	{
		Kind: instances.OpUnshelve, Action: "unshelve", Event: "compute_unshelve_instance", Builds: true,
		InPlace: instances.OpUnshelveHere, Allow: from(instances.VMShelvedOffloaded),
		Prepare: func(ins *instances.Instance, op *instances.Operation) {
			op.Args.ImageID = ins.ShelvedImageID
			if pin := op.Args.Pin; pin != nil {
				ins.RequestedHost = pin.Host
				if pin.SetZone {
					ins.PinnedZone = pin.Zone
				}
			}
		},
		Steps: []Step{
			{Name: instances.StepPlace, On: OnScheduler, Deadline: time.Minute, Retries: 1,
				Task: instances.TaskUnshelving},
			{Name: instances.StepImage, On: OnHost, Deadline: 15 * time.Minute, Retries: 2, Backoff: 2 * time.Second,
				Elsewhere: true, Task: instances.TaskUnshelving, Copies: true},
			{Name: instances.StepSpawn, On: OnHost, Undo: instances.StepDestroy, Deadline: 5 * time.Minute, Retries: 1,
				Backoff: time.Second, Elsewhere: true, Task: instances.TaskSpawning, Copies: true},
		},
		Done: func(ins *instances.Instance, _ *instances.Operation, _ instances.Outcome, _ structs.Time) {
			ins.VM, ins.Power, ins.ShelvedImageID = instances.VMActive, instances.PowerRunning, ""
		},
		// Parts of the guest may remain on the host if the host was lost or the undo failed.
		Breaks: func(op *instances.Operation, o instances.Outcome) bool {
			return o.HostLost || op.Status == instances.OpUndoing && o.Error != ""
		},
		Advice: "Delete the instance; its disk is kept as an image until then.",
	},
}
