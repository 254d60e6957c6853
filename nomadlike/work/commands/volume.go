package commands

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// A request to attach or detach a volume is stored with the attachment, and the instance executes
// such requests one after the other. So a client can send several at once, as Terraform does.

// VolumeReport takes in the stores of a host and the outcomes of its jobs.
var VolumeReport = fsm.Register(316, "volume-report", func(tx *state.Txn, r *volumes.ReportRequest) (fsm.None, error) {
	if err := checkSession(tx, r.HostID, r.Epoch); err != nil {
		return fsm.None{}, err
	}
	if r.Stores != nil {
		volumes.RegisterStores(tx, instances.GetHost(tx, r.HostID).ForVolumes(), *r.Stores, r.Now)
	}
	if r.Unknown != nil {
		volumes.SetUnknown(tx, r.HostID, *r.Unknown, r.Now)
	}
	for i := range r.Outcomes {
		volumes.Report(tx, r.HostID, &r.Outcomes[i], r.Now)
		changeDisksOf(tx, r.Outcomes[i].VolumeID, r.Now) // the volume may have grown, or a swap may wait
	}
	return fsm.None{}, nil
})

// InstanceVolumeAttach gives a volume to an instance, and returns the attachment.
var InstanceVolumeAttach = fsm.RegisterOnce(317, "instance-volume-attach",
	func(tx *state.Txn, r *instances.VolumeAttachRequest) (*volumes.Attachment, error) {
		ins, err := checkDiskChange(tx, &r.VolumeRequest, instances.OpAttachVolume)
		if err != nil {
			return nil, err
		}
		err = jobs.MayGoWithInstance(tx, ins.ID, string(r.Spec.VolumeID))
		if err != nil && r.Spec.Disk.DeleteOnTermination {
			return nil, err
		}
		if r.Spec.Disk.Pending = nil; ins.HostID != "" {
			r.Spec.Disk.Pending = &r.By
		}
		a, err := volumes.AddDisk(tx, ins.ForVolumes(), &r.Spec, r.By.RequestID, r.Now)
		if err != nil {
			return nil, err
		}
		if ins.HostID == "" && settings.Reached(tx, fsm.FormatCertificates) {
			volumes.CompleteWithoutHost(tx, a, r.Now)
		}
		changeNextDisk(tx, ins.ID, r.Now)
		return a, nil
	})

// InstanceVolumeDetach takes a volume from an instance.
var InstanceVolumeDetach = fsm.RegisterOnce(318, "instance-volume-detach",
	func(tx *state.Txn, r *instances.VolumeDetachRequest) (fsm.None, error) {
		ins, err := checkDiskChange(tx, &r.VolumeRequest, instances.OpDetachVolume)
		if err != nil {
			return fsm.None{}, err
		}
		a := volumes.DiskOf(tx, ins.ID, r.VolumeID)
		switch {
		case a == nil:
			return fsm.None{}, instances.NotAttached(ins.ID, r.VolumeID)
		case a.Disk.BootIndex == 0:
			return fsm.None{}, structs.Errorf(structs.KindInvalid, "Cannot detach a root device volume")
		case ins.HostID == "":
			volumes.RemoveDisk(tx, a, false, r.Now)
			return fsm.None{}, nil
		}
		if err := volumes.BeginDetach(tx, a, r.By, r.Now); err != nil {
			return fsm.None{}, err
		}
		changeNextDisk(tx, ins.ID, r.Now)
		return fsm.None{}, nil
	})

// InstanceVolumeUpdate sets whether a volume is deleted with its instance.
var InstanceVolumeUpdate = fsm.RegisterOnce(319, "instance-volume-update",
	func(tx *state.Txn, r *instances.VolumeUpdateRequest) (fsm.None, error) {
		a := volumes.DiskOf(tx, r.InstanceID, r.VolumeID)
		if a == nil {
			return fsm.None{}, instances.NotAttached(r.InstanceID, r.VolumeID)
		}
		if err := jobs.MayGoWithInstance(tx, r.InstanceID, string(r.VolumeID)); err != nil && r.DeleteOnTermination {
			return fsm.None{}, err
		}
		volumes.UpdateDisk(tx, a, r.Now, func(d *volumes.Disk) { d.DeleteOnTermination = r.DeleteOnTermination })
		return fsm.None{}, nil
	})

