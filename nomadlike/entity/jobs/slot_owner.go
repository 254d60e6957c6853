package jobs

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The ports and volumes of a slot outlive its instances, whatever other APIs are told.

// OwnVolume returns a volume of the slot, or nil if it was deleted or given to another project.
func (s *Slot) OwnVolume(r state.Reader, id structs.VolumeID) *volumes.Volume {
	v := volumes.GetVolume(r, id)
	if v != nil && (v.ProjectID != s.ProjectID || v.Retired) && keepsGuests(r) {
		return nil
	}
	return v
}

// MayGoWithInstance returns KindConflict if a slot owns the volume with an id, or the instance's slot that port.
func MayGoWithInstance(r state.Reader, ins structs.InstanceID, id string) error {
	s := cmp.Or(slotTable.First(r, "volume", id), SlotOf(r, ins))
	if s == nil || !slices.Contains(s.deviceIDs(), id) || !keepsGuests(r) {
		return nil
	}
	if owner := instances.GetInstance(r, ins); owner == nil || owner.ProjectID != s.ProjectID {
		return nil // the volume was transferred
	}
	return structs.Errorf(structs.KindConflict, "%s cannot be deleted with its instance: it belongs to %s, "+
		"which keeps it for its next instance.", id, s.Mark())
}

// deviceIDs returns the ids of the slot's ports and volumes.
func (s *Slot) deviceIDs() (ids []string) {
	for _, id := range s.Ports {
		ids = append(ids, string(id))
	}
	for _, v := range s.Volumes {
		ids = append(ids, string(v.ID))
	}
	return ids
}

// SpareDevices is part of the deletion of an instance. It keeps the ports and volumes of its slot, which may be
// marked to go with the instance since before fsm.FormatOwners. A deletion by the job also keeps the volumes
// that users have attached, and the root volume.
func SpareDevices(tx *state.Txn, ins structs.InstanceID, now structs.Time) {
	s := SlotOf(tx, ins)
	if s == nil || !keepsGuests(tx) {
		return
	}
	for _, p := range networks.DevicePorts(tx, string(ins)) {
		if slices.Contains(s.Ports, p.ID) {
			networks.OutliveDevice(tx, p)
		}
	}
	s.keepRoot(tx, now)
	for _, a := range slices.Collect(volumes.InstanceDisks(tx, ins)) {
		stays := slices.Contains(s.deviceIDs(), string(a.VolumeID)) || (s.Task >= TaskReplace && !a.Disk.Made)
		if stays && a.Disk.DeleteOnTermination {
			volumes.UpdateDisk(tx, a, now, func(d *volumes.Disk) { d.DeleteOnTermination = false })
		}
	}
}
