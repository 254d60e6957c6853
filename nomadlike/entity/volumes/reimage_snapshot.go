package volumes

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A snapshot reaches an existing volume as a backup, because the two may share neither host nor store. The
// volume's job waits until the backup has its data, and removes the backup at its end.

// Staged names the volume that waits for a backup.
type Staged struct {
	VolumeID structs.VolumeID `codec:"v"`
	// Broken says that the volume had the status error.
	Broken bool `codec:"b,omitempty"`
}

// stageSnapshot begins to overwrite a copy of a volume with the snapshot of a request.
func stageSnapshot(tx *state.Txn, v *Volume, r *ReimageRequest) error {
	var origin Job
	from, err := originOf(tx, Origin{SnapshotID: r.SnapshotID}, &origin)
	// The volume inherits only after a success.
	if err := cmp.Or(err, checkOverwrite(tx, v), checkUnread(tx, v), v.Copy().inherit(from)); err != nil {
		return err
	}
	if v.needsOwnKey(tx, from) {
		return Invalid("volume", "Volume %s has another key than the image's snapshot, and snapshots or attachments "+
			"that need it. Create a new volume from the image.", v.ID)
	}
	holder := v
	if origin.SourceID != v.ID {
		holder = GetVolume(tx, origin.SourceID).Copy()
	}
	b := &Backup{ID: r.BackupID, VolumeID: holder.ID, SnapshotID: r.SnapshotID, ProjectID: v.ProjectID,
		UserID: v.UserID, Name: new("image for volume " + string(v.ID)), Zone: holder.Zone, TypeID: holder.TypeID,
		Status: Creating, SizeGiB: from.sizeGiB, Volume: Attributes{Bootable: true, ImageMetadata: from.imageMetadata},
		DataAt: r.Now, CreatedAt: r.Now, UpdatedAt: r.Now, Staged: &Staged{VolumeID: v.ID, Broken: v.Status == Error}}
	beginBackup(tx, holder, b, r.RequestID)
	if holder.ID != v.ID {
		dispatch(tx, holder, r.Now)
	}
	if GetBackup(tx, b.ID).Status == Error {
		return Invalid("snapshot", "The data of snapshot %s cannot be reached now.", r.SnapshotID)
	}
	v.Status = Downloading
	v.enqueue(Job{Kind: JobReimage, BackupID: b.ID, ImageID: b.ImageID(), RequestID: r.RequestID})
	return nil
}

// awaitsStaging reports whether the job cannot begin, because its backup is still being written.
func (j *Job) awaitsStaging(r state.Reader) bool {
	if j.Kind != JobReimage {
		return false
	}
	b := GetBackup(r, j.BackupID)
	return b != nil && b.Status == Creating
}

// endStaging lets the job that waits for a backup begin. Without the data it fails before it writes. The backup
// never becomes available, so nothing else comes to depend on it.
func endStaging(tx *state.Txn, b *Backup, err *structs.Error, now structs.Time) {
	if withData(tx, b.ImageID()) != nil {
		setBackupStatus(tx, b.ID, Restoring, "", now)
	} else {
		images.DropImage(tx, b.ImageID())
		setBackupStatus(tx, b.ID, Error, publicCause(err), now)
	}
	waiting := GetVolume(tx, b.Staged.VolumeID)
	if waiting != nil && waiting.ID != b.VolumeID { // hosts get new assignments only for records that change
		putVolume(tx, waiting.Copy(), now)
	}
}

// reimaged removes the backup of a job, if it has one.
func reimaged(tx *state.Txn, v *Volume, j *Job, err *structs.Error, _ structs.Time) {
	b := GetBackup(tx, j.BackupID)
	if b == nil {
		return
	}
	unwritten := withData(tx, j.ImageID) == nil && err != errRestored // a lost history may have written
	switch {
	case err == nil:
		v.Bootable, v.ImageMetadata = b.Volume.Bootable, b.Volume.ImageMetadata
		setPassphrase(tx, v.ID, passphrase(tx, b.ID))
	case unwritten && !b.Staged.Broken && v.Status == Error:
		v.Status = attachedStatus(tx, v.ID)
	}
	removeBackup(tx, b)
}
