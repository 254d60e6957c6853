package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// VolumeMove begins to move a volume to another store.
var VolumeMove = fsm.RegisterOnce(460, "volume-move", func(tx *state.Txn, r *volumes.MoveRequest) (fsm.None, error) {
	for a := range volumes.VolumeAttachments(tx, r.VolumeID) {
		if a.Disk != nil && !a.External && !a.Disk.Pending.Swaps() {
			if err := checkMayMoveDisk(tx, instances.GetInstance(tx, a.InstanceID)); err != nil {
				return fsm.None{}, err
			}
		}
	}
	return fsm.None{}, volumes.BeginMove(tx, r, func(id structs.HostID) bool {
		h := instances.GetHost(tx, id)
		return h != nil && h.Format >= fsm.FormatGroups
	})
})

// moveStates allow the volumes of an instance to move. In the others its host may go back to a saved
// definition of the guest, which names the old store.
var moveStates = []instances.VMState{instances.VMActive, instances.VMPaused, instances.VMStopped,
	instances.VMShelvedOffloaded}

// checkMayMoveDisk refuses to move a volume of an instance that is not at rest. Its errors name no host.
func checkMayMoveDisk(tx *state.Txn, ins *instances.Instance) error {
	switch {
	case !slices.Contains(moveStates, ins.VM):
		return volumes.Invalid("volume", "The instance %s of the volume must be active, paused, stopped or "+
			"shelved_offloaded to move it to another store, but is %s.", ins.ID, ins.VM)
	case ins.Occupied(tx) || volumes.SwappingDisk(tx, ins.ID) != nil:
		return volumes.Invalid("volume", "The instance %s of the volume has work under way. Try again when that "+
			"has ended.", ins.ID)
	case ins.HostID != "" && checkReady(tx, ins, operation.Of(instances.OpSwapVolume)) != nil:
		return volumes.Invalid("volume", "The host of instance %s is down, or cannot move its volumes.", ins.ID)
	}
	return nil
}

// maySwap reports whether the operation of a pending swap can begin.
func maySwap(tx *state.Txn, a *volumes.Attachment) bool {
	return a.External || a.Volume(tx).Move.Swapping()
}

// resumeSwaps begins the swaps again that the loss of a host has left without a result.
func resumeSwaps(tx *state.Txn, host structs.HostID, now structs.Time) {
	for _, v := range slices.Collect(volumes.HostVolumes(tx, host)) {
		if v.Move.Swapping() {
			changeDisksOf(tx, v.ID, now)
		}
	}
}

// changeDisksOf calls changeNextDisk for the instances of a volume.
func changeDisksOf(tx *state.Txn, id structs.VolumeID, now structs.Time) {
	for _, a := range slices.Collect(volumes.VolumeAttachments(tx, id)) {
		if a.Disk != nil {
			changeNextDisk(tx, a.InstanceID, now)
		}
	}
}

// endSwap records the result of a swap. failure is "" after a success.
func endSwap(tx *state.Txn, a *volumes.Attachment, kind structs.Kind, failure string, now structs.Time) {
	switch {
	case !a.External:
		volumes.EndMove(tx, a.VolumeID, kind, failure, now)
	case failure == "":
		volumes.EndSwap(tx, a, volumes.SwapSucceeded, now)
	default:
		volumes.EndSwap(tx, a, volumes.SwapFailed, now)
	}
}

// requireNoMove refuses to delete an instance whose host alone knows which store has the last writes to a
// volume that outlives it.
func requireNoMove(tx *state.Txn, ins *instances.Instance, t *operation.Table) error {
	a := volumes.SwappingDisk(tx, ins.ID)
	if a == nil || a.Disk.DeleteOnTermination {
		return nil
	}
	if a.Volume(tx).Move.Swapping() || (a.External && settings.Reached(tx, fsm.FormatOwners)) {
		return requireNoSwap(tx, ins, t)
	}
	return nil
}
