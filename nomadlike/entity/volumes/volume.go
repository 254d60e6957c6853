package volumes

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Status is the status of a volume, snapshot or backup, in Cinder's words.
type Status string

// Statuses.
const (
	Creating         Status = "creating"
	Downloading      Status = "downloading"
	Available        Status = "available"
	Reserved         Status = "reserved"
	Attaching        Status = "attaching"
	InUse            Status = "in-use"
	Detaching        Status = "detaching"
	Extending        Status = "extending"
	Retyping         Status = "retyping"
	Uploading        Status = "uploading"
	BackingUp        Status = "backing-up"
	RestoringBackup  Status = "restoring-backup"
	Restoring        Status = "restoring" // of a snapshot or backup
	Reverting        Status = "reverting"
	AwaitingTransfer Status = "awaiting-transfer"
	Maintenance      Status = "maintenance"
	Deleting         Status = "deleting"
	Unmanaging       Status = "unmanaging"
	Error            Status = "error"
	ErrorDeleting    Status = "error_deleting"
	ErrorRestoring   Status = "error_restoring"
	ErrorExtending   Status = "error_extending"
	ErrorManaging    Status = "error_managing"
)

// followsAttachments has the statuses that only say what the attachments of a volume do.
var followsAttachments = []Status{Available, Reserved, Attaching, InUse, Detaching}

// Volume is a block device that belongs to a project.
type Volume struct {
	structs.Meta
	Layout
	Attributes
	ProjectID structs.ProjectID    `codec:"p"`
	UserID    structs.UserID       `codec:"u"`
	TypeID    structs.VolumeTypeID `codec:"ty"`
	Status    Status               `codec:"s"`
	// Zone is the availability zone. Until the volume is placed it is the requested one, or "".
	Zone        string `codec:"z"`
	Multiattach bool   `codec:"ma,omitempty"`
	// KeyID names the key of an encrypted volume in the API.
	KeyID string `codec:"key,omitempty"`
	// Migration is the status of the latest move to another host or store: migrating, success, error or "".
	Migration string    `codec:"mig,omitempty"`
	Move      *Move     `codec:"mv,omitempty"`
	Placement Placement `codec:"pl,omitempty"`
	// FollowAt is when a copy may follow the guest; 0 until the volume has had one. Following is the host to which a
	// copy is on its way for that reason.
	FollowAt  structs.Time   `codec:"fa,omitempty"`
	Following structs.HostID `codec:"fo,omitempty"`
	Origin    Origin         `codec:"o"`
	GroupID   string         `codec:"grp,omitempty"`
	// NoData says that the creation has failed, or that the only copy was lost with its host.
	NoData bool   `codec:"nd,omitempty"`
	Doubt  *Doubt `codec:"doubt,omitempty"` // constant
	// RevertFailed says that the status error is the result of a revert, which the owner may repeat.
	RevertFailed bool `codec:"rf,omitempty"`
	// Unmeasured says that the data may be larger than SizeGiB.
	Unmeasured bool `codec:"um,omitempty"`
	// Retired marks a volume that EC2 keeps only for its snapshots. It is deleted with the last
	// snapshot. Using or changing the volume clears the mark.
	Retired bool `codec:"ret,omitempty"`
	// Transferred is the generation at which the volume last went to another project. A copy with a lower
	// generation can contain data that the former owner has erased before the transfer.
	Transferred uint64 `codec:"tg,omitempty" since:"19"`
	// Jobs are executed in their order. LastJob is the number of the newest one.
	Jobs      []Job        `codec:"j,omitempty"`
	LastJob   uint64       `codec:"lj"`
	CreatedAt structs.Time `codec:"created"`
	UpdatedAt structs.Time `codec:"updated"`
}

