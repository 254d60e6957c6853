package volumes

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Action has the fields of every request for work on an existing volume. A missing volume is
// KindNotFound, and one whose status does not allow the work KindInvalid.
type Action struct {
	VolumeID  structs.VolumeID `codec:"v"`
	RequestID string           `codec:"r"`
	Now       structs.Time     `codec:"now"`
}

// registerAction registers a command that changes a copy of one volume.
func registerAction[Req any, P interface {
	*Req
	action() *Action
}](t fsm.Type, name string, apply func(*state.Txn, *Volume, P) error) fsm.Command[Req, fsm.None] {
	return fsm.RegisterOnce(t, name, func(tx *state.Txn, r *Req) (fsm.None, error) {
		a := P(r).action()
		v, err := edit(tx, a.VolumeID)
		if err != nil {
			return fsm.None{}, err
		}
		if err := apply(tx, v, r); err != nil {
			return fsm.None{}, err
		}
		dispatch(tx, v, a.Now)
		return fsm.None{}, nil
	})
}

func (a *Action) action() *Action { return a }

// DeleteRequest deletes a volume that has no attachment. Cascade deletes its snapshots, too. Force
// allows any status.
type DeleteRequest struct {
	Action
	Cascade bool `codec:"c,omitempty"`
	Force   bool `codec:"f,omitempty"`
	// Retire keeps a volume that has snapshots until they are deleted; see Volume.Retired.
	Retire bool `codec:"ret,omitempty"`
}

// VolumeDelete deletes a volume.
var VolumeDelete = registerAction(301, "volume-delete", func(tx *state.Txn, v *Volume, r *DeleteRequest) error {
	if r.Retire && v.retire(tx) {
		return nil
	}
	r.Cascade = r.Cascade || r.Retire && !keepsSnapshots(tx, v.ID) // those that are being deleted
	if !r.Force {
		if err := v.Require("delete it", Available, Error, ErrorRestoring, ErrorExtending, ErrorManaging); err != nil {
			return err
		}
	}
	if v.Status == ErrorManaging && v.NoData && !r.Force { // the store may have taken the data over nevertheless
		return beginUnmanage(tx, v, r.RequestID)
	}
	if err := cmp.Or(v.CheckUngrouped("delete it"), checkUnused(tx, v, r.Cascade)); err != nil {
		return err
	}
	backsUp := slices.ContainsFunc(v.Jobs, func(j Job) bool { return j.Kind == JobBackup })
	if backsUp && !r.Force && settings.Reached(tx, fsm.FormatStores) {
		return Invalid("volume", "A snapshot of volume %s is being backed up. Try again when that has ended.", v.ID)
	}
	for len(v.Jobs) > 0 { // they would only delay it
		endJob(tx, v, errDeleted, r.Now)
	}
	beginDelete(tx, v, r.RequestID, r.Now)
	return nil
})

// checkUnused refuses the deletion of a volume that something depends on.
func checkUnused(r state.Reader, v *Volume, cascade bool) error {
	for a := range VolumeAttachments(r, v.ID) {
		return Invalid("volume", "Volume %s must not be attached to delete it, but has the attachment %s.", v.ID, a.ID)
	}
	for s := range VolumeSnapshots(r, v.ID) {
		if !cascade {
			return Invalid("volume", "Volume %s must not have snapshots to delete it, but has %s. Delete them "+
				"first, or set cascade.", v.ID, s.ID)
		}
		if err := s.checkUngrouped(); err != nil {
			return err
		}
	}
	return checkUnread(r, v)
}

// checkUnread refuses to delete, overwrite or give away a volume while its data is being copied.
func checkUnread(r state.Reader, v *Volume) error {
	for range Readers(r, v.ID) {
		return Invalid("volume", "Volume %s is being copied to a new volume. Try again when that has ended.", v.ID)
	}
	return nil
}

var errDeleted = publicError(structs.KindInvalid, "the volume was deleted")

// beginDelete gives a volume the job that deletes it. Earlier jobs are cancelled up to a backup.
func beginDelete(tx *state.Txn, v *Volume, requestID string, now structs.Time) {
	if v.Move != nil {
		endMove(tx, v, errDeleted, now)
	}
	for len(v.Jobs) > 0 && v.Jobs[0].Kind != JobBackup {
		endJob(tx, v, errDeleted, now)
	}
	for _, s := range slices.Collect(VolumeSnapshots(tx, v.ID)) {
		setSnapshotStatus(tx, s.ID, Deleting, now)
	}
	if v.Status = Deleting; v.Doubt != nil {
		v.overrule(tx)
	}
	v.enqueue(Job{Kind: JobDelete, RequestID: requestID})
}

// ExtendRequest makes a volume larger. InUse allows it for an attached volume.
type ExtendRequest struct {
	Action
	SizeGiB int64 `codec:"sz"`
	InUse   bool  `codec:"iu,omitempty"`
}

// VolumeExtend grows a volume.
var VolumeExtend = registerAction(302, "volume-extend", func(tx *state.Txn, v *Volume, r *ExtendRequest) error {
	allowed := []Status{Available}
	if r.InUse {
		allowed = append(allowed, InUse)
	}
	if err := v.Require("extend it", allowed...); err != nil {
		return err
	}
	if r.SizeGiB <= v.PromisedGiB() {
		return Invalid("input received", "New size for extend must be greater than current size. "+
			"(current: %d, extended: %d).", v.PromisedGiB(), r.SizeGiB)
	}
	more := r.SizeGiB - v.PromisedGiB()
	if err := cmp.Or(GetType(tx, v.TypeID).CheckSize(r.SizeGiB), checkSize(tx, v.ProjectID, r.SizeGiB),
		checkQuota(tx, v.ProjectID, typeCharge(v.TypeID, QuotaVolumes, 0, more))); err != nil {
		return err
	}
	for _, s := range v.Pools(tx) {
		if !s.hasRoom(more) {
			return Invalid("volume", "The store of volume %s has no room for %d GiB more.", v.ID, more)
		}
	}
	v.Status = Extending
	v.enqueue(Job{Kind: JobGrow, SizeGiB: r.SizeGiB, RequestID: r.RequestID})
	return nil
})

