package volumes

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The functions of this file are parts of the commands that create, place, move and delete an
// instance. So only the hosts of an instance can use its volumes, and it leaves no attachment behind.

// Disk is a volume as a device of an instance.
type Disk struct {
	Bus                 string `codec:"bus,omitempty"`
	CDROM               bool   `codec:"cd,omitempty"`
	Tag                 string `codec:"t,omitempty"`
	BootIndex           int    `codec:"bi"` // -1 if the guest does not boot from it
	DeleteOnTermination bool   `codec:"del,omitempty"`
	// Pending is a change that waits for an operation of the instance, or is being made by one.
	Pending *Pending `codec:"p,omitempty"`

	// The state sets the other fields.
	// Hosts may run the guest. The first one is the instance's host; a second one is that of a move.
	Hosts   []structs.HostID `codec:"h,omitempty"`
	SizeGiB int64            `codec:"sz"`          // that the guest knows
	Made    bool             `codec:"m,omitempty"` // the volume was created with the instance
}

// Pending is the request to attach, detach or swap a volume.
type Pending struct {
	Detach    bool           `codec:"d,omitempty"`
	Swap      bool           `codec:"s,omitempty"`
	UserID    structs.UserID `codec:"u"`
	RequestID string         `codec:"r"`
}

// DiskSpec describes a volume that an instance gets.
type DiskSpec struct {
	AttachmentID structs.AttachmentID `codec:"id"`
	// VolumeID is a volume that exists. If it is "", New is created.
	VolumeID structs.VolumeID `codec:"v,omitempty"`
	New      *Spec            `codec:"n,omitempty"`
	Disk     Disk             `codec:"d"`
	// External replaces VolumeID and New for a volume of an external service. AttachmentID is then that
	// of a reserved ExternalDisk.
	External *ExternalVolume `codec:"x,omitempty"`
}

// Instance is an instance as its volumes know it.
type Instance struct {
	ID     structs.InstanceID
	HostID structs.HostID // "" if it has none
	// LocalDisks counts its root, ephemeral and swap disks that are not volumes. They are on Bus,
	// which is also the bus of a volume that names none.
	LocalDisks int
	Bus        string
}

const letters = 26

// maxDevices returns the number of device names on a bus: those with one or two letters.
func maxDevices(r state.Reader, bus string) int {
	if bus == "ide" || !settings.Reached(r, fsm.FormatCertificates) {
		return letters
	}
	return letters + letters*letters
}

// DeviceName returns the name of a device on a bus by its position: /dev/vda for 0, /dev/vdaa for 26.
func DeviceName(bus string, position int) string {
	name := ""
	for ; position >= 0; position = position/letters - 1 {
		name = string(rune('a'+position%letters)) + name
	}
	return devicePrefix(bus) + name
}

// AddDisk gives a volume to an instance. A new volume is placed when the instance is. After an error
// the command must fail.
func AddDisk(tx *state.Txn, ins Instance, s *DiskSpec, requestID string, now structs.Time) (*Attachment, error) {
	v, err := diskVolume(tx, ins, s, requestID, now)
	if err != nil {
		return nil, err
	}
	d := s.Disk
	if d.CDROM {
		d.Bus = cmp.Or(d.Bus, "sata")
	}
	d.Bus, d.SizeGiB, d.Made, d.Hosts = cmp.Or(d.Bus, ins.Bus), v.SizeGiB, s.New != nil, nil
	a := &Attachment{ID: s.AttachmentID, VolumeID: v.ID, InstanceID: ins.ID, Status: AttachmentReserved, Disk: &d,
		ReadOnly: v.ReadOnly != nil && *v.ReadOnly, Device: freeDevice(tx, ins, d.Bus), CreatedAt: now}
	if a.External = s.External != nil; a.External {
		d.Made = GetExternalDisk(tx, a.ID).Delete
	}
	if a.Device == "" {
		return nil, structs.Errorf(structs.KindForbidden, "The maximum allowed number of disk devices (%d) to "+
			"attach to a single instance has been exceeded.", maxDevices(tx, d.Bus))
	}
	a.bind(tx, v, ins.HostID)
	putDisk(tx, a, v, now)
	return a, nil
}

// putDisk writes an attachment that has a Disk, and a copy of its volume.
func putDisk(tx *state.Txn, a *Attachment, v *Volume, now structs.Time) {
	attachmentTable.Put(tx, a)
	if a.External {
		followHosts(tx, a)
		return
	}
	attachmentsChanged(tx, v, now)
}