// InstanceVolumesSnapshot takes a snapshot of every volume of an instance, and creates the image that
// names them.
var InstanceVolumesSnapshot = fsm.RegisterOnce(360, "instance-volumes-snapshot",
	func(tx *state.Txn, r *instances.VolumesSnapshotRequest) (fsm.None, error) {
		ins := instances.GetInstance(tx, r.Action.InstanceID)
		if ins == nil || ins.Deleted() {
			return fsm.None{}, instances.NotFound(r.Action.InstanceID)
		}
		if err := cmp.Or(operation.Of(instances.OpSnapshot).Check(ins), images.WithinImageLimits(r.Image.ProjectID,
			images.GetImageUsage(tx, r.Image.ProjectID), r.ImageLimits, images.Made)); err != nil {
			return fsm.None{}, err
		}
		freeze, err := needsFreeze(tx, ins, r)
		if err != nil {
			return fsm.None{}, err
		}
		for _, s := range r.Snapshots {
			made, err := volumes.CreateSnapshot(tx, &volumes.SnapshotCreateRequest{Snapshot: s, InUse: true,
				RequestID: r.Action.RequestID, Now: r.Now})
			if err != nil {
				return fsm.None{}, err
			} else if freeze {
				volumes.HoldSnapshot(tx, made, ins.ID, r.Now)
			}
		}
		images.PutImage(tx, &r.Image)
		if !freeze {
			recordAction(tx, r.Action, r.Now)
			return fsm.None{}, nil
		}
		r.Action.Args.PriorVM, r.Action.Args.Freeze = ins.VM, true
		_, err = begin(tx, ins, r.Action, r.Now)
		return fsm.None{}, err
	})

// needsFreeze reports whether the guest is to freeze its file systems, or to stop, for the snapshots of its volumes.
// It returns an error if the guest must, but cannot now.
func needsFreeze(tx *state.Txn, ins *instances.Instance, r *instances.VolumesSnapshotRequest) (bool, error) {
	if r.Action.Args.Reboot && ins.VM == instances.VMActive {
		t := operation.Of(instances.OpSnapshot)
		return true, cmp.Or(checkReady(tx, ins, t), notBusy(tx, ins, t))
	}
	external := len(r.Snapshots) == 0 // their snapshots were requested before
	if ins.VM != instances.VMActive || !ins.MayQuiesce() || external || !settings.Reached(tx, fsm.FormatStores) {
		return false, nil
	}
	t := operation.Of(instances.OpSnapshot)
	err := cmp.Or(checkReady(tx, ins, t), notBusy(tx, ins, t))
	if err == nil && instances.GetHost(tx, ins.HostID).Format < fsm.FormatStores {
		err = structs.Errorf(structs.KindConflict, "The host of instance %s cannot freeze it before an upgrade.",
			ins.ID)
	}
	if ins.MustQuiesce() {
		return err == nil, err
	}
	return err == nil, nil
}

// settleSnapshots lets the snapshots that wait for an operation's freeze begin, when that has ended. If the
// operation fails for a guest that must freeze or stop, its image and the snapshots that still wait are removed.
func settleSnapshots(tx *state.Txn, op *instances.Operation, now structs.Time) {
	failed := op.Status != instances.OpRunning && op.Status != instances.OpSucceeded
	switch {
	case !op.Args.Freeze:
	case op.Status == instances.OpRunning && (op.Step == instances.StepFreeze || op.Step == instances.StepStop):
	case failed && op.Error != instances.EndedByRestore &&
		(op.Args.Reboot || instances.GetInstance(tx, op.InstanceID).MustQuiesce()):
		volumes.DropSnapshots(tx, op.InstanceID, now)
		images.DropImage(tx, op.Args.NewImageID)
	default:
		volumes.ReleaseSnapshots(tx, op.InstanceID, now)
	}
}

// checkDiskChange returns the instance if its volumes may be changed now.
func checkDiskChange(tx *state.Txn, r *instances.VolumeRequest,
	k instances.OperationKind) (*instances.Instance, error) {
	ins := instances.GetInstance(tx, r.InstanceID)
	switch {
	case ins == nil || ins.Deleted():
		return nil, instances.NotFound(r.InstanceID)
	case ins.Locked && !r.Admin:
		return nil, locked(ins)
	case ins.VM == instances.VMShelvedOffloaded:
		return ins, operation.Of(k).Check(ins)
	}
	return ins, checkReady(tx, ins, operation.Of(k))
}

