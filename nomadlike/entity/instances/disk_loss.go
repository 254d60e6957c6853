package instances

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DiskLoss records that an instance, or the slot of a job, has continued on blank disks. It lasts until the owner
// acknowledges it, also if the instance is deleted. Meanwhile it is a problem in `kilonova status`, and retention
// keeps the last backup of the instance from before the loss.
type DiskLoss struct {
	structs.Meta
	InstanceID structs.InstanceID `codec:"i"` // that had the disks
	// Index is the log index of the loss. It orders the loss and the backups without a clock.
	Index     uint64            `codec:"x"`
	ProjectID structs.ProjectID `codec:"p"`
	Name      string            `codec:"n"`           // of the instance; in a job, of its slot
	Job       string            `codec:"j,omitempty"` // "" if the instance belongs to none
	Cause     Cause             `codec:"c"`
	At        structs.Time      `codec:"t"`
}

// Cause says why the cluster has taken disks from an instance.
type Cause string

// Causes of kept disks and of losses.
const (
	CauseEvacuation Cause = "evacuation" // the instance was built again on another host
	CauseRepair     Cause = "repair"     // a job has replaced the instance, because it had failed
	CauseCover      Cause = "cover"      // a job has removed the extra slot that did the work of a lost one
	CauseAdoption   Cause = "adoption"   // an administrator has chosen another guest of the instance
	// A user has asked for the other two. They keep only root volumes, and are no losses.
	CauseReplacement Cause = "replacement" // a deployment or a restart has replaced the instance
	CauseStop        Cause = "stop"        // the job was stopped or scaled down
)

var diskLossTable = state.NewTable("disk_losses",
	func(v *DiskLoss) []string { return []string{string(v.InstanceID), state.Ascending(int64(v.Index))} },
	state.NewIndex("project", func(v *DiskLoss, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.Ascending(int64(v.Index)))
	}))

// DiskLosses iterates over the losses of all projects.
func DiskLosses(r state.Reader) iter.Seq[*DiskLoss] { return diskLossTable.Scan(r, "project") }

// ProjectDiskLosses iterates over the losses of a project, oldest first.
func ProjectDiskLosses(r state.Reader, p structs.ProjectID) iter.Seq[*DiskLoss] {
	return diskLossTable.Scan(r, "project", string(p))
}

// DiskLossesOf iterates over the losses of an instance, oldest first.
func DiskLossesOf(r state.Reader, id structs.InstanceID) iter.Seq[*DiskLoss] {
	return diskLossTable.Scan(r, "id", string(id))
}

// PutDiskLoss writes a loss.
func PutDiskLoss(tx *state.Txn, v *DiskLoss) { diskLossTable.Put(tx, v) }

// DeleteDiskLoss removes a loss.
func DeleteDiskLoss(tx *state.Txn, v *DiskLoss) {
	diskLossTable.Delete(tx, string(v.InstanceID), state.Ascending(int64(v.Index)))
}