// diskVolume returns the new volume of a disk, or a copy of the existing one if it can be attached.
func diskVolume(tx *state.Txn, ins Instance, s *DiskSpec, requestID string, now structs.Time) (*Volume, error) {
	if s.External != nil {
		return useExternal(tx, ins, s)
	}
	if s.New != nil {
		return newVolume(tx, s.New, requestID, now)
	}
	v, err := edit(tx, s.VolumeID)
	if err != nil {
		return nil, err
	}
	allowed := []Status{Available}
	if v.Multiattach {
		allowed = append(allowed, InUse, Attaching, Reserved)
	}
	switch {
	case DiskOf(tx, ins.ID, v.ID) != nil:
		return nil, Invalid("volume", "volume %s already attached", v.ID)
	case !v.Multiattach && v.Status == Available && attachmentTable.First(tx, "volume", string(v.ID)) != nil:
		return nil, Invalid("volume", "Volume %s has an attachment, although its status was reset.", v.ID)
	case v.NoData || v.Engine == "" || len(v.Jobs) > 0 && v.Jobs[0].Kind == JobDelete:
		return nil, Invalid("volume", "Volume %s has no data.", v.ID)
	case !v.Reachable(tx) || v.Doubt != nil:
		return nil, Invalid("volume", "The data of volume %s cannot be reached now: %s.", v.ID, v.outage())
	case ins.HostID != "" && !CanConnect(tx, ins.HostID, v.Store):
		return nil, Invalid("volume", "The instance's host cannot reach the store of volume %s.", v.ID)
	}
	return v, v.Require("attach it", allowed...)
}

func devicePrefix(bus string) string {
	switch bus {
	case "scsi", "sata", "usb":
		return "/dev/sd"
	case "ide":
		return "/dev/hd"
	}
	return "/dev/vd"
}

// freeDevice returns the first unused device name on a bus, or "".
func freeDevice(r state.Reader, ins Instance, bus string) string {
	var used []string
	for a := range InstanceDisks(r, ins.ID) {
		used = append(used, a.Device)
	}
	for i := range maxDevices(r, bus) {
		name := DeviceName(bus, i)
		if !slices.Contains(used, name) && (i >= ins.LocalDisks || !strings.HasPrefix(name, devicePrefix(ins.Bus))) {
			return name
		}
	}
	return ""
}

// DiskOf returns the attachment by which an instance has a volume, or nil.
func DiskOf(r state.Reader, ins structs.InstanceID, id structs.VolumeID) *Attachment {
	for a := range InstanceDisks(r, ins) {
		if a.VolumeID == id {
			return a
		}
	}
	return nil
}

// RootDisk returns the attachment of the volume that an instance boots from, or nil.
func RootDisk(r state.Reader, ins structs.InstanceID) *Attachment {
	for a := range InstanceDisks(r, ins) {
		if a.Disk.BootIndex == 0 {
			return a
		}
	}
	return nil
}

// InstanceStores returns the stores of an instance's volumes, with "" for one that may go to any.
func InstanceStores(r state.Reader, ins structs.InstanceID) (names []string) {
	for a := range InstanceDisks(r, ins) {
		if !a.External {
			names = append(names, GetVolume(r, a.VolumeID).requiredStore(r))
		}
	}
	return names
}

// UnreachableDisk returns a volume of an instance whose data no host that is up has, or "".
func UnreachableDisk(r state.Reader, ins structs.InstanceID) structs.VolumeID {
	for a := range InstanceDisks(r, ins) {
		if a.External {
			continue
		}
		if v := GetVolume(r, a.VolumeID); !v.Reachable(r) || v.BeingRestored() {
			return a.VolumeID
		}
	}
	return ""
}

// bind sets the host of a disk; "" is none.
func (a *Attachment) bind(r state.Reader, v *Volume, host structs.HostID) {
	hadNone := len(a.Disk.Hosts) == 0
	a.Disk.Hosts, a.HostName = nil, ""
	if host == "" {
		a.Status, a.AttachedAt = AttachmentReserved, 0
		return
	}
	if a.Disk.Hosts = []structs.HostID{host}; hadNone {
		a.Status, a.Disk.SizeGiB = AttachmentAttaching, v.SizeGiB
	}
	if s := storeTable.First(r, "id", string(host)); s != nil {
		a.HostName = s.Host
	}
}

