package volumes

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AttachmentStatus is the status of an attachment, in Cinder's words.
type AttachmentStatus string

// Statuses of attachments.
const (
	AttachmentReserved  AttachmentStatus = "reserved"
	AttachmentAttaching AttachmentStatus = "attaching"
	AttachmentAttached  AttachmentStatus = "attached"
)

// Attachment says that an instance or an outside host has a volume. The project is the volume's.
type Attachment struct {
	structs.Meta
	ID         structs.AttachmentID `codec:"id"`
	VolumeID   structs.VolumeID     `codec:"v"`
	InstanceID structs.InstanceID   `codec:"i,omitempty"`
	Status     AttachmentStatus     `codec:"s"`
	ReadOnly   bool                 `codec:"ro,omitempty"`
	Device     string               `codec:"dev,omitempty"` // such as /dev/vdb
	HostName   string               `codec:"hn,omitempty"`
	Connector  []byte               `codec:"con,omitempty"` // JSON, as the caller sent it
	// Disk is set if an instance of this cluster has the volume. Only the commands of instances
	// change such an attachment. Any other is a record that gives no access to the data.
	Disk       *Disk        `codec:"d,omitempty"`
	CreatedAt  structs.Time `codec:"created"`
	AttachedAt structs.Time `codec:"attached,omitempty"`
	// External says that the volume is one of an external service; see ExternalDisk.
	External bool `codec:"x,omitempty"`
}

var attachmentTable = state.NewTable("volume_attachments",
	func(v *Attachment) []string { return []string{string(v.ID)} },
	state.NewIndex("volume", func(v *Attachment, keys *state.Keys) {
		keys.Add(string(v.VolumeID), state.Ascending(int64(v.CreatedAt)))
	}),
	state.NewIndex("created", func(v *Attachment, keys *state.Keys) { keys.Add(state.NewestFirst(v.CreatedAt)) }),
	state.NewIndex("instance", func(v *Attachment, keys *state.Keys) {
		if v.Disk != nil {
			keys.Add(string(v.InstanceID), state.Ascending(int64(len(v.Device))), v.Device)
		}
	})).Packed()

// GetAttachment returns an attachment, or nil.
func GetAttachment(r state.Reader, id structs.AttachmentID) *Attachment {
	return attachmentTable.Get(r, string(id))
}

// Attachments iterates over all attachments.
func Attachments(r state.Reader) iter.Seq[*Attachment] { return attachmentTable.All(r) }

// NewestAttachments iterates over the attachments that are not newer than t, newest first.
func NewestAttachments(r state.Reader, t structs.Time) iter.Seq[*Attachment] {
	return state.ScanFrom(attachmentTable, r, "created", state.NewestFirst(t))
}

// VolumeAttachments iterates over the attachments of a volume, oldest first.
func VolumeAttachments(r state.Reader, id structs.VolumeID) iter.Seq[*Attachment] {
	return attachmentTable.Scan(r, "volume", string(id))
}

// InstanceDisks iterates over the attachments that have a Disk of an instance, by their devices.
func InstanceDisks(r state.Reader, id structs.InstanceID) iter.Seq[*Attachment] {
	return attachmentTable.Scan(r, "instance", string(id))
}

// AnyDisk reports whether any instance has a volume.
func AnyDisk(r state.Reader) bool { return attachmentTable.First(r, "instance") != nil }

// maxAttachments limits the attachments that the API gives one volume.
const maxAttachments = 256

// AttachRequest records an attachment without a Disk. The proposer sets its Status: reserved,
// attaching if it has a connector, or attached for the action os-attach, which also accepts a
// volume that is attaching. The attachment of a read-only volume is read-only; with Writable it is
// KindInvalid.
type AttachRequest struct {
	Attachment Attachment   `codec:"a"`
	Writable   bool         `codec:"w,omitempty"`
	Now        structs.Time `codec:"now"`
}

// AttachmentCreate records an attachment and returns it.
var AttachmentCreate = register(323, "volume-attachment-create",
	func(tx *state.Txn, r *AttachRequest) (*Attachment, error) {
		a := &r.Attachment
		v, err := edit(tx, a.VolumeID)
		if err != nil {
			return nil, err
		}
		if GetAttachment(tx, a.ID) != nil {
			return nil, structs.Errorf(structs.KindConflict, "Attachment %s exists already.", a.ID)
		}
		if err := checkAttachable(v, a, slices.Collect(VolumeAttachments(tx, v.ID))); err != nil {
			return nil, err
		}
		if v.ReadOnly != nil && *v.ReadOnly {
			if a.ReadOnly = true; r.Writable {
				return nil, structs.Errorf(structs.KindInvalid, "Invalid attaching mode 'rw' for volume %s.", v.ID)
			}
		}
		a.Disk, a.External = nil, false // an external attachment always has a Disk
		if a.CreatedAt = r.Now; a.Status == AttachmentAttached {
			a.AttachedAt = r.Now
		}
		attachmentTable.Put(tx, a)
		attachmentsChanged(tx, v, r.Now)
		return a, nil
	})