// addDisks gives a new instance its volumes.
func addDisks(tx *state.Txn, ins *instances.Instance, specs []volumes.DiskSpec, requestID string,
	now structs.Time) error {
	for i := range specs {
		err := jobs.MayGoWithInstance(tx, ins.ID, string(specs[i].VolumeID))
		if err != nil && specs[i].Disk.DeleteOnTermination {
			return err
		}
		if _, err := volumes.AddDisk(tx, ins.ForVolumes(), &specs[i], requestID, now); err != nil {
			return err
		}
	}
	return nil
}

// changeNextDisk completes the pending attachments of an idle instance, or begins the next operation on
// one of its volumes. Every command that ends an operation calls it.
func changeNextDisk(tx *state.Txn, id structs.InstanceID, now structs.Time) {
	for _, listed := range slices.Collect(volumes.InstanceDisks(tx, id)) {
		ins, a := instances.GetInstance(tx, id), volumes.GetAttachment(tx, listed.ID)
		switch {
		case a == nil || ins.Occupied(tx):
		case ins.HostID == "" && ins.LaunchedAt.IsZero(): // its build was cancelled
			volumes.RemoveDisk(tx, a, false, now)
		case a.Disk.Pending.Swaps():
			if maySwap(tx, a) {
				beginDiskChange(tx, ins, a, instances.OpSwapVolume, now)
			}
		case a.Disk.Pending != nil && a.Disk.Pending.Detach:
			beginDiskChange(tx, ins, a, instances.OpDetachVolume, now)
		case a.Disk.Pending != nil:
			beginDiskChange(tx, ins, a, instances.OpAttachVolume, now)
		case a.Status == volumes.AttachmentAttaching: // a new guest has the volume, or may have it
			volumes.CompleteDisk(tx, a, now)
			changeNextDisk(tx, id, now)
			return
		case a.Volume(tx).SizeGiB > a.Disk.SizeGiB:
			beginDiskChange(tx, ins, a, instances.OpExtendVolume, now)
		}
	}
}

// beginDiskChange begins an operation on a volume of an instance. If the state of the instance does
// not allow that, an attachment or detachment is given up, and a growth or swap waits.
func beginDiskChange(tx *state.Txn, ins *instances.Instance, a *volumes.Attachment, k instances.OperationKind,
	now structs.Time) {
	if err := checkReady(tx, ins, operation.Of(k)); err != nil {
		if a.Disk.Pending != nil && !a.Disk.Pending.Swap {
			volumes.FailDisk(tx, a, "the instance or its host is not ready for it any more", err.Error(), now)
		}
		return
	}
	derived := uuids.Derive(uuids.OID, fmt.Sprintf("%s/%s/%d/%d", a.ID, k, a.ModifyIndex, now))
	op := instances.Operation{ID: structs.OperationID(derived), InstanceID: ins.ID, ProjectID: ins.ProjectID,
		UserID: ins.UserID, RequestID: "req-" + derived, Kind: k,
		Args: instances.OperationArgs{PriorVM: ins.VM, VolumeID: a.VolumeID}}
	if p := a.Disk.Pending; p != nil {
		op.UserID, op.RequestID = p.UserID, p.RequestID
	} else { // a growth is tried once, as in Nova
		size := a.Volume(tx).SizeGiB
		volumes.UpdateDisk(tx, a, now, func(d *volumes.Disk) { d.SizeGiB = size })
	}
	_, _ = begin(tx, ins, op, now) // the kind has a table
}

// settleDisks applies the end of an operation to the volumes of its instance.
func settleDisks(tx *state.Txn, op *instances.Operation, now structs.Time) {
	t, succeeded := operation.Of(op.Kind), op.Status == instances.OpSucceeded
	// After a restore, the guest may have been built and may have used its volumes since.
	if t.Creates && op.Status == instances.OpFailed && op.Error != instances.EndedByRestore {
		volumes.ReleaseInstance(tx, op.InstanceID, true, now)
	}
	if !t.ChangesDisk {
		return
	}
	switch a := volumes.DiskOf(tx, op.InstanceID, op.Args.VolumeID); {
	case a == nil || a.Disk.Pending == nil:
	case a.Disk.Pending.Swap:
		settleSwap(tx, a, op, now)
	case !succeeded:
		volumes.FailDisk(tx, a, publicCause(op), op.Error, now)
		if op.ErrorKind == structs.KindNotFound {
			volumes.Suspect(tx, a.VolumeID, now)
		}
	case a.Disk.Pending.Detach:
		volumes.RemoveDisk(tx, a, false, now)
	default:
		volumes.CompleteDisk(tx, a, now)
	}
}
