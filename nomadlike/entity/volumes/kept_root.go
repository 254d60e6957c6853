package volumes

import (
	"iter"
	"maps"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// KeptRoot marks the root volume of an instance that a job has deleted. The volume is an ordinary one in every other
// respect. The mark ends when the volume is attached, transferred or deleted, or when its owner releases it.
//
// CauseRestore marks a copy that a host has set aside. Such a mark has no instance and no job. Its Slot is the name
// that the copy has got as a volume.
type KeptRoot struct {
	structs.Meta
	VolumeID   structs.VolumeID   `codec:"v"`
	ProjectID  structs.ProjectID  `codec:"p"`
	InstanceID structs.InstanceID `codec:"i"`
	Job        string             `codec:"j"`
	Slot       string             `codec:"s"`
	Cause      string             `codec:"c"` // an instances.Cause, or CauseRestore
	SizeGiB    int64              `codec:"sz"`
	At         structs.Time       `codec:"t"`
}

var keptRootTable = state.NewTable("kept_root_volumes",
	func(v *KeptRoot) []string { return []string{string(v.VolumeID)} },
	state.NewIndex("slot", func(v *KeptRoot, keys *state.Keys) { keys.Add(string(v.ProjectID), v.Job, v.Slot) }))

// GetKeptRoot returns the mark of a volume, or nil.
func GetKeptRoot(r state.Reader, id structs.VolumeID) *KeptRoot {
	return keptRootTable.Get(r, string(id))
}

// KeptRoots iterates over the kept root volumes. scope is empty, or has a project, then a job and then a slot.
func KeptRoots(r state.Reader, scope ...string) iter.Seq[*KeptRoot] {
	return keptRootTable.Scan(r, "slot", scope...)
}

// KeepRoot takes the root volume from an instance that is being deleted, and marks it instead of deleting it.
func KeepRoot(tx *state.Txn, root *Attachment, mark KeptRoot) {
	mark.VolumeID, mark.SizeGiB = root.VolumeID, root.Disk.SizeGiB
	mark.InstanceID = root.InstanceID
	RemoveDisk(tx, root, false, mark.At)
	if !root.External {
		v, err := edit(tx, root.VolumeID)
		if err != nil || v.ProjectID != mark.ProjectID {
			return
		}
		if v.Name == nil || *v.Name == "" {
			v.Name = new(mark.Slot + "-root")
		}
		putVolume(tx, v, mark.At)
	}
	keptRootTable.Put(tx, &mark)
}

// DeleteKeptRoot deletes a kept root volume of the cluster's own stores, unless it has snapshots or is in a group.
func DeleteKeptRoot(tx *state.Txn, mark *KeptRoot, now structs.Time) {
	v, err := edit(tx, mark.VolumeID)
	if err == nil && v.GroupID == "" && checkUnused(tx, v, false) == nil {
		beginDelete(tx, v, "", now)
		dispatch(tx, v, now)
	}
}

// endKeeping removes the mark of a volume that a user has put to use or given up.
func endKeeping(tx *state.Txn, v *Volume) {
	switch v.Status {
	case Reserved, Attaching, InUse, AwaitingTransfer, Deleting:
		keptRootTable.Delete(tx, string(v.ID))
	}
}

// usageBesideKeptRoots returns what a project uses without its kept root volumes.
func usageBesideKeptRoots(r state.Reader, p structs.ProjectID) map[string]int64 {
	used := maps.Clone(QuotaUsage(r, p))
	for mark := range KeptRoots(r, string(p)) {
		if v := GetVolume(r, mark.VolumeID); v != nil {
			for _, c := range v.charge() {
				used[c.name] -= c.n
			}
		}
	}
	return used
}

// KeptRootRequest names a kept root volume. Name, unless it is "", renames a volume of the cluster's own stores.
type KeptRootRequest struct {
	VolumeID structs.VolumeID `codec:"v"`
	Name     string           `codec:"n,omitempty"`
	Now      structs.Time     `codec:"now"`
}

// KeptRootRelease removes the mark of a volume. A volume without a mark is no error.
var KeptRootRelease = fsm.RegisterOnce(1160, "kept-root-release",
	func(tx *state.Txn, r *KeptRootRequest) (fsm.None, error) {
		if keptRootTable.Delete(tx, string(r.VolumeID)) == nil || r.Name == "" {
			return fsm.None{}, nil
		}
		if v, err := edit(tx, r.VolumeID); err == nil {
			v.Name = &r.Name
			putVolume(tx, v, r.Now)
		}
		return fsm.None{}, nil
	}).Since(fsm.FormatKeeping)
