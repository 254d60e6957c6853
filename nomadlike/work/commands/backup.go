package commands

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// BackupRequest begins a backup. It is KindQuota past a limit, and that of an instance is refused like an
// OperationCreateRequest.
type BackupRequest struct {
	Operation instances.Operation `codec:"o"` // only for an instance
	// ServerID has the target. It is asked first to save the cloud.
	ServerID structs.ServerID `codec:"srv,omitempty"`
	Backup   backups.Backup   `codec:"b"`
	Quota    *int64           `codec:"q"` // bytes for each project; nil is no limit
}

// BackupBegin applies a BackupRequest.
var BackupBegin = fsm.RegisterOnce(980, "backup-begin", func(tx *state.Txn, r *BackupRequest) (fsm.None, error) {
	if err := backups.Begin(tx, r.Backup, r.Quota); err != nil {
		return fsm.None{}, err
	}
	switch r.Backup.Kind {
	case backups.KindCloud:
		backups.PreferServer(tx, r.Backup.Key, r.ServerID)
		return fsm.None{}, nil
	case backups.KindVolume:
		return fsm.None{}, volumes.BeginSave(tx, structs.VolumeID(r.Backup.SourceID), r.Backup.ID, r.Backup.CreatedAt)
	}
	_, err := applyOperationCreate(tx, &instances.OperationCreateRequest{Operation: r.Operation,
		Now: r.Backup.CreatedAt})
	return fsm.None{}, err
})

// BackupDeleteRequest begins to delete a backup. It is KindConflict while the backup is made or restored.
type BackupDeleteRequest struct {
	ID structs.InstanceBackupID `codec:"id"`
	// Forget removes only the record.
	Forget bool `codec:"f,omitempty"`
}

// BackupDelete applies a BackupDeleteRequest.
var BackupDelete = fsm.RegisterOnce(983, "backup-delete",
	func(tx *state.Txn, r *BackupDeleteRequest) (fsm.None, error) {
		for op := range instances.ActiveOperations(tx) {
			if op.Args.Restore != nil && op.Args.Restore.BackupID == r.ID {
				return fsm.None{}, structs.Errorf(structs.KindConflict, "backup %s is being restored", r.ID)
			}
		}
		if volumes.ReadsSaved(tx, r.ID) {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "backup %s is being restored to a volume", r.ID)
		}
		for _, id := range incompleteFrom(tx, r.ID) {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "instance %s needs backup %s to complete its "+
				"restore: do that, or delete the instance", id, r.ID)
		}
		return fsm.None{}, backups.Discard(tx, r.ID, r.Forget)
	})

// TakeOverRequest makes this cloud the writer of its backup targets, image buckets and shared volume stores.
type TakeOverRequest struct {
	// Since must be later than the date of any other copy of the cloud that has written to a target.
	Since structs.Time `codec:"s"`
}

// TakeOver applies a TakeOverRequest.
var TakeOver = fsm.RegisterOnce(1100, "take-over", func(tx *state.Txn, r *TakeOverRequest) (fsm.None, error) {
	backups.TakeOver(tx, r.Since)
	volumes.ResumeShared(tx)
	return fsm.None{}, nil
}).Since(fsm.FormatKeeping)

// checkBackupWork refuses a backup, restore, export or import that could not work, and accepts all other operations.
func checkBackupWork(tx state.Reader, ins *instances.Instance, op *instances.Operation) error {
	if from := op.Args.Restore; from != nil && from.Import == "" {
		if err := backups.CheckRestorable(tx, from.BackupID); err != nil {
			return err
		}
	}
	if !op.Kind.OpensDisks() {
		return nil
	}
	refuse := func(why string) error {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: %s.", op.Kind, ins.ID, why)
	}
	h := instances.GetHost(tx, ins.HostID)
	if h != nil && !operation.OpensDisks(h) {
		return refuse("its host has an older agent, or a driver that cannot open the disks of guests")
	}
	for a := range volumes.InstanceDisks(tx, ins.ID) {
		if a.Volume(tx).Multiattach && !leavesOut(tx, op, a) {
			return refuse("other instances may write to its multiattach volume " + string(a.VolumeID))
		}
	}
	return nil
}

