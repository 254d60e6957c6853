package volumes

import (
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ExternalState says whether an instance has an external disk.
type ExternalState string

// States of external disks.
const (
	// ExternalReserved is the state while a request creates or reserves the volume.
	ExternalReserved ExternalState = "reserved"
	// ExternalUsed is the state while the disk has an Attachment.
	ExternalUsed ExternalState = "used"
	// ExternalReleased is the state until the external service has nothing left of the disk.
	ExternalReleased ExternalState = "released"
)

// ExternalDisk says what an external Block Storage service must have for one volume of one instance.
// It is written before the first request to that service, and outlives the Attachment with the same
// id. The leader changes the service accordingly. An external volume has no Volume record.
type ExternalDisk struct {
	structs.Meta
	ID         structs.AttachmentID `codec:"id"`
	InstanceID structs.InstanceID   `codec:"i"`
	// ExternalVolume has no VolumeID until the instance has the volume, if that is created for it.
	ExternalVolume
	State ExternalState `codec:"s"`
	// Expires is when a reserved disk is released, or a released and settled one is forgotten.
	Expires structs.Time `codec:"x,omitempty"`
	// Delete says that the volume is deleted if the disk is released.
	Delete bool `codec:"del,omitempty"`
	// Reservation is the service's attachment that holds the volume while no host is connected.
	Reservation string       `codec:"r,omitempty"`
	Connections []Connection `codec:"c,omitempty"`
	Swap        *Swap        `codec:"sw,omitempty"`
	// InDoubt says that the record is from a backup, so the service may have attachments that it does
	// not know, and that a guest uses.
	InDoubt bool `codec:"dbt,omitempty"`
	// Keep overrules Delete. The attachments have changed since the backup, so the user may have detached
	// the volume to keep it.
	Keep bool `codec:"keep,omitempty"`
	// Settled says that the service agrees with this record.
	Settled bool `codec:"ok,omitempty"`
}

// ExternalVolume is what this cluster knows of a volume of an external service.
type ExternalVolume struct {
	VolumeID    structs.VolumeID  `codec:"v,omitempty"`
	ProjectID   structs.ProjectID `codec:"p"`
	SizeGiB     int64             `codec:"sz,omitempty"`
	Multiattach bool              `codec:"ma,omitempty"`
	ImageID     structs.ImageID   `codec:"img,omitempty"` // that was written to it
}

// Connection is the request of a host to reach an external volume, and its result. It has no secrets.
type Connection struct {
	HostID    structs.HostID `codec:"h"`
	Connector Connector      `codec:"c"`
	Target    bool           `codec:"t,omitempty"` // it leads to the target of the swap
	// AttachmentID is that of the external service. It is "" until the leader has made the attachment.
	AttachmentID string `codec:"a,omitempty"`
	Refusal      string `codec:"r,omitempty"` // why the service makes none
}

// Waits reports whether the leader has yet to answer the request.
func (c Connection) Waits() bool { return c.AttachmentID == "" && c.Refusal == "" }

// Connector describes a host to an external service.
type Connector struct {
	Host      string `codec:"h"`
	IP        string `codec:"ip,omitempty"`
	Initiator string `codec:"i"` // iSCSI name
}

var externalTable = state.NewTable("external_disks", func(v *ExternalDisk) []string { return []string{string(v.ID)} },
	state.NewIndex("instance", func(v *ExternalDisk, keys *state.Keys) {
		keys.Add(string(v.InstanceID), string(v.VolumeID))
	}),
	state.NewIndex("open", func(v *ExternalDisk, keys *state.Keys) {
		if v.State == ExternalUsed && v.Settled && v.Swap == nil {
			return
		}
		keys.Add()
	}))

// GetExternalDisk returns an external disk, or nil.
func GetExternalDisk(r state.Reader, id structs.AttachmentID) *ExternalDisk {
	return externalTable.Get(r, string(id))
}

// ExternalDisks iterates over all external disks, by their ids.
func ExternalDisks(r state.Reader) iter.Seq[*ExternalDisk] { return externalTable.All(r) }

// ExternalDisksFrom is ExternalDisks from an id on.
func ExternalDisksFrom(r state.Reader, id structs.AttachmentID) iter.Seq[*ExternalDisk] {
	return state.ScanFrom(externalTable, r, "id", string(id))
}

// InstanceExternalDisks iterates over the external disks that an instance has or had.
func InstanceExternalDisks(r state.Reader, id structs.InstanceID) iter.Seq[*ExternalDisk] {
	return externalTable.Scan(r, "instance", string(id))
}

// OpenExternalDisks iterates over the external disks that are not settled, will expire, or have a swap.
func OpenExternalDisks(r state.Reader) iter.Seq[*ExternalDisk] { return externalTable.Scan(r, "open") }

// Copy returns a copy whose connections may be changed.
func (d *ExternalDisk) Copy() *ExternalDisk {
	c := *d
	c.Connections = slices.Clone(d.Connections)
	return &c
}

// Connection returns the connection of a host to the volume or to the target of its swap, or nil.
func (d *ExternalDisk) Connection(host structs.HostID, target bool) *Connection {
	i := slices.IndexFunc(d.Connections, func(c Connection) bool { return c.HostID == host && c.Target == target })
	if i < 0 {
		return nil
	}
	return &d.Connections[i]
}

// AttachmentID returns the service's attachment of the oldest connection, or else the reservation. It is
// "" until the leader has seen one.
func (d *ExternalDisk) AttachmentID() string {
	for _, c := range d.Connections {
		if c.AttachmentID != "" {
			return c.AttachmentID
		}
	}
	return d.Reservation
}

// Volume returns the volume of an attachment. For an external volume the result is not a stored
// record: it has the id, size and image, and a status that allows a detachment.
func (a *Attachment) Volume(r state.Reader) *Volume {
	if !a.External {
		return GetVolume(r, a.VolumeID)
	}
	d := GetExternalDisk(r, a.ID)
	return &Volume{Layout: Layout{ID: d.VolumeID, SizeGiB: d.SizeGiB}, ProjectID: d.ProjectID, Status: InUse,
		Multiattach: d.Multiattach,
		Attributes:  Attributes{ImageMetadata: map[string]string{"image_id": string(d.ImageID)}}}
}

// changeExternal calls change with a copy of an external disk, and writes it for the leader to settle.
func changeExternal(tx *state.Txn, id structs.AttachmentID, change func(*ExternalDisk)) {
	d := GetExternalDisk(tx, id).Copy()
	change(d)
	d.Settled = false
	externalTable.Put(tx, d)
}

// useExternal ends the reservation of a disk that an instance gets, and returns its volume.
func useExternal(tx *state.Txn, ins Instance, s *DiskSpec) (*Volume, error) {
	if d := GetExternalDisk(tx, s.AttachmentID); d == nil || d.State != ExternalReserved || d.InstanceID != ins.ID {
		return nil, structs.Errorf(structs.KindConflict, "The reservation of volume %s has expired. Try again.",
			s.External.VolumeID)
	}
	// The service refuses this too, unless an administrator has reset the volume there.
	if !s.External.Multiattach && attachmentTable.First(tx, "volume", string(s.External.VolumeID)) != nil {
		return nil, Invalid("volume", "Volume %s is attached to another instance.", s.External.VolumeID)
	}
	changeExternal(tx, s.AttachmentID, func(d *ExternalDisk) {
		d.ExternalVolume, d.State, d.Expires = *s.External, ExternalUsed, 0
	})
	return (&Attachment{ID: s.AttachmentID, External: true}).Volume(tx), nil
}

// followHosts ends the connections of the hosts that may no longer use an external disk.
func followHosts(tx *state.Txn, a *Attachment) {
	changeExternal(tx, a.ID, func(d *ExternalDisk) {
		d.Connections = slices.DeleteFunc(d.Connections, func(c Connection) bool {
			return !slices.Contains(a.Disk.Hosts, c.HostID)
		})
	})
}

// Disconnect ends all connections of an instance's external volume, which no guest may be using. The
// leader replaces their attachments with a reservation.
func Disconnect(tx *state.Txn, instance structs.InstanceID, volume structs.VolumeID) error {
	switch a := DiskOf(tx, instance, volume); {
	case a == nil:
		return structs.Errorf(structs.KindNotFound, "Instance %s has no volume %s.", instance, volume)
	case !a.External:
		return structs.Errorf(structs.KindConflict, "Volume %s has no stored connection: each start connects it anew.",
			volume)
	case a.Disk.Pending != nil || GetExternalDisk(tx, a.ID).Swap != nil:
		return structs.Errorf(structs.KindConflict, "Volume %s is being attached, detached or swapped.", volume)
	default:
		changeExternal(tx, a.ID, func(d *ExternalDisk) { d.Connections = nil })
		return nil
	}
}

// releaseExternal has the leader remove what the external service has of a disk.
func releaseExternal(tx *state.Txn, id structs.AttachmentID, remove bool) {
	changeExternal(tx, id, func(d *ExternalDisk) {
		d.endSwap(SwapFailed)
		d.State, d.Expires, d.Delete, d.Reservation, d.Connections = ExternalReleased, 0, remove, "", nil
	})
}

// restoreExternal keeps the leader from undoing what has happened in the external service since a backup.
// It forgets the disks that no instance has, because one may have got their volumes since.
func restoreExternal(tx *state.Txn) {
	for _, old := range slices.Collect(ExternalDisks(tx)) {
		if old.State != ExternalUsed {
			externalTable.Delete(tx, string(old.ID))
			continue
		}
		changeExternal(tx, old.ID, func(d *ExternalDisk) {
			d.InDoubt = true
			d.Connections = slices.DeleteFunc(d.Connections, func(c Connection) bool { return c.Target || c.Waits() })
		})
	}
}

// ExternalReserveRequest announces requests to the external service. Each disk has its ids, its project
// and Expires. One without a VolumeID stands for a new volume. A volume that the instance has already
// is KindInvalid.
type ExternalReserveRequest struct {
	Disks []ExternalDisk `codec:"d"`
}

// ExternalReserve records reserved disks.
var ExternalReserve = registerExternal(370, "external-disk-reserve", func(tx *state.Txn,
	r *ExternalReserveRequest) error {
	for i := range r.Disks {
		d := &r.Disks[i]
		if GetAttachment(tx, d.ID) != nil {
			return structs.Errorf(structs.KindConflict, "Attachment %s exists already.", d.ID)
		}
		old := externalTable.First(tx, "instance", string(d.InstanceID), string(d.VolumeID))
		if old != nil && d.VolumeID != "" {
			if old.State != ExternalReleased || old.Delete || old.Swap != nil {
				return Invalid("volume", "volume %s already attached", d.VolumeID)
			}
			externalTable.Delete(tx, string(old.ID)) // the new disk takes over what is left in the service
		}
		d.State, d.Delete = ExternalReserved, d.VolumeID == ""
		externalTable.Put(tx, d)
	}
	return nil
})

// ExternalDisksRequest names external disks. Unknown ones are ignored.
type ExternalDisksRequest struct {
	IDs []structs.AttachmentID `codec:"ids"`
}

// ExternalRelease releases the disks that are still reserved.
var ExternalRelease = registerExternal(371, "external-disk-release", func(tx *state.Txn,
	r *ExternalDisksRequest) error {
	for _, id := range r.IDs {
		if d := GetExternalDisk(tx, id); d != nil && d.State == ExternalReserved {
			releaseExternal(tx, id, d.Delete)
		}
	}
	return nil
})

// ExternalCheck has the leader compare disks with the external service, which has reported a change.
var ExternalCheck = registerExternal(372, "external-disk-check", func(tx *state.Txn, r *ExternalDisksRequest) error {
	for _, id := range r.IDs {
		if GetExternalDisk(tx, id) != nil {
			changeExternal(tx, id, func(*ExternalDisk) {})
		}
	}
	return nil
})

// ExternalConnectRequest is the message of Volume.Connect, whose answer is a ConnectionInfo, and the
// command that it becomes. It is KindForbidden unless the host may run the guest.
type ExternalConnectRequest struct {
	HostSession
	ID        structs.AttachmentID `codec:"id"`
	Connector Connector            `codec:"c"`
	Target    bool                 `codec:"t,omitempty"` // asks for the target of the swap
	// Withdraw removes the connection, so that the next request gets a new one. Only servers set it.
	Withdraw bool `codec:"w,omitempty"`
	// KnowsNFS is set by hosts that can read ConnectionInfo.NFS.
	KnowsNFS bool `codec:"nfs,omitempty"`
}

// Check returns the refusal of the request, or nil.
func (c *ExternalConnectRequest) Check(r state.Reader) error {
	a := GetAttachment(r, c.ID)
	if a == nil || !a.External || !slices.Contains(a.Disk.Hosts, c.HostID) || c.Target && !a.Disk.Pending.Swaps() {
		return structs.Errorf(structs.KindForbidden, "no instance on host %s has the external disk %s", c.HostID, c.ID)
	}
	return nil
}

// ExternalConnect records that a host needs a connection.
var ExternalConnect = registerExternal(373, "external-disk-connect", func(tx *state.Txn,
	r *ExternalConnectRequest) error {
	if err := r.Check(tx); err != nil {
		return err
	}
	changeExternal(tx, r.ID, func(d *ExternalDisk) {
		if r.Withdraw {
			d.Connections = slices.DeleteFunc(d.Connections, func(c Connection) bool {
				return c.HostID == r.HostID && c.Target == r.Target
			})
		} else if d.Connection(r.HostID, r.Target) == nil {
			d.Connections = append(d.Connections,
				Connection{HostID: r.HostID, Connector: r.Connector, Target: r.Target})
		}
	})
	return nil
})

func registerExternal[Req any](t fsm.Type, name string, apply func(*state.Txn, *Req) error) fsm.Command[Req, fsm.None] {
	return fsm.RegisterOnce(t, name, func(tx *state.Txn, r *Req) (fsm.None, error) {
		return fsm.None{}, apply(tx, r)
	})
}

// ExternalGrace is how long a released disk is kept after it was settled. The leader then looks again,
// because the service may have executed a request of a crashed server late.
const ExternalGrace = 2 * time.Minute

// ExternalReportRequest has the leader's copy of a disk, with what it has done and found in the
// service. It is KindConflict if the disk has changed since IfIndex.
type ExternalReportRequest struct {
	Disk    ExternalDisk `codec:"d"`
	IfIndex uint64       `codec:"if"`
	Now     structs.Time `codec:"now"`
}

// ReportExternal applies a report.
func ReportExternal(tx *state.Txn, r *ExternalReportRequest) error {
	d := &r.Disk
	switch old := GetExternalDisk(tx, d.ID); {
	case old == nil || old.ModifyIndex != r.IfIndex:
		return structs.Errorf(structs.KindConflict, "external disk %s has changed", d.ID)
	case old.State == ExternalUsed && d.State != ExternalUsed:
		return structs.Errorf(structs.KindInvalid, "an instance has external disk %s: a report cannot release it", d.ID)
	}
	switch {
	case d.State != ExternalReleased || !d.Settled:
	case d.Expires == 0:
		d.Expires = r.Now.Add(ExternalGrace)
	case d.Expires <= r.Now:
		externalTable.Delete(tx, string(d.ID))
		return nil
	}
	externalTable.Put(tx, d)
	a := GetAttachment(tx, d.ID)
	if a != nil && a.External && a.Disk.Pending.Swaps() && d.Swap == nil { // the service has ended it
		CompleteDisk(tx, a, r.Now)
	}
	return nil
}
