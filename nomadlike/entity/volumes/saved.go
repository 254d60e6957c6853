package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// This file connects volumes to the backups in targets. Those of backup.go are Cinder's.

// SavedDisk names a disk of a backup in a target, or of a kept orphan.
type SavedDisk struct {
	BackupID structs.InstanceBackupID `codec:"b"`
	Index    int                      `codec:"i,omitempty"`
	// KeptID replaces BackupID for a disk that a host has kept. If the orphan is gone, the creation fails.
	KeptID string `codec:"k,omitempty" since:"19"`
}

// check returns an error unless the disk can be read. d may be nil.
func (d *SavedDisk) check(r state.Reader) error {
	if d == nil || d.KeptID != "" {
		return nil
	}
	return backups.CheckRestorable(r, d.BackupID)
}

// ReadsSaved reports whether a volume is being created from a backup.
func ReadsSaved(r state.Reader, id structs.InstanceBackupID) bool {
	return volumeTable.First(r, "backup", string(id)) != nil
}

// ReadsKept reports whether a volume is being created from a disk of a kept orphan.
func ReadsKept(r state.Reader, id string) bool { return volumeTable.First(r, "backup", id) != nil }

// BeingRestored reports whether a volume is being created from a disk in a backup target.
func (v *Volume) BeingRestored() bool { return v.creating() && v.Jobs[0].Saved != nil }

// Idle reports whether a volume has no work, so that BeginSave need not wait.
func (v *Volume) Idle() bool {
	return len(v.Jobs) == 0 && v.Move == nil && v.Migration != MigrationRunning
}

// BeginSave gives an idle volume without a guest the job that makes a backup.
func BeginSave(tx *state.Txn, id structs.VolumeID, backup structs.InstanceBackupID, now structs.Time) error {
	v, err := edit(tx, id)
	if err != nil {
		return err
	}
	if !v.Idle() || len(v.Hosts) > 0 || v.NoData {
		return structs.Errorf(structs.KindConflict, "volume %s is in use, or has no data", id)
	}
	v.enqueue(Job{Kind: JobSave, Saved: &SavedDisk{BackupID: backup}})
	dispatch(tx, v, now)
	return nil
}

// hasWork reports whether a volume has a job for which other work must wait.
func (v *Volume) hasWork() bool {
	return slices.ContainsFunc(v.Jobs, func(j Job) bool { return j.Kind != JobSave })
}

var errWanted = publicError(structs.KindConflict, "other work on the volume has begun")

// yieldSave cancels the JobSave of a volume that is wanted for anything else.
func (v *Volume) yieldSave(tx *state.Txn, now structs.Time) {
	if len(v.Jobs) == 0 || v.Jobs[0].Kind != JobSave {
		return
	}
	if v.hasWork() || v.Move != nil || v.Migration == MigrationRunning || len(v.Hosts) > 0 {
		saved(tx, v, &v.Jobs[0], errWanted, now)
		v.Jobs = append([]Job(nil), v.Jobs[1:]...)
	}
}

// saved ends the record of a backup, unless its host has completed it.
func saved(tx *state.Txn, _ *Volume, j *Job, err *structs.Error, _ structs.Time) {
	status, cause := backups.Failed, "the store or the target has failed; an administrator sees why"
	switch err {
	case nil:
		err = publicError(structs.KindInternal, "the host has sent no manifest")
	case errWanted, errDeleted, errRestored:
		status = backups.Cancelled
	}
	if err.Reason == reasonPublic {
		cause = err.Message
	}
	backups.End(tx, j.Saved.BackupID, status, err.Message, cause)
}

// Lost reports whether the data of a volume is gone, or is only on hosts that gone accepts. That of a shared store
// does not depend on hosts.
func (v *Volume) Lost(gone func(structs.HostID) bool) bool {
	if v.Shared != "" || v.Status == Deleting || v.Move != nil || v.creating() {
		return false
	}
	return v.NoData || !slices.ContainsFunc(v.Copies, func(c Copy) bool { return !gone(c.HostID) })
}

// NeverCreated reports whether a volume has no data because its creation has failed.
func (v *Volume) NeverCreated() bool { return v.NoData && (v.Store == "" || len(v.Copies) > 0) }

// Renew creates a lost volume again from a disk of sizeGiB in a backup. It keeps its id, key and attachments.
func Renew(tx *state.Txn, v *Volume, from *SavedDisk, sizeGiB int64, requestID string, now structs.Time) error {
	if err := from.check(tx); err != nil {
		return err
	}
	v = v.Copy()
	for len(v.Jobs) > 0 {
		endJob(tx, v, publicError(structs.KindUnavailable, "its data was lost"), now)
	}
	for _, s := range slices.Collect(VolumeSnapshots(tx, v.ID)) {
		setSnapshotStatus(tx, s.ID, Error, now)
	}
	v.overrule(tx)
	if !v.NeverCreated() && settings.Reached(tx, fsm.FormatKeeping) {
		v.Renewed = v.Generation
		setPassphrase(tx, asideKey(v.ID), passphrase(tx, v.ID))
	}
	v.Copies, v.Engine = nil, ""
	v.Status, v.Migration = Creating, ""
	v.SizeGiB, v.Unmeasured = max(v.SizeGiB, sizeGiB), false
	v.NoData, v.RevertFailed = false, false
	v.enqueue(Job{Kind: JobCreate, Saved: from, Zone: v.Zone, RequestID: requestID})
	if err := schedule(tx, v, ""); err != nil {
		return err
	}
	dispatch(tx, v, now)
	return nil
}