// changeDisk calls change with copies of an attachment and its volume, and writes both.
func changeDisk(tx *state.Txn, old *Attachment, now structs.Time, change func(*Attachment, *Volume)) {
	a, v := *old, old.Volume(tx).Copy()
	a.Disk = new(*old.Disk)
	change(&a, v)
	putDisk(tx, &a, v, now)
}

// BindInstance lets one host use the volumes of an instance, or none if host is "". It places the
// volumes that have waited for that.
func BindInstance(tx *state.Txn, id structs.InstanceID, host structs.HostID, now structs.Time) {
	for _, old := range slices.Collect(InstanceDisks(tx, id)) {
		if slices.Equal(old.Disk.Hosts, []structs.HostID{host}) {
			continue
		}
		changeDisk(tx, old, now, func(a *Attachment, v *Volume) {
			if host != "" && v.awaitsInstance() {
				place(tx, v, host, now)
			}
			a.bind(tx, v, host)
		})
	}
}

// PrepareInstance also lets the host that an instance will move to use its volumes.
func PrepareInstance(tx *state.Txn, id structs.InstanceID, from, to structs.HostID, now structs.Time) {
	for _, old := range slices.Collect(InstanceDisks(tx, id)) {
		changeDisk(tx, old, now, func(a *Attachment, _ *Volume) {
			a.Disk.Hosts = slices.Compact([]structs.HostID{from, to})
		})
	}
}

// CompleteDisk records that the guest has a volume, and ends a pending change.
func CompleteDisk(tx *state.Txn, old *Attachment, now structs.Time) {
	changeDisk(tx, old, now, func(a *Attachment, _ *Volume) {
		if a.Disk.Pending = nil; a.Status == AttachmentAttaching {
			a.Status, a.AttachedAt = AttachmentAttached, now
		}
	})
}

// CompleteWithoutHost makes a volume in-use that an offloaded instance has just got, as Nova does.
func CompleteWithoutHost(tx *state.Txn, old *Attachment, now structs.Time) {
	changeDisk(tx, old, now, func(a *Attachment, _ *Volume) { a.Status, a.AttachedAt = AttachmentAttached, now })
}

// BeginDetach records the request to detach a volume.
func BeginDetach(tx *state.Txn, old *Attachment, p Pending, now structs.Time) error {
	if old.Disk.Pending != nil {
		return Invalid("volume", "Volume %s is being attached to or detached from this instance.", old.VolumeID)
	}
	if err := old.Volume(tx).Require("detach it", InUse, Detaching, Reserved, Error); err != nil {
		return err
	}
	p.Detach = true
	changeDisk(tx, old, now, func(a *Attachment, _ *Volume) { a.Disk.Pending = &p })
	return nil
}

// UpdateDisk changes the settings of a disk.
func UpdateDisk(tx *state.Txn, old *Attachment, now structs.Time, change func(*Disk)) {
	changeDisk(tx, old, now, func(a *Attachment, _ *Volume) { change(a.Disk) })
}

// ReimageDisk records that a rebuild writes an image to a volume of its instance.
func ReimageDisk(tx *state.Txn, a *Attachment, image structs.ImageID, now structs.Time) error {
	if a.External {
		return structs.Errorf(structs.KindInvalid, "An image cannot be written to a root volume of an external Block "+
			"Storage service. Create a new instance, or rebuild with the same image and compute API 2.92 or earlier.")
	}
	v := GetVolume(tx, a.VolumeID).Copy()
	if len(v.Jobs) > 0 { // the rebuild is no job, and would overtake them
		return structs.Errorf(structs.KindConflict, "Cannot rebuild the instance before the work to %s has ended.",
			v.Jobs[0].Kind)
	}
	if err := cmp.Or(v.Require("rebuild its instance", InUse), takeImage(tx, v, image)); err != nil {
		return err
	}
	putVolume(tx, v, now)
	return nil
}

// UndoReimage gives a volume the image metadata that it had before ReimageDisk.
func UndoReimage(tx *state.Txn, a *Attachment, metadata map[string]string, now structs.Time) {
	v := GetVolume(tx, a.VolumeID).Copy()
	v.ImageMetadata = metadata
	putVolume(tx, v, now)
}