// leavesOut reports whether a backup or restore does not touch a multiattach volume. A backup needs the root disk.
func leavesOut(r state.Reader, op *instances.Operation, a *volumes.Attachment) bool {
	switch {
	case !settings.Reached(r, fsm.FormatKeeping):
		return false
	case op.Kind == instances.OpSaveBackup:
		return a.Disk.BootIndex != 0
	case op.Kind == instances.OpRestoreBackup:
		return !slices.Contains(op.Args.Restore.Disks, string(a.VolumeID))
	}
	return false
}

// CheckBackup returns what the state of an idle instance, its driver or its volumes has against any backup. A host
// that is down is no such reason.
func CheckBackup(r state.Reader, ins *instances.Instance) error {
	op := &instances.Operation{Kind: instances.OpSaveBackup}
	return cmp.Or(checkBackupWork(r, ins, op), operation.Of(op.Kind).Check(ins))
}

// CheckExport returns what the state of an instance, its host or its volumes has against an export.
func CheckExport(r state.Reader, ins *instances.Instance, op *instances.Operation) error {
	t := operation.Of(op.Kind)
	return cmp.Or(checkBackupWork(r, ins, op), checkReady(r, ins, t), notBusy(r, ins, t))
}

// restoreToNew makes the build of an instance restore a backup to its volumes, which are in the backup's order.
func restoreToNew(tx *state.Txn, ins *instances.Instance, op *instances.Operation, disks []volumes.DiskSpec) error {
	restore := &instances.Restore{BackupID: op.Args.Restore.BackupID, Import: op.Args.Restore.Import}
	for _, d := range disks {
		restore.Disks = append(restore.Disks, string(volumes.GetAttachment(tx, d.AttachmentID).VolumeID))
	}
	ins, op = ins.Copy(), op.Copy()
	op.Args.Restore = restore
	instances.PutOperation(tx, op)
	if restore.Import != "" {
		ins.Incomplete = restore
		instances.PutInstance(tx, ins)
		return nil
	}
	markIncomplete(tx, ins, restore)
	instances.PutInstance(tx, ins)
	return backups.CheckRestorable(tx, restore.BackupID)
}

// markIncomplete keeps an instance from starting, and its backup from being deleted. ins is a copy.
func markIncomplete(tx *state.Txn, ins *instances.Instance, restore *instances.Restore) {
	ids := incompleteFrom(tx, restore.BackupID)
	if !slices.Contains(ids, ins.ID) {
		backups.SetRestoredTo(tx, restore.BackupID, append(ids, ins.ID))
	}
	ins.Incomplete = restore
}

// incompleteFrom returns the instances whose restore from a backup has not completed.
func incompleteFrom(r state.Reader, backup structs.InstanceBackupID) (ids []structs.InstanceID) {
	for _, id := range cmp.Or(backups.Get(r, backup), &backups.Backup{}).RestoredTo {
		ins := instances.GetInstance(r, id)
		if ins != nil && !ins.Deleted() && ins.Incomplete != nil && ins.Incomplete.BackupID == backup {
			ids = append(ids, id)
		}
	}
	return ids
}

// yield cancels the backup of an instance on which another operation begins.
func yield(tx *state.Txn, ins *instances.Instance, next *instances.Operation, now structs.Time) {
	if ins.OperationID != "" && !ins.Occupied(tx) {
		supersede(tx, ins, supersededBy(next), now)
	}
}

// settleBackup applies the end of an operation to the record of its backup.
func settleBackup(tx *state.Txn, op *instances.Operation) {
	if op.Kind != instances.OpSaveBackup {
		return
	}
	status, cause := backups.Failed, TransferCause(op)
	if op.Status == instances.OpCancelled {
		status = backups.Cancelled
	}
	backups.End(tx, structs.InstanceBackupID(op.ID), status, op.Error, cause)
}

// TransferCause words the error of a backup or restore for users.
func TransferCause(op *instances.Operation) string {
	switch {
	case op.Status == instances.OpCancelled:
		return op.Error
	case wasCancelled(op):
		return cancelledCause
	case strings.HasPrefix(op.Error, backups.DamagedText):
		return op.Error
	case op.ErrorKind == structs.KindNotSupported:
		return "its host or the servers lack something that it needs; an administrator sees what"
	case op.ErrorKind == structs.KindNoCapacity:
		return "the target or the host is full"
	case op.ErrorKind == structs.KindUnavailable:
		return "the target or the host was not available"
	case op.ErrorKind == structs.KindTimeout:
		return "it made no progress"
	}
	return "the target or the host has refused; an administrator sees why"
}
