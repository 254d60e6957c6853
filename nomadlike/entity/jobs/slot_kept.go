package jobs

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// This file decides which disks stay when a job deletes an instance.

// MaxKeptRoots is the number of kept root volumes at which a slot is not replaced any more. It bounds the volumes that
// a job can create by itself.
const MaxKeptRoots = 2

// lasting reports whether the slot's disks are meant to last. The disks of runs and of extra slots are temporary.
func (s *Slot) lasting(r state.Reader) bool {
	return s.Run == 0 && !s.Temporary && settings.Reached(r, fsm.FormatKeeping) && !oldfault.On(oldfault.RepairErases)
}

// InRepair reports whether the slot's instance is replaced because it has failed.
func (s *Slot) InRepair(r state.Reader) bool {
	return s.Task == TaskReplace && s.Repairs > 0 && s.lasting(r)
}

// KeepsLocalDisks reports whether the local disks stay when the slot's instance is deleted. ref may be nil.
func (s *Slot) KeepsLocalDisks(r state.Reader, ref *instances.SlotRef) bool {
	return s.InRepair(r) || (ref != nil && ref.ForResize && s.lasting(r))
}

// KeptRoots returns the kept root volumes of the slot's earlier instances.
func (s *Slot) KeptRoots(r state.Reader) []*volumes.KeptRoot {
	return keptRoots(r, Get(r, s.Key), string(s.ProjectID), s.Job, s.Name())
}

// keptRoots leaves out the volumes of a purged job that had the same name as j.
func keptRoots(r state.Reader, j *Job, scope ...string) []*volumes.KeptRoot {
	return slices.DeleteFunc(slices.Collect(volumes.KeptRoots(r, scope...)), func(mark *volumes.KeptRoot) bool {
		return mark.CreateIndex < j.CreateIndex
	})
}

// RootToKeep returns the root volume that a replacement of the slot's instance would keep, or nil.
func (s *Slot) RootToKeep(r state.Reader, ins *instances.Instance) *volumes.Attachment {
	if !s.lasting(r) || ins.LaunchedAt.IsZero() || Get(r, s.Key).DeletesVolumes() {
		return nil
	}
	root := volumes.RootDisk(r, ins.ID)
	if root == nil || !root.Disk.DeleteOnTermination {
		return nil
	}
	return root
}

// keepRoot is part of the deletion of the slot's instance. It keeps the root volume if the job deletes the instance.
func (s *Slot) keepRoot(tx *state.Txn, now structs.Time) {
	root := s.RootToKeep(tx, instances.GetInstance(tx, s.InstanceID))
	if root == nil || s.Task < TaskReplace {
		return
	}
	cause := instances.CauseReplacement
	if s.Task == TaskRetire {
		cause = instances.CauseStop
	} else if s.InRepair(tx) {
		cause = instances.CauseRepair
	}
	volumes.KeepRoot(tx, root, volumes.KeptRoot{ProjectID: s.ProjectID, Job: s.Job, Slot: s.Name(),
		Cause: string(cause), At: now})
}

// deleteKeptRoots is part of a purge that deletes the job's volumes.
func deleteKeptRoots(tx *state.Txn, j *Job, now structs.Time) {
	for _, mark := range keptRoots(tx, j, string(j.ProjectID), j.Job) {
		volumes.DeleteKeptRoot(tx, mark, now)
	}
}

// Refills reports whether a new instance for a slot takes the place of another one, in the same slot or as an extra
// slot. Kept root volumes do not count against the quota of its volumes. ref may be nil.
func Refills(r state.Reader, p structs.ProjectID, ref *instances.SlotRef) bool {
	if ref == nil || ref.Run > 0 {
		return false
	}
	s := unchanged(r, p, *ref)
	return s != nil && (s.Version > 0 || s.IsExtra(Get(r, s.Key)))
}

// IsExtra reports whether the slot of a service is beyond the count of its group.
func (s *Slot) IsExtra(j *Job) bool { return s.Run == 0 && s.Index >= j.Count(s.Group).Slots }