// FailDisk gives up the pending change of a disk, and tells the user why.
func FailDisk(tx *state.Txn, a *Attachment, cause, detail string, now structs.Time) {
	p, v := a.Disk.Pending, a.Volume(tx)
	job := &Job{Kind: ActionAttach, RequestID: p.RequestID}
	if p.Detach {
		job.Kind = ActionDetach
		CompleteDisk(tx, a, now)
	} else {
		RemoveDisk(tx, a, false, now)
	}
	if !a.External { // the action of the instance has the error, too
		addMessage(tx, v, job, structs.KindUnavailable, cause, detail, now)
	}
}

// RemoveDisk takes a volume from its instance. With remove the volume is deleted, unless something
// else depends on it. A volume that was never placed is always deleted.
func RemoveDisk(tx *state.Txn, a *Attachment, remove bool, now structs.Time) {
	attachmentTable.Delete(tx, string(a.ID))
	trafficTable.Delete(tx, string(a.ID))
	if a.External {
		releaseExternal(tx, a.ID, remove)
		return
	}
	v := GetVolume(tx, a.VolumeID).Copy()
	if v.awaitsInstance() {
		removeVolume(tx, v.ID)
		return
	}
	if v.Move != nil && v.Move.Swap {
		endMove(tx, v, publicError(structs.KindConflict, "its instance was deleted"), now)
	}
	attachmentsChanged(tx, v, now)
	if remove && v.GroupID == "" && checkUnused(tx, v, false) == nil {
		v = v.Copy()
		beginDelete(tx, v, "", now)
		dispatch(tx, v, now)
	}
}

// ReleaseInstance takes all volumes from an instance, and deletes those that go with it. After a
// failed build these are only the volumes that were created for it.
func ReleaseInstance(tx *state.Txn, id structs.InstanceID, failedBuild bool, now structs.Time) {
	for _, a := range slices.Collect(InstanceDisks(tx, id)) {
		attached := !a.Disk.Pending.Attaches()
		RemoveDisk(tx, a, a.Disk.DeleteOnTermination && attached && (a.Disk.Made || !failedBuild), now)
	}
}

// GuestDisk is a volume as the host of its instance needs to know it.
type GuestDisk struct {
	VolumeID   structs.VolumeID `codec:"v"`
	Store      string           `codec:"st"`
	Generation uint64           `codec:"g"` // at which the host may use it
	SizeGiB    int64            `codec:"sz"`
	Device     string           `codec:"dev"`
	Bus        string           `codec:"bus,omitempty"`
	CDROM      bool             `codec:"cd,omitempty"`
	BootIndex  int              `codec:"bi"`
	ReadOnly   bool             `codec:"ro,omitempty"`
	Shared     bool             `codec:"sh,omitempty"`
	Limits     Limits           `codec:"l"`
	// NoData says that the volume could not be created, or was lost.
	NoData bool `codec:"nd,omitempty"`
	// LastJob is the number of the volume's newest job.
	LastJob uint64 `codec:"lj,omitempty"`
	// External is the id of the ExternalDisk, for which the host must call Volume.Connect; "" for a
	// volume in a store.
	External structs.AttachmentID `codec:"x,omitempty"`
	// TargetStore and TargetGeneration are set while the volume moves to that store.
	TargetStore      string `codec:"ts,omitempty"`
	TargetGeneration uint64 `codec:"tg,omitempty"`
	// SwapTarget is set by the host, to reach the target of the volume's swap.
	SwapTarget bool `codec:"-"`
}

// GuestDisks returns the volumes that the guest of an instance has, and the one that is being
// attached, which may be "".
func GuestDisks(r state.Reader, id structs.InstanceID, attaching structs.VolumeID) (disks []GuestDisk) {
	for a := range InstanceDisks(r, id) {
		if a.Disk.Pending.Attaches() && a.VolumeID != attaching {
			continue
		}
		v := a.Volume(r)
		d := GuestDisk{VolumeID: v.ID, Store: v.Store, Generation: v.Generation, SizeGiB: v.SizeGiB,
			Device: a.Device, Bus: a.Disk.Bus, CDROM: a.Disk.CDROM, BootIndex: a.Disk.BootIndex, ReadOnly: a.ReadOnly,
			Shared: v.Multiattach, NoData: v.NoData, LastJob: v.LastJob}
		if a.External {
			d.External = a.ID
		} else {
			d.Limits = LimitsOf(r, v)
		}
		if v.Move != nil {
			d.TargetStore, d.TargetGeneration = v.Move.Target.Store, v.Move.Target.Generation
		}
		disks = append(disks, d)
	}
	return disks
}