// Attributes are the fields of a volume that its user changes without work on its data.
type Attributes struct {
	Name        *string           `codec:"n,omitempty"`
	Description *string           `codec:"d,omitempty"`
	Metadata    map[string]string `codec:"md,omitempty"`
	// ImageMetadata has the properties of the image that was written to the volume.
	ImageMetadata map[string]string `codec:"imd,omitempty"`
	Bootable      bool              `codec:"b,omitempty"`
	ReadOnly      *bool             `codec:"ro,omitempty"` // nil if it was never set
}

// Origin names the source of a volume's first data. At most one field is set.
type Origin struct {
	ImageID    structs.ImageID    `codec:"i,omitempty"`
	SnapshotID structs.SnapshotID `codec:"s,omitempty"`
	VolumeID   structs.VolumeID   `codec:"v,omitempty"`
	BackupID   structs.BackupID   `codec:"b,omitempty"`
}

// Copy returns a copy whose layouts, jobs and maps may be changed.
func (v *Volume) Copy() *Volume {
	c := *v
	c.Layout, c.Jobs = v.Clone(), slices.Clone(v.Jobs)
	c.Metadata, c.ImageMetadata = maps.Clone(v.Metadata), maps.Clone(v.ImageMetadata)
	if v.Move != nil {
		c.Move = new(*v.Move)
		c.Move.Target = v.Move.Target.Clone()
	}
	return &c
}

// PromisedGiB returns the size that the volume has when its jobs are done. Quotas and stores count
// that size.
func (v *Volume) PromisedGiB() int64 {
	size := v.SizeGiB
	for i := range v.Jobs {
		size = max(size, v.Jobs[i].SizeGiB)
	}
	return size
}

// Require returns Cinder's refusal unless the volume has one of the statuses, and stays in its
// store. action completes "to ...".
func (v *Volume) Require(action string, allowed ...Status) error {
	if v.Move != nil {
		return Invalid("volume", "Volume %s must not be migrating to %s.", v.ID, action)
	}
	return requireStatus("volume", string(v.ID), v.Status, action, allowed)
}

func requireStatus(noun, id string, status Status, action string, allowed []Status) error {
	if slices.Contains(allowed, status) {
		return nil
	}
	words := make([]string, len(allowed))
	for i, s := range allowed {
		words[i] = string(s)
	}
	return Invalid(noun, "The status of %s %s must be %s to %s, but is %s.", noun, id, strings.Join(words, " or "),
		action, status)
}

var volumeTable = state.NewTable("volumes", func(v *Volume) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *Volume, keys *state.Keys) {
		keys.Add(string(v.ProjectID), state.NewestFirst(v.CreatedAt))
	}),
	state.NewIndex("created", func(v *Volume, keys *state.Keys) { keys.Add(state.NewestFirst(v.CreatedAt)) }),
	state.NewIndex("impaired", addImpairedKey),
	state.NewIndex("apart", addApartKey),
	state.NewIndex("following", addFollowingKey),
	state.NewIndex("host", func(v *Volume, keys *state.Keys) {
		for _, h := range v.allHosts() {
			keys.Add(string(h))
		}
	}),
	state.NewIndex("backup", func(v *Volume, keys *state.Keys) { // that it is restored from
		for i := range v.Jobs {
			if j := &v.Jobs[i]; j.BackupID != "" && j.Writes() {
				keys.Add(string(j.BackupID))
			} else if j.Saved != nil && j.Writes() {
				keys.Add(cmp.Or(j.Saved.KeptID, string(j.Saved.BackupID)))
			}
		}
	}),
	state.NewIndex("group", func(v *Volume, keys *state.Keys) {
		if v.GroupID != "" {
			keys.Add(v.GroupID)
		}
	}),
	state.NewIndex("source", func(v *Volume, keys *state.Keys) {
		if len(v.Jobs) != 0 && v.Jobs[0].SourceID != "" {
			keys.Add(string(v.Jobs[0].SourceID))
		}
	})).Packed()

// GetVolume returns a volume, or nil.
func GetVolume(r state.Reader, id structs.VolumeID) *Volume { return volumeTable.Get(r, string(id)) }