// checkAttachable refuses a new attachment beside others. A volume without multiattach takes a
// second one only for the same outside instance, which needs it for a live migration.
func checkAttachable(v *Volume, a *Attachment, others []*Attachment) error {
	if len(others) >= maxAttachments {
		return Invalid("volume", "Volume %s has %d attachments, which is the limit.", v.ID, len(others))
	}
	legacy, again := a.Status == AttachmentAttached, false
	for _, o := range others {
		same := !legacy && o.Disk == nil && o.InstanceID != "" && o.InstanceID == a.InstanceID
		if again = again || same; !same && !v.Multiattach {
			return Invalid("volume", "Volume %s has the attachment %s, and its type has no multiattach.", v.ID, o.ID)
		}
	}
	allowed := []Status{Available, Downloading}
	switch {
	case again:
		allowed = append(allowed, Reserved, Attaching, Detaching)
	case legacy:
		allowed = []Status{Available, Attaching}
	}
	if again || v.Multiattach {
		allowed = append(allowed, InUse)
	}
	return v.Require("attach it", allowed...)
}

// InUseByInstance returns Cinder's refusal to change an attachment that has a Disk, or nil for
// another.
func (a *Attachment) InUseByInstance() error {
	if a.Disk == nil {
		return nil
	}
	return structs.Errorf(structs.KindConflict, "ConflictNovaUsingAttachment: Instance %s uses volume %s. Detach it "+
		"with the Compute API.", a.InstanceID, a.VolumeID)
}

// ConnectRequest gives an attachment a connector, or completes it if there is none. It is
// KindConflict for an attachment that has a Disk, and for a second connector of a volume without
// multiattach.
type ConnectRequest struct {
	ID        structs.AttachmentID `codec:"id"`
	Connector []byte               `codec:"con,omitempty"`
	HostName  string               `codec:"hn,omitempty"`
	Device    string               `codec:"dev,omitempty"`
	ReadOnly  bool                 `codec:"ro,omitempty"` // false keeps the mode
	Now       structs.Time         `codec:"now"`
}

// AttachmentConnect connects or completes an attachment, and returns it.
var AttachmentConnect = register(324, "volume-attachment-connect",
	func(tx *state.Txn, r *ConnectRequest) (*Attachment, error) {
		old := GetAttachment(tx, r.ID)
		if old == nil || old.External {
			return nil, NotFound("Volume attachment", r.ID)
		}
		a, v := *old, GetVolume(tx, old.VolumeID).Copy()
		err := a.InUseByInstance()
		if r.Connector != nil {
			err = cmp.Or(err, checkConnectable(tx, v, a.ID))
			a.Status, a.AttachedAt, a.ReadOnly = AttachmentAttaching, 0, a.ReadOnly || r.ReadOnly
			a.Connector, a.HostName, a.Device = r.Connector, r.HostName, r.Device
		} else {
			a.Status, a.AttachedAt = AttachmentAttached, cmp.Or(a.AttachedAt, r.Now)
		}
		if err != nil {
			return nil, err
		}
		attachmentTable.Put(tx, &a)
		attachmentsChanged(tx, v, r.Now)
		return &a, nil
	})

func checkConnectable(r state.Reader, v *Volume, id structs.AttachmentID) error {
	if strings.HasPrefix(string(v.Status), string(Error)) {
		return Invalid("volume", "Volume %s cannot be connected while its status is %s.", v.ID, v.Status)
	}
	for o := range VolumeAttachments(r, v.ID) {
		if o.ID != id && o.Connector != nil && !v.Multiattach {
			return structs.Errorf(structs.KindConflict, "duplicate connectors detected on volume %s", v.ID)
		}
	}
	return nil
}

// DetachRequest deletes an attachment of a volume. Without an AttachmentID it deletes the only one,
// or with Force every one. Force also ends the status error of an attached volume that has its
// data. An attachment that has a Disk is KindConflict.
type DetachRequest struct {
	Action
	AttachmentID structs.AttachmentID `codec:"a,omitempty"`
	Force        bool                 `codec:"f,omitempty"`
}

// AttachmentDelete deletes attachments, and returns those that the volume still has.
var AttachmentDelete = register(325, "volume-attachment-delete",
	func(tx *state.Txn, r *DetachRequest) ([]*Attachment, error) {
		v, err := edit(tx, r.VolumeID)
		if err != nil {
			return nil, err
		}
		chosen := slices.DeleteFunc(slices.Collect(VolumeAttachments(tx, v.ID)), func(a *Attachment) bool {
			return r.AttachmentID != "" && a.ID != r.AttachmentID
		})
		switch {
		case r.AttachmentID != "" && len(chosen) == 0:
			return nil, NotFound("Volume attachment", r.AttachmentID)
		case len(chosen) > 1 && !r.Force:
			return nil, Invalid("volume", "Volume %s has several attachments. Name one with attachment_id.", v.ID)
		case len(chosen) > 0 && r.Force && v.Status == Error && !v.NoData && v.Doubt == nil:
			v.Status = Detaching
		}
		if err := removeAttachments(tx, chosen); err != nil {
			return nil, err
		}
		attachmentsChanged(tx, v, r.Now)
		return slices.Collect(VolumeAttachments(tx, v.ID)), nil
	})

func removeAttachments(tx *state.Txn, all []*Attachment) error {
	for _, a := range all {
		if err := a.InUseByInstance(); err != nil {
			return err
		}
		attachmentTable.Delete(tx, string(a.ID))
	}
	return nil
}