// RevertRequest gives a volume the data of its newest snapshot. As in Cinder, a wrong status of
// either is KindConflict.
type RevertRequest struct {
	Action
	SnapshotID structs.SnapshotID `codec:"s"`
}

// VolumeRevert reverts a volume to a snapshot.
var VolumeRevert = registerAction(303, "volume-revert", func(tx *state.Txn, v *Volume, r *RevertRequest) error {
	s := snapshotTable.First(tx, "volume", string(v.ID))
	switch {
	case s == nil || s.ID != r.SnapshotID:
		return Invalid("input received", "Specified snapshot %s is None or not the latest one of volume %s.",
			r.SnapshotID, v.ID)
	case s.SizeGiB != v.SizeGiB:
		return Invalid("input received", "Volume %s has %d GiB and its snapshot %d GiB (want the same size).", v.ID,
			v.SizeGiB, s.SizeGiB)
	}
	allowed := []Status{Available}
	if v.RevertFailed && !v.NoData && v.Doubt == nil && attachedStatus(tx, v.ID) == Available {
		allowed = append(allowed, Error)
	}
	if err := cmp.Or(v.Require("revert it", allowed...), s.Require("revert to it", Available),
		checkUnread(tx, v)); err != nil {
		return structs.Errorf(structs.KindConflict, "%w", err)
	}
	setSnapshotStatus(tx, s.ID, Restoring, r.Now)
	v.Status, v.RevertFailed = Reverting, v.Status == Error
	v.enqueue(Job{Kind: JobRevert, SnapshotID: s.ID, RequestID: r.RequestID})
	return nil
})

// ReimageRequest overwrites a volume with an image. Reserved allows it for a reserved volume. A
// volume with several attachments is KindConflict.
type ReimageRequest struct {
	Action
	ImageID  structs.ImageID `codec:"i"`
	Reserved bool            `codec:"res,omitempty"`
	// SnapshotID has the data of an image that only lists snapshots. BackupID is then a new id.
	SnapshotID structs.SnapshotID `codec:"s,omitempty"`
	BackupID   structs.BackupID   `codec:"b,omitempty"`
}

// VolumeReimage writes an image to a volume.
var VolumeReimage = registerAction(304, "volume-reimage", func(tx *state.Txn, v *Volume, r *ReimageRequest) error {
	allowed := []Status{Available, Error}
	if r.Reserved {
		allowed = append(allowed, Reserved)
	}
	if err := v.Require("reimage it", allowed...); err != nil {
		return err
	}
	if len(v.Hosts) > 0 {
		return Invalid("volume", "An instance uses volume %s. Rebuild the instance to change its image.", v.ID)
	}
	if r.SnapshotID != "" {
		return stageSnapshot(tx, v, r)
	}
	v.Status = Downloading
	v.enqueue(Job{Kind: JobReimage, ImageID: r.ImageID, RequestID: r.RequestID})
	return takeImage(tx, v, r.ImageID)
})

// checkOverwrite refuses to write an image to a volume that is shared or has no storage.
func checkOverwrite(r state.Reader, v *Volume) error {
	if len(slices.Collect(VolumeAttachments(r, v.ID))) > 1 {
		return structs.Errorf(structs.KindConflict, "Cannot re-image a volume which is attached to more than one server.")
	}
	if v.NoData {
		return Invalid("volume", "Volume %s could not be created. Delete it and create another.", v.ID)
	}
	return nil
}

// takeImage checks that an image can be written to a volume, and gives the volume its metadata.
func takeImage(r state.Reader, v *Volume, image structs.ImageID) error {
	from, err := imageSource(r, image)
	if err := cmp.Or(checkOverwrite(r, v), err, checkUnread(r, v)); err != nil {
		return err
	}
	return v.inherit(from)
}

// UploadRequest copies a volume to a new image, whose record is created with the status queued. An
// exceeded limit of images is KindTooLarge.
type UploadRequest struct {
	Action
	Image  images.Image       `codec:"i"`
	Limits images.ImageLimits `codec:"l,omitempty"`
}

// VolumeUpload copies a volume to an image.
var VolumeUpload = registerAction(305, "volume-upload", func(tx *state.Txn, v *Volume, r *UploadRequest) error {
	if err := v.Require("upload it to an image", Available); err != nil {
		return err
	}
	if v.Encrypted {
		return Invalid("volume", "Volume %s is encrypted, and images have no keys. Make a backup instead.", v.ID)
	}
	if images.GetImage(tx, r.Image.ID) != nil {
		return structs.Errorf(structs.KindConflict, "Image ID %s already exists!", r.Image.ID)
	}
	owner := r.Image.ProjectID
	err := images.WithinImageLimits(owner, images.GetImageUsage(tx, owner), r.Limits, images.Made)
	if err != nil && !r.Image.External {
		return err
	}
	images.PutImage(tx, &r.Image)
	v.Status = Uploading
	v.enqueue(Job{Kind: JobUpload, ImageID: r.Image.ID, RequestID: r.RequestID})
	return nil
})
