package volumes

import (
	"cmp"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Backup is a copy of a volume outside its store. Its data is a hidden, protected image without a
// project, so that it is stored and sent to hosts as images are.
type Backup struct {
	structs.Meta
	ID          structs.BackupID   `codec:"id"`
	VolumeID    structs.VolumeID   `codec:"v"`             // may be gone
	SnapshotID  structs.SnapshotID `codec:"sid,omitempty"` // that was copied in place of the volume
	UserID      structs.UserID     `codec:"u"`
	Name        *string            `codec:"n,omitempty"`
	Description *string            `codec:"d,omitempty"`
	Container   *string            `codec:"ct,omitempty"`
	Metadata    map[string]string  `codec:"md,omitempty"`
	Zone        string             `codec:"z,omitempty"`
	KeyID       string             `codec:"key,omitempty"` // removed unless the volume is encrypted

	// The state sets the other fields, most of them from the volume.
	ProjectID structs.ProjectID    `codec:"p"`
	TypeID    structs.VolumeTypeID `codec:"ty"` // may be gone
	Status    Status               `codec:"s"`
	SizeGiB   int64                `codec:"sz"`
	Volume    Attributes           `codec:"a"`
	// ParentID is the previous backup of an incremental one.
	ParentID   structs.BackupID `codec:"par,omitempty"`
	FailReason string           `codec:"why,omitempty"`
	DataAt     structs.Time     `codec:"at"`
	CreatedAt  structs.Time     `codec:"created"`
	UpdatedAt  structs.Time     `codec:"updated"`
	// Staged is constant; nil unless the backup only carries a snapshot to another volume.
	Staged *Staged `codec:"stg,omitempty"`
}

// ImageID returns the image that has the backup's data.
func (b *Backup) ImageID() structs.ImageID { return structs.ImageID(b.ID) }

// IsBackupData reports whether an image has the data or the index of a backup, or is going to get it.
func IsBackupData(r state.Reader, i *images.Image) bool {
	return i.ProjectID == "" && GetBackup(r, structs.BackupID(cmp.Or(i.Properties[indexOf], string(i.ID)))) != nil
}

// Require returns Cinder's refusal unless the backup has one of the statuses.
func (b *Backup) Require(action string, allowed ...Status) error {
	return requireStatus("backup", string(b.ID), b.Status, action, allowed)
}

func (b *Backup) source(r state.Reader) source {
	return source{"backup", b.SizeGiB, true, passphrase(r, b.ID), b.Volume.Bootable, b.Volume.ImageMetadata}
}

var backupTable = state.NewTable("volume_backups", func(v *Backup) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *Backup, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("volume", func(v *Backup, keys *state.Keys) {
		keys.Add(string(v.VolumeID), state.NewestFirst(v.CreatedAt))
	}))

// GetBackup returns a backup, or nil.
func GetBackup(r state.Reader, id structs.BackupID) *Backup { return backupTable.Get(r, string(id)) }

// Backups iterates over all backups.
func Backups(r state.Reader) iter.Seq[*Backup] { return backupTable.All(r) }

// ProjectBackups iterates over the backups of a project, newest first.
func ProjectBackups(r state.Reader, p structs.ProjectID) iter.Seq[*Backup] {
	return backupTable.Scan(r, "project", string(p))
}

// HasIncrements reports whether a backup is the parent of another.
func HasIncrements(r state.Reader, b *Backup) bool {
	for other := range backupTable.Scan(r, "volume", string(b.VolumeID)) {
		if other.ParentID == b.ID {
			return true
		}
	}
	return false
}

// setBackupStatus ignores a missing backup.
func setBackupStatus(tx *state.Txn, id structs.BackupID, status Status, reason string, now structs.Time) {
	if old := GetBackup(tx, id); old != nil {
		b := *old
		b.Status, b.FailReason, b.UpdatedAt = status, reason, now
		backupTable.Put(tx, &b)
	}
}

// BackupCreateRequest backs up a volume, or the snapshot that Backup names. InUse allows it for an
// attached volume. Incremental needs an earlier backup.
type BackupCreateRequest struct {
	Action
	Backup      Backup `codec:"b"`
	InUse       bool   `codec:"iu,omitempty"`
	Incremental bool   `codec:"inc,omitempty"`
	// Owner is the project that gets the backup; "" is that of the volume.
	Owner structs.ProjectID `codec:"own,omitempty"`
}

// BackupCreate makes a backup.
var BackupCreate = registerAction(308, "volume-backup-create",
	func(tx *state.Txn, v *Volume, r *BackupCreateRequest) error {
		b := &r.Backup
		if GetBackup(tx, b.ID) != nil || images.GetImage(tx, b.ImageID()) != nil {
			return structs.Errorf(structs.KindConflict, "Backup %s exists already.", b.ID)
		}
		b.VolumeID, b.ProjectID, b.TypeID, b.SizeGiB, b.Volume = v.ID, v.ProjectID, v.TypeID, v.SizeGiB, v.Attributes
		b.Status, b.Zone, b.DataAt, b.CreatedAt, b.UpdatedAt = Creating, cmp.Or(b.Zone, v.Zone), r.Now, r.Now, r.Now
		b.ProjectID = cmp.Or(r.Owner, b.ProjectID)
		if !v.Encrypted {
			b.KeyID = ""
		}
		if err := chooseBackupData(tx, v, r); err != nil {
			return err
		}
		if r.Incremental {
			if b.ParentID = chooseParent(tx, b); b.ParentID == "" {
				return Invalid("backup", "No backups available to do an incremental backup.")
			}
		}
		if err := checkQuota(tx, b.ProjectID, b.charge()); err != nil {
			return err
		}
		beginBackup(tx, v, b, r.RequestID)
		if settings.Reached(tx, fsm.FormatGroups) {
			b.queueImage(tx, indexID(b.ID), "raw", map[string]string{indexOf: string(b.ID)})
		}
		return nil
	})

// beginBackup stores a new backup, and gives a copy of its volume the job that fills it.
func beginBackup(tx *state.Txn, v *Volume, b *Backup, requestID string) {
	addUsage(tx, b.ProjectID, b.charge(), 1)
	backupTable.Put(tx, b)
	setPassphrase(tx, b.ID, passphrase(tx, v.ID))
	b.queueImage(tx, b.ImageID(), "qcow2", nil)
	v.enqueue(Job{Kind: JobBackup, BackupID: b.ID, ImageID: b.ImageID(), SnapshotID: b.SnapshotID,
		RequestID: requestID})
}

func (b *Backup) queueImage(tx *state.Txn, id structs.ImageID, format string, properties map[string]string) {
	images.PutImage(tx, b.newImage(id, format, properties))
}

// newImage returns the image for the data or the index of a backup, without its data.
func (b *Backup) newImage(id structs.ImageID, format string, properties map[string]string) *images.Image {
	return &images.Image{ID: id, Name: "backup of volume " + string(b.VolumeID), Visibility: "private",
		Status: images.ImageQueued, DiskFormat: format, ContainerFormat: "bare", Protected: true, Hidden: true,
		Properties: properties, CreatedAt: b.CreatedAt, UpdatedAt: b.CreatedAt}
}

// chooseBackupData gives the status backing-up to the volume or snapshot that is copied.
func chooseBackupData(tx *state.Txn, v *Volume, r *BackupCreateRequest) error {
	b := &r.Backup
	if b.SnapshotID == "" {
		if v.Status == InUse && !r.InUse {
			return Invalid("volume", "Backing up an in-use volume must use the force flag.")
		}
		err := v.Require("back it up", Available, InUse)
		v.Status = BackingUp
		return err
	}
	s := GetSnapshot(tx, b.SnapshotID)
	if s == nil || s.VolumeID != v.ID {
		return Invalid("volume", "Volume %s has no snapshot %s.", v.ID, b.SnapshotID)
	}
	b.SizeGiB, b.DataAt = s.SizeGiB, s.CreatedAt
	setSnapshotStatus(tx, s.ID, BackingUp, r.Now)
	return s.Require("back it up", Available)
}

func backedUp(tx *state.Txn, _ *Volume, j *Job, err *structs.Error, now structs.Time) {
	b := GetBackup(tx, j.BackupID)
	if b != nil && b.Staged != nil {
		endStaging(tx, b, err, now)
		return
	}
	if s := GetSnapshot(tx, j.SnapshotID); s != nil && s.Status == BackingUp {
		setSnapshotStatus(tx, s.ID, Available, now)
	}
	complete := withData(tx, j.ImageID) != nil
	if !complete || withData(tx, indexID(j.BackupID)) == nil {
		images.DropImage(tx, indexID(j.BackupID))
	}
	if complete {
		setBackupStatus(tx, j.BackupID, Available, "", now)
		return
	}
	images.DropImage(tx, j.ImageID)
	setBackupStatus(tx, j.BackupID, Error, publicCause(err), now)
}

// BackupRestoreRequest overwrites an existing volume with a backup.
type BackupRestoreRequest struct {
	Action
	BackupID structs.BackupID `codec:"b"`
}

// BackupRestore restores a backup to an existing volume. VolumeCreate restores one to a new volume.
var BackupRestore = registerAction(309, "volume-backup-restore",
	func(tx *state.Txn, v *Volume, r *BackupRestoreRequest) error {
		b := GetBackup(tx, r.BackupID)
		if b == nil {
			return NotFound("Backup", r.BackupID)
		}
		from := b.source(tx)
		if err := cmp.Or(b.Require("restore it", Available), v.Require("restore a backup to it", Available),
			checkUnread(tx, v), v.inherit(from)); err != nil {
			return err
		}
		if v.needsOwnKey(tx, from) {
			return Invalid("volume", "Volume %s has another key than the backup, and snapshots that need it. "+
				"Restore the backup to a new volume.", v.ID)
		}
		setBackupStatus(tx, b.ID, Restoring, "", r.Now)
		v.Status = RestoringBackup
		v.enqueue(Job{Kind: JobRestore, BackupID: b.ID, ImageID: b.ImageID(), RequestID: r.RequestID})
		return nil
	})

// needsOwnKey reports whether the data of a source would replace a key that something still depends on.
func (v *Volume) needsOwnKey(r state.Reader, from source) bool {
	return string(from.passphrase) != string(passphrase(r, v.ID)) && checkUnused(r, v, false) != nil
}

func restored(tx *state.Txn, v *Volume, j *Job, err *structs.Error, now structs.Time) {
	if err == nil { // otherwise the volume may still have its old data
		setPassphrase(tx, v.ID, passphrase(tx, j.BackupID))
	}
	setBackupStatus(tx, j.BackupID, Available, "", now)
}

// BackupDeleteRequest deletes a backup that is not the parent of another. Force allows any status.
type BackupDeleteRequest struct {
	ID    structs.BackupID `codec:"id"`
	Force bool             `codec:"f,omitempty"`
}

// BackupDelete deletes a backup at once.
var BackupDelete = fsm.RegisterOnce(310, "volume-backup-delete",
	func(tx *state.Txn, r *BackupDeleteRequest) (fsm.None, error) {
		b := GetBackup(tx, r.ID)
		if b == nil {
			return fsm.None{}, NotFound("Backup", r.ID)
		}
		if err := b.Require("delete it", Available, Error); err != nil && !r.Force {
			return fsm.None{}, err
		}
		if volumeTable.First(tx, "backup", string(b.ID)) != nil {
			return fsm.None{}, Invalid("backup", "Backup %s is being restored. Delete it when that has ended.", b.ID)
		}
		if HasIncrements(tx, b) {
			return fsm.None{}, Invalid("backup", "Incremental backups exist for this backup.")
		}
		removeBackup(tx, b)
		return fsm.None{}, nil
	})

func removeBackup(tx *state.Txn, b *Backup) {
	backupTable.Delete(tx, string(b.ID))
	keyTable.Delete(tx, string(b.ID))
	addUsage(tx, b.ProjectID, b.charge(), -1)
	images.DropImage(tx, b.ImageID())
	images.DropImage(tx, indexID(b.ID))
	v := GetVolume(tx, b.VolumeID)
	if v != nil && v.IsDirect(tx) && !v.hasBackups(tx) && settings.Reached(tx, fsm.FormatLocality) {
		v = v.Copy()
		v.LastJob++ // so that its host gets a new assignment, which has a borrower
		putVolume(tx, v, v.UpdatedAt)
	}
}

// BackupUpdateRequest changes the record of a backup. The status available is KindInvalid for a
// backup without data.
type BackupUpdateRequest struct {
	ID     structs.BackupID `codec:"id"`
	Edit   Edit             `codec:"e"`
	Status Status           `codec:"s,omitempty"` // "" keeps it
	Now    structs.Time     `codec:"now"`
}

// BackupUpdate changes the record of a backup and returns it.
var BackupUpdate = register(327, "volume-backup-update", func(tx *state.Txn, r *BackupUpdateRequest) (*Backup, error) {
	old := GetBackup(tx, r.ID)
	if old == nil {
		return nil, NotFound("Backup", r.ID)
	}
	b := *old
	if img := images.GetImage(tx, b.ImageID()); r.Status == Available && (img == nil || !img.HasData()) {
		return nil, Invalid("backup", "Backup %s has no data, so it cannot be available.", b.ID)
	}
	if err := r.Edit.apply(&b.Name, &b.Description, &b.Metadata); err != nil {
		return nil, err
	}
	b.Status, b.UpdatedAt = cmp.Or(r.Status, b.Status), r.Now
	backupTable.Put(tx, &b)
	return &b, nil
})
