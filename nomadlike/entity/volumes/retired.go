package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A store keeps a snapshot with its volume, but in EC2 a snapshot outlives the volume. So EC2 retires a volume
// that has snapshots, instead of deleting it.

// ShownDescription returns the description, or a notice while the volume is retired.
func (v *Volume) ShownDescription() *string {
	if v.Retired {
		return new("Deleted in EC2. It goes with its last snapshot, unless you change or use it.")
	}
	return v.Description
}

// unused reports whether the status allows a volume to stay retired.
func (v *Volume) unused() bool {
	return v.Status == Available || v.Status == Creating || v.Status == Deleting || v.NoData
}

// keepsSnapshots reports whether a volume has a snapshot that is not being deleted.
func keepsSnapshots(r state.Reader, id structs.VolumeID) bool {
	for s := range VolumeSnapshots(r, id) {
		if s.Status != Deleting {
			return true
		}
	}
	return false
}

// OnlyHoldsSnapshots reports whether a volume is retired, and was not left over by its last snapshot.
func (v *Volume) OnlyHoldsSnapshots(r state.Reader) bool {
	return v.Retired && (v.Status == Deleting || keepsSnapshots(r, v.ID))
}

// retire marks a copy of a volume if only its snapshots keep it from being deleted, and reports whether it did.
func (v *Volume) retire(r state.Reader) bool {
	if v.Status != Available || v.GroupID != "" || !keepsSnapshots(r, v.ID) {
		return false
	}
	v.Retired = true
	return true
}

// RetireDisks takes the volumes that go with an instance from it. Unlike ReleaseInstance it retires those that
// have snapshots.
func RetireDisks(tx *state.Txn, id structs.InstanceID, now structs.Time) {
	for _, a := range slices.Collect(InstanceDisks(tx, id)) {
		if a.External || !a.Disk.DeleteOnTermination || a.Disk.Pending.Attaches() {
			continue
		}
		RemoveDisk(tx, a, true, now)
		v, err := edit(tx, a.VolumeID)
		switch {
		case err != nil || v.Status != Available:
		case v.retire(tx):
			putVolume(tx, v, now)
		case v.GroupID == "" && checkUnused(tx, v, true) == nil: // its snapshots are being deleted
			beginDelete(tx, v, "", now)
			dispatch(tx, v, now)
		}
	}
}

// SnapshotCopyRequest creates a retired volume from a snapshot, and takes the snapshot ID of it.
type SnapshotCopyRequest struct {
	CreateRequest
	ID structs.SnapshotID `codec:"id"`
}

// SnapshotCopy copies a snapshot. Its refusals are those of VolumeCreate and SnapshotCreate.
var SnapshotCopy = fsm.RegisterOnce(527, "volume-snapshot-copy",
	func(tx *state.Txn, r *SnapshotCopyRequest) (fsm.None, error) {
		v, err := newVolume(tx, &r.Spec, r.RequestID, r.Now)
		if err != nil {
			return fsm.None{}, err
		}
		v.Retired = true
		place(tx, v, "", r.Now)
		putVolume(tx, v, r.Now)
		v = v.Copy()
		s := &Snapshot{ID: r.ID, VolumeID: v.ID, UserID: v.UserID, Name: v.Name}
		v.addSnapshot(s, Job{Kind: JobSnapshot, RequestID: r.RequestID}, r.Now)
		if err := checkQuota(tx, s.ProjectID, s.charge()); err != nil {
			return fsm.None{}, err
		}
		putSnapshot(tx, s, r.Now)
		dispatch(tx, v, r.Now)
		return fsm.None{}, nil
	})