// Volumes iterates over all volumes.
func Volumes(r state.Reader) iter.Seq[*Volume] { return volumeTable.All(r) }

// ProjectVolumes iterates over the volumes of a project, newest first.
func ProjectVolumes(r state.Reader, p structs.ProjectID) iter.Seq[*Volume] {
	return volumeTable.Scan(r, "project", string(p))
}

// HostVolumes iterates over the volumes in whose layouts a host is involved.
func HostVolumes(r state.Reader, h structs.HostID) iter.Seq[*Volume] {
	return volumeTable.Scan(r, "host", string(h))
}

// Readers iterates over the volumes that are being created from a volume or one of its snapshots.
func Readers(r state.Reader, id structs.VolumeID) iter.Seq[*Volume] {
	return volumeTable.Scan(r, "source", string(id))
}

// edit returns a copy of a volume, or KindNotFound.
func edit(r state.Reader, id structs.VolumeID) (*Volume, error) {
	v := GetVolume(r, id)
	if v == nil {
		return nil, NotFound("Volume", id)
	}
	return v.Copy(), nil
}

// putVolume writes a volume, and keeps the usage of quotas and stores and the remnants in step.
func putVolume(tx *state.Txn, v *Volume, now structs.Time) {
	v.yieldSave(tx, now)
	v.noteFollowed()
	endKeeping(tx, v)
	v.UpdatedAt, v.Retired = now, v.Retired && v.unused()
	account(tx, GetVolume(tx, v.ID), v)
	volumeTable.Put(tx, v)
}

// removeVolume deletes the record of a volume with its snapshots, attachments, transfer and key.
// Its hosts are left with remnants.
func removeVolume(tx *state.Txn, id structs.VolumeID) {
	for _, s := range slices.Collect(VolumeSnapshots(tx, id)) {
		removeSnapshot(tx, s.ID)
	}
	for _, a := range slices.Collect(VolumeAttachments(tx, id)) {
		attachmentTable.Delete(tx, string(a.ID))
	}
	removeTransfer(tx, id)
	keyTable.Delete(tx, string(id))
	keyTable.Delete(tx, asideKey(id))
	keptRootTable.Delete(tx, string(id))
	old := volumeTable.Delete(tx, string(id))
	if account(tx, old, nil); old != nil {
		settleGroup(tx, old.GroupID, old.UpdatedAt)
	}
}

// account books the difference between two states of a volume. Either may be nil.
func account(tx *state.Txn, before, after *Volume) {
	if before == nil || after == nil || before.ProjectID != after.ProjectID || before.TypeID != after.TypeID ||
		before.PromisedGiB() != after.PromisedGiB() || before.Move != nil || after.Move != nil {
		if before != nil {
			addUsage(tx, before.ProjectID, before.charge(), -1)
		}
		if after != nil {
			addUsage(tx, after.ProjectID, after.charge(), 1)
		}
	}
	accountLayouts(tx, before, after)
}

// attachedStatus returns the status that a volume has by its attachments.
func attachedStatus(r state.Reader, id structs.VolumeID) Status {
	status := Available
	for a := range VolumeAttachments(r, id) {
		switch {
		case a.Disk != nil && a.Disk.Pending != nil && a.Disk.Pending.Detach:
			status = Detaching
		case a.Status == AttachmentAttached:
			return InUse
		case a.Status == AttachmentAttaching:
			status = Attaching
		case status == Available:
			status = Reserved
		}
	}
	return status
}

// followAttachments gives a volume the status of its attachments, unless its status says more.
func (v *Volume) followAttachments(r state.Reader) {
	if slices.Contains(followsAttachments, v.Status) {
		v.Status = attachedStatus(r, v.ID)
	}
}

// attachmentsChanged writes a copy of a volume after a change of its attachments.
func attachmentsChanged(tx *state.Txn, v *Volume, now structs.Time) {
	v.followAttachments(tx)
	route(tx, v, now)
	dispatch(tx, v, now)
}
