package commands

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// ExternalDiskReport takes in what the leader has done in an external Block Storage service. It returns
// the index for the next report.
var ExternalDiskReport = fsm.RegisterOnce(374, "external-disk-report",
	func(tx *state.Txn, r *volumes.ExternalReportRequest) (uint64, error) {
		if err := volumes.ReportExternal(tx, r); err != nil {
			return 0, err
		}
		index := r.Disk.ModifyIndex
		if r.Disk.Settled && r.Disk.State == volumes.ExternalUsed {
			changeNextDisk(tx, r.Disk.InstanceID, r.Now) // the volume may have grown, or a swap may wait
		}
		return index, nil
	})

// InstanceVolumeSwap begins to move a guest from an external volume to the target of its migration.
var InstanceVolumeSwap = fsm.RegisterOnce(375, "instance-volume-swap",
	func(tx *state.Txn, r *instances.VolumeSwapRequest) (fsm.None, error) {
		ins, err := checkDiskChange(tx, &r.VolumeRequest, instances.OpSwapVolume)
		if err != nil {
			return fsm.None{}, err
		}
		a, t := volumes.DiskOf(tx, ins.ID, r.VolumeID), operation.Of(instances.OpSwapVolume)
		if a == nil {
			return fsm.None{}, instances.NotAttached(ins.ID, r.VolumeID)
		}
		if err := cmp.Or(notBusy(tx, ins, t), requireNoSwap(tx, ins, t)); err != nil {
			return fsm.None{}, err
		}
		if err := volumes.BeginSwap(tx, a, r.Target, r.By, r.Now); err != nil {
			return fsm.None{}, err
		}
		changeNextDisk(tx, ins.ID, r.Now)
		return fsm.None{}, nil
	})

// requireNoSwap refuses an operation while the state does not say which volume has the guest's data.
func requireNoSwap(tx *state.Txn, ins *instances.Instance, t *operation.Table) error {
	if a := volumes.SwappingDisk(tx, ins.ID); a != nil {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s while its volume %s is being migrated",
			t.Action, ins.ID, a.VolumeID)
	}
	return nil
}

// settleSwap applies the end of a swap's operation. If the host has neither finished nor undone it, the
// guest may be on either volume. The swap then stays pending, and begins again when the host is ready.
func settleSwap(tx *state.Txn, a *volumes.Attachment, op *instances.Operation, now structs.Time) {
	switch n := len(op.History); {
	case op.Status == instances.OpSucceeded:
		endSwap(tx, a, 0, "", now)
	case op.Status == instances.OpFailed && n > 0 && op.History[n-1].Undo && op.History[n-1].Error == "":
		endSwap(tx, a, op.ErrorKind, cmp.Or(op.Error, "the swap has failed"), now)
	}
}

// giveUpSwap keeps the old volume of a swap without a result, if an administrator has set the instance to
// error or its host is down. That loses writes if the guest is on the new volume, so the request must ask for it.
func giveUpSwap(tx *state.Txn, ins *instances.Instance, r *instances.InstanceResetRequest) error {
	a, h := volumes.SwappingDisk(tx, ins.ID), instances.GetHost(tx, ins.HostID)
	undecided := a != nil && maySwap(tx, a)
	goesOn := ins.VM != instances.VMError && h != nil && h.Status != instances.HostDown
	switch {
	case r.AbandonMove != "" && (!undecided || a.VolumeID != r.AbandonMove):
		return volumes.NotSwapping(r.AbandonMove)
	case !undecided || goesOn:
		return nil
	case r.AbandonMove == "" && settings.Reached(tx, fsm.FormatOwners):
		return structs.Errorf(structs.KindConflict, "Cannot 'os-resetState' instance %s while its volume %s is being "+
			"migrated: only its host knows where the last writes are. Wait for the host, or accept their loss with "+
			"`kilonova volume abandon-move`.", ins.ID, a.VolumeID)
	}
	endSwap(tx, a, structs.KindUnavailable, "an administrator has reset the instance", r.Now)
	return nil
}
