package operation

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// snapshot returns the steps that create an image of the root disk. An interrupted upload starts
// from the beginning again, and a large disk takes long, so the upload has a long deadline and more
// retries.
func snapshot(task instances.TaskState) []Step {
	return []Step{
		{Name: instances.StepSnapshot, On: OnHost, Deadline: 20 * time.Minute, Retries: 1, Backoff: time.Second,
			Task: task, Needs: "Snapshot", Copies: true},
		{Name: instances.StepUpload, On: OnHost, Deadline: time.Hour, Retries: 3, Backoff: 5 * time.Second,
			Task: instances.TaskImageUploading, Copies: true},
	}
}

var imageStates = Allow{Launched: true, NoLock: true, VM: []instances.VMState{instances.VMActive, instances.VMStopped,
	instances.VMPaused, instances.VMSuspended}}

// imageTables has the operations that create images of instances. They never change the state of
// the instance.
var imageTables = []Table{
	{
		Kind: instances.OpSnapshot, Action: "createImage", Event: "compute_snapshot_instance", Builds: true,
		Allow: imageStates,
		Steps: snapshot(instances.TaskImageSnapshotPending), Done: unchanged, Breaks: never,
	},
	{
		Kind: instances.OpBackup, Action: "createBackup", Event: "compute_backup_instance", Builds: true, Rotates: true,
		Allow: imageStates,
		Steps: snapshot(instances.TaskImageBackup), Done: unchanged, Breaks: never,
	},
}
