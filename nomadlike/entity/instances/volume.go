package instances

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// VolumeRequest has the fields of the requests to attach and detach a volume. They are refused like
// an OperationCreateRequest, but wait behind an operation that has no task.
type VolumeRequest struct {
	InstanceID structs.InstanceID `codec:"i"`
	By         volumes.Pending    `codec:"by"`
	Admin      bool               `codec:"adm"`
	Now        structs.Time       `codec:"now"`
}

// VolumeAttachRequest attaches an existing volume.
type VolumeAttachRequest struct {
	VolumeRequest
	Spec volumes.DiskSpec `codec:"s"`
}

// VolumeDetachRequest detaches a volume that is not the root disk.
type VolumeDetachRequest struct {
	VolumeRequest
	VolumeID structs.VolumeID `codec:"v"`
}

// VolumeSwapRequest copies an external volume to Target, and moves the guest there. It is KindConflict
// while the instance has another operation.
type VolumeSwapRequest struct {
	VolumeRequest
	VolumeID structs.VolumeID `codec:"v"`
	Target   structs.VolumeID `codec:"t"`
}

// VolumeUpdateRequest changes an attachment.
type VolumeUpdateRequest struct {
	InstanceID          structs.InstanceID `codec:"i"`
	VolumeID            structs.VolumeID   `codec:"v"`
	DeleteOnTermination bool               `codec:"d"`
	Now                 structs.Time       `codec:"now"`
}

// VolumesSnapshotRequest makes an image of an instance that boots from a volume. The image has no
// data; its properties name the snapshots.
type VolumesSnapshotRequest struct {
	Action      Operation          `codec:"a"`
	Snapshots   []volumes.Snapshot `codec:"s"`
	Image       images.Image       `codec:"img"`
	ImageLimits images.ImageLimits `codec:"il,omitempty"`
	Now         structs.Time       `codec:"now"`
}

// NotAttached returns the error for a volume that an instance does not have.
func NotAttached(id structs.InstanceID, volume structs.VolumeID) error {
	return structs.Errorf(structs.KindNotFound, "Instance %s is not attached to volume %s", id, volume)
}

// MayQuiesce reports whether the instance's image says that the guest can freeze its file systems.
func (i *Instance) MayQuiesce() bool { return i.imageFlag("hw_qemu_guest_agent") || i.MustQuiesce() }

// MustQuiesce reports whether a snapshot is to fail if the file systems of the running guest cannot be
// frozen.
func (i *Instance) MustQuiesce() bool { return i.imageFlag("os_require_quiesce") }

func (i *Instance) imageFlag(property string) bool {
	return slices.Contains([]string{"1", "t", "true", "on", "y", "yes"}, strings.ToLower(i.ImageProps[property]))
}

// ForVolumes returns the instance as its volumes know it.
func (i *Instance) ForVolumes() volumes.Instance {
	local := len(i.EphemeralDisks())
	if !i.Flavor.RootOnVolume {
		local++
	}
	if i.SwapMiB() > 0 {
		local++
	}
	return volumes.Instance{ID: i.ID, HostID: i.HostID, LocalDisks: local, Bus: i.DiskBus()}
}

// DiskBus returns the bus of the instance's local disks, and of volumes that name none.
func (i *Instance) DiskBus() string { return cmp.Or(i.ImageProps["hw_disk_bus"], "virtio") }

// LocalRootDevice returns the name of a root disk that is not a volume. Image properties can set it.
func (i *Instance) LocalRootDevice() string {
	return cmp.Or(i.ImageProps["img_root_device_name"], i.ImageProps["root_device_name"],
		volumes.DeviceName(i.DiskBus(), 0))
}

// RootDevice returns the name of the root disk, which for a volume is that of its attachment.
func (i *Instance) RootDevice(r state.Reader) string {
	if i.Flavor.RootOnVolume {
		if a := volumes.RootDisk(r, i.ID); a != nil {
			return a.Device
		}
	}
	return i.LocalRootDevice()
}

// ForVolumes returns the host as its stores know it.
func (h *Host) ForVolumes() volumes.Host {
	return volumes.Host{ID: h.ID, Name: h.Name, Zone: h.Zone, Down: h.Status == HostDown || h.ForcedDown,
		Format: h.Format}
}
