package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostIsGone reports whether a host was deleted, or is down and fenced.
func HostIsGone(r state.Reader, id structs.HostID) bool {
	h := instances.GetHost(r, id)
	return h == nil || (h.Status == instances.HostDown && h.Fence != nil)
}

// VolumeIsLost reports whether a volume has no data, or has it only on hosts that are gone.
func VolumeIsLost(r state.Reader, v *volumes.Volume) bool {
	return v.Lost(func(id structs.HostID) bool { return HostIsGone(r, id) })
}

// CheckRenewal returns KindConflict unless a volume is lost, and no guest can be using it.
func CheckRenewal(r state.Reader, v *volumes.Volume) error {
	if !VolumeIsLost(r, v) {
		return structs.Errorf(structs.KindConflict, "volume %s is not lost", v.ID)
	}
	for a := range volumes.VolumeAttachments(r, v.ID) {
		ins := instances.GetInstance(r, a.InstanceID)
		if ins == nil || HostIsGone(r, ins.HostID) {
			continue
		}
		// A guest would go on with what it remembers of the newer data.
		if ins.VM != instances.VMStopped || ins.OperationID != "" {
			return structs.Errorf(structs.KindConflict, "instance %s may be using it: stop that instance, or fence its "+
				"host", ins.ID)
		}
	}
	return nil
}

// RenewRequest creates a lost volume again from a backup, with its id.
type RenewRequest struct {
	volumes.Action
	From    volumes.SavedDisk `codec:"f"`
	SizeGiB int64             `codec:"sz"` // of that disk
}

// VolumeRenew applies a RenewRequest.
var VolumeRenew = fsm.RegisterOnce(988, "volume-renew", func(tx *state.Txn, r *RenewRequest) (fsm.None, error) {
	v := volumes.GetVolume(tx, r.VolumeID)
	if v == nil {
		return fsm.None{}, volumes.NotFound("Volume", r.VolumeID)
	}
	if err := CheckRenewal(tx, v); err != nil {
		return fsm.None{}, err
	}
	return fsm.None{}, volumes.Renew(tx, v, &r.From, r.SizeGiB, r.RequestID, r.Now)
})
