package jobs

import (
	"cmp"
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

// lasting reports whether the slot's disks are meant to last. The disks of batch runs and of max_surge
// instances are temporary.
func (s *Slot) lasting(r state.Reader) bool {
	return s.Run == 0 && s.Purpose != Surge && settings.Reached(r, fsm.FormatKeeping) &&
		!oldfault.On(oldfault.RepairErases)
}

// nextPurpose returns the purpose of an instance that the slot gets now.
func (s *Slot) nextPurpose(r state.Reader) Purpose {
	switch {
	case !s.IsExtra(Get(r, s.Key)) || !settings.Reached(r, fsm.FormatKeeping):
		return Regular
	case slotTable.First(r, "covered", string(s.ProjectID), s.Job, s.Group) != nil:
		return Cover
	}
	return Surge
}

// markCovers makes all extra instances of a group covers when one of its slots is lost. The group removes extra slots
// from the highest index, so any of them may end up as the cover, even one that is about to go.
func markCovers(tx *state.Txn, lost *Slot) {
	for s := range GroupSlots(tx, lost.Key, 0, lost.Group) {
		if s.Purpose == Surge && s.Index != lost.Index {
			s.change(tx, func(s *Slot) { s.Purpose = Cover })
		}
	}
}

func init() { settings.OnFormat(fsm.FormatKeeping, markEarlierExtras) }

// markEarlierExtras gives a purpose to the extra instances that were created under an older format.
func markEarlierExtras(tx *state.Txn) {
	for s := range slotTable.All(tx) {
		count := Get(tx, s.Key).Count(s.Group)
		if s.Run == 0 && s.InstanceID != "" && s.Index >= count.Slots && s.Index < count.Slots+count.Extra {
			s.change(tx, func(s *Slot) { s.Purpose = s.nextPurpose(tx) })
		}
	}
}

// KeepsLocalDisks returns the reason why the local disks stay when the job deletes the slot's instance, or "" if they
// do not stay. ref may be nil.
func (s *Slot) KeepsLocalDisks(r state.Reader, ref *instances.SlotRef) instances.Cause {
	switch {
	case !s.lasting(r):
		return ""
	case s.Task == TaskReplace && s.Repairs > 0, ref != nil && ref.ForResize:
		return instances.CauseRepair
	case s.Task == TaskRetire && s.Purpose == Cover && Get(r, s.Key).Goal == Running:
		return instances.CauseCover
	}
	return ""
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

// CheckKeptRoots returns KindConflict if the slot has MaxKeptRoots volumes, and the deletion of ins would add another.
func (s *Slot) CheckKeptRoots(r state.Reader, ins *instances.Instance) error {
	kept := s.KeptRoots(r)
	if len(kept) < MaxKeptRoots || s.rootToKeep(r, ins) == nil {
		return nil
	}
	return structs.Errorf(structs.KindConflict, "the slot has %d kept root volumes: see `kilonova kept-disk list`, and "+
		"delete or restore one", len(kept))
}

// rootToKeep returns the root volume that a replacement of the slot's instance would keep, or nil.
func (s *Slot) rootToKeep(r state.Reader, ins *instances.Instance) *volumes.Attachment {
	if !s.lasting(r) || Get(r, s.Key).DeletesVolumes() {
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
	ins := instances.GetInstance(tx, s.InstanceID)
	root := s.rootToKeep(tx, ins)
	if root == nil || ins.LaunchedAt.IsZero() || s.Task < TaskReplace {
		return
	}
	cause := instances.CauseReplacement
	if s.Task == TaskRetire {
		cause = instances.CauseStop
	}
	cause = cmp.Or(s.KeepsLocalDisks(tx, nil), cause)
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
