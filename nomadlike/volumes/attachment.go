package volumes

import (
	"iter"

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
}

var attachmentTable = state.NewTable("volume_attachments",
	func(v *Attachment) []string { return []string{string(v.ID)} },
	state.NewIndex("volume", func(v *Attachment) []string {
		return []string{string(v.VolumeID), state.Ascending(int64(v.CreatedAt))}
	}),
	state.NewIndex("instance", func(v *Attachment) []string {
		if v.Disk == nil {
			return nil
		}
		return []string{string(v.InstanceID), state.Ascending(int64(len(v.Device))), v.Device}
	}))

// GetAttachment returns an attachment, or nil.
func GetAttachment(r state.Reader, id structs.AttachmentID) *Attachment {
	return attachmentTable.Get(r, string(id))
}

// Attachments iterates over all attachments.
func Attachments(r state.Reader) iter.Seq[*Attachment] { return attachmentTable.All(r) }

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
