package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The functions of this file are parts of the operation that makes an image of a guest's volumes. Their
// snapshots are held until the guest has frozen its file systems.

// HoldSnapshot keeps the job of a snapshot that was just created from its host.
func HoldSnapshot(tx *state.Txn, s *Snapshot, id structs.InstanceID, now structs.Time) {
	v := GetVolume(tx, s.VolumeID).Copy()
	if i := slices.IndexFunc(v.Jobs, func(j Job) bool { return j.Number == s.Job }); i >= 0 {
		v.Jobs[i].HeldFor = id
		putVolume(tx, v, now)
	}
}

// ReleaseSnapshots lets hosts take the held snapshots of an instance's volumes.
func ReleaseSnapshots(tx *state.Txn, id structs.InstanceID, now structs.Time) {
	changeHeld(tx, id, now, func(v *Volume, i int) { v.Jobs[i].HeldFor = "" })
}

// DropSnapshots removes the held snapshots of an instance's volumes.
func DropSnapshots(tx *state.Txn, id structs.InstanceID, now structs.Time) {
	changeHeld(tx, id, now, func(v *Volume, i int) {
		if s := v.Jobs[i].SnapshotID; GetSnapshot(tx, s) != nil {
			removeSnapshot(tx, s)
		}
		v.Jobs = slices.Delete(v.Jobs, i, i+1)
	})
}

func changeHeld(tx *state.Txn, id structs.InstanceID, now structs.Time, change func(v *Volume, job int)) {
	for _, a := range slices.Collect(InstanceDisks(tx, id)) {
		v := a.Volume(tx)
		if i := slices.IndexFunc(v.Jobs, func(j Job) bool { return j.HeldFor == id }); i >= 0 {
			v = v.Copy()
			change(v, i)
			dispatch(tx, v, now)
		}
	}
}

// finishedJob returns the number up to which all jobs of the volume have ended.
func (v *Volume) finishedJob() uint64 {
	if len(v.Jobs) > 0 {
		return v.Jobs[0].Number - 1
	}
	return v.LastJob
}
