package compute

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// Disks authorizes the volumes of new instances, and the snapshots of an instance's volumes. The
// commands of instances create them.
type Disks interface {
	// ExistingVolume returns a volume that the caller may attach.
	ExistingVolume(ctx context.Context, caller policy.Caller, id string) (*volumes.Volume, error)
	// NewVolume describes the volume for a device whose source is an image, a snapshot or blank.
	NewVolume(ctx context.Context, caller policy.Caller, d *BlockDevice) (*volumes.Spec, error)
	// Content returns what is known of the data in an image or snapshot that NewVolume has accepted.
	Content(ctx context.Context, caller policy.Caller, o volumes.Origin) (volumes.Attributes, error)
	// Reserve readies the disks of a request in an external service, and calls commit to propose it.
	Reserve(ctx context.Context, caller policy.Caller, req *instances.InstanceCreateRequest, commit func() error) error
	// VolumeChanged takes the report of an external service that an attached volume has grown.
	VolumeChanged(ctx context.Context, a *volumes.Attachment) error
	// SnapshotProject returns the owner of a snapshot, or "" if the snapshot does not exist.
	SnapshotProject(ctx context.Context, caller policy.Caller, id string) (structs.ProjectID, error)
	MaySnapshot(ctx context.Context, caller policy.Caller, id structs.VolumeID) error
}

func (absentService) Content(context.Context, policy.Caller, volumes.Origin) (volumes.Attributes, error) {
	return volumes.Attributes{}, errNoVolumes
}

func (absentService) Reserve(_ context.Context, _ policy.Caller, _ *instances.InstanceCreateRequest,
	commit func() error) error {
	return commit()
}

func (absentService) VolumeChanged(context.Context, *volumes.Attachment) error { return nil }

func (absentService) SnapshotProject(context.Context, policy.Caller, string) (structs.ProjectID, error) {
	return "", nil
}

func (absentService) ExistingVolume(context.Context, policy.Caller, string) (*volumes.Volume, error) {
	return nil, errNoVolumes
}

func (absentService) NewVolume(context.Context, policy.Caller, *BlockDevice) (*volumes.Spec, error) {
	return nil, errNoVolumes
}

func (absentService) MaySnapshot(_ context.Context, _ policy.Caller, id structs.VolumeID) error {
	return noVolume(string(id))
}

var errNoVolumes = invalid(badMapping + "this cloud has no volume service; map source_type image with boot_index 0, " +
	"or source_type blank, to destination_type local.")

// errMultiattach is for clients that predate volumes with several attachments.
var errMultiattach = invalid("Multiattach volumes are only supported starting with compute API version 2.60.")

// resolveDisks returns the volumes of a new instance, the root volume first. root stands for the image
// that is on the root volume; it is nil if the instance has a local root disk.
func (s *Service) resolveDisks(ctx context.Context, caller policy.Caller,
	spec *CreateSpec) (disks []volumes.DiskSpec, root *images.Image, err error) {
	devices := slices.DeleteFunc(slices.Clone(spec.Devices), func(d BlockDevice) bool { return !d.isVolume() })
	if len(devices) == 0 {
		return nil, nil, nil
	}
	if err := caller.Authorize(ruleCreateWithVolume, caller.Own()); err != nil {
		return nil, nil, err
	}
	if i := slices.IndexFunc(devices, func(d BlockDevice) bool { return d.BootIndex == 0 }); i > 0 {
		devices = slices.Concat(devices[i:i+1], devices[:i], devices[i+1:])
	}
	for i := range devices {
		d := &devices[i]
		disk, content, err := s.resolveDisk(ctx, caller, spec, d)
		if structs.IsKind(err, structs.KindNotFound) {
			return nil, nil, invalid(badMapping+"failed to get %s %s. %v", d.SourceType, d.UUID, err)
		} else if err != nil {
			return nil, nil, err
		}
		if d.BootIndex == 0 {
			if !content.Bootable && !d.OfImage && d.SourceType != sourceBlank { // a system may be installed on it
				return nil, nil, invalid("Block Device %s is not bootable.", cmp.Or(d.UUID, d.SourceType))
			}
			root = imageOnVolume(content.ImageMetadata)
		}
		disks = append(disks, disk)
	}
	return disks, root, nil
}

// resolveDisk returns the disk for a device, and what is known of the data on it.
func (s *Service) resolveDisk(ctx context.Context, caller policy.Caller, spec *CreateSpec,
	d *BlockDevice) (disk volumes.DiskSpec, content volumes.Attributes, err error) {
	disk.Disk = volumes.Disk{Bus: d.Bus, CDROM: d.DeviceType == "cdrom", Tag: d.Tag,
		BootIndex: int(max(d.BootIndex, -1)), DeleteOnTermination: d.DeleteOnTermination}
	if d.SourceType != sourceVolume {
		if disk.New, err = s.Disks.NewVolume(ctx, caller, d); err != nil {
			return disk, content, err
		}
		if o := disk.New.Origin; o.ImageID != "" || o.SnapshotID != "" {
			content, err = s.Disks.Content(ctx, caller, o)
		}
		return disk, content, err
	}
	v, err := s.Disks.ExistingVolume(ctx, caller, d.UUID)
	switch {
	case err != nil:
		return disk, content, err
	case v.Multiattach && !spec.Multiattach:
		return disk, content, errMultiattach
	case spec.MaxCount > 1:
		return disk, content, invalid("Cannot attach one or more volumes to multiple instances")
	}
	disk.VolumeID = v.ID
	return disk, v.Attributes, nil
}

// origin returns the source of the data for a new volume.
func (d *BlockDevice) origin() (o volumes.Origin) {
	switch d.SourceType {
	case sourceImage:
		o.ImageID = structs.ImageID(d.UUID)
	case sourceSnapshot:
		o.SnapshotID = structs.SnapshotID(d.UUID)
	}
	return o
}

// imageOnVolume returns the image that the metadata of a volume describes. A guest boots such an image
// through its firmware, so the result names no kernel.
func imageOnVolume(metadata map[string]string) *images.Image {
	img := &images.Image{Properties: maps.Clone(metadata)}
	img.MinMemoryMiB, _ = strconv.ParseInt(metadata["min_ram"], 10, 64) // users can write any text there
	for _, name := range []string{"image_id", "image_name", "checksum", "container_format", "disk_format", "min_disk",
		"min_ram", "size", "kernel_id", "ramdisk_id", mappingProperty, "bdm_v2"} {
		delete(img.Properties, name)
	}
	return img
}

// disksFor returns the disks of one instance of a request, with ids and keys of their own.
func disksFor(model []volumes.DiskSpec, id structs.InstanceID) []volumes.DiskSpec {
	disks := slices.Clone(model)
	for i := range disks {
		d := &disks[i]
		if d.AttachmentID = structs.AttachmentID(nomadlike.NewClusteredUUID()); d.New == nil {
			continue
		}
		named := *cmp.Or(d.New.Attributes.Name, new("")) != ""
		if d.New = volume.Fresh(*d.New); d.New.Origin == (volumes.Origin{}) && !named {
			d.New.Attributes.Name = new(string(id) + "-blank-vol")
		}
	}
	return disks
}

// mappingProperty is the property in which an image lists block devices, as JSON.
const mappingProperty = "block_device_mapping"

// mappedDevice is an element of mappingProperty, in the form of Nova.
type mappedDevice struct {
	SourceType          string  `json:"source_type"`
	DestinationType     string  `json:"destination_type"`
	BootIndex           *int64  `json:"boot_index"`
	DeviceName          string  `json:"device_name"`
	DeviceType          string  `json:"device_type"`
	Bus                 string  `json:"disk_bus"`
	GuestFormat         *string `json:"guest_format"`
	SnapshotID          *string `json:"snapshot_id"`
	VolumeID            *string `json:"volume_id"`
	ImageID             *string `json:"image_id"`
	Size                int64   `json:"volume_size"`
	DeleteOnTermination bool    `json:"delete_on_termination"`
	Tag                 *string `json:"tag"`
}

// ImageDevices returns the devices that an image lists. Their snapshots may be of any project.
func ImageDevices(img *images.Image) (devices []BlockDevice, _ error) {
	var mapped []mappedDevice
	if text := img.Properties[mappingProperty]; text != "" && json.Unmarshal([]byte(text), &mapped) != nil {
		return nil, invalid(badMapping+"the property %s of image %s is not a list of devices.", mappingProperty, img.ID)
	}
	for _, m := range mapped {
		value := func(s *string) string { return *cmp.Or(s, new("")) }
		devices = append(devices, BlockDevice{SourceType: m.SourceType, DestinationType: m.DestinationType,
			Name: m.DeviceName, UUID: value(cmp.Or(m.SnapshotID, m.VolumeID, m.ImageID)), Size: m.Size, Bus: m.Bus,
			BootIndex: *cmp.Or(m.BootIndex, new(int64(-1))), GuestFormat: value(m.GuestFormat), OfImage: true,
			DeviceType: m.DeviceType, Tag: value(m.Tag), DeleteOnTermination: m.DeleteOnTermination})
	}
	return devices, nil
}

// SetImageDevices makes an image list devices, which are snapshots or blank.
func SetImageDevices(img *images.Image, devices []BlockDevice) {
	var mapped []mappedDevice
	for _, d := range devices {
		m := mappedDevice{SourceType: d.SourceType, DestinationType: d.DestinationType, DeviceName: d.Name,
			DeviceType: cmp.Or(d.DeviceType, "disk"), Bus: d.Bus, Size: d.Size,
			DeleteOnTermination: d.DeleteOnTermination}
		if d.UUID != "" {
			m.SnapshotID = &d.UUID
		}
		if d.BootIndex >= 0 {
			m.BootIndex = &d.BootIndex
		}
		if d.GuestFormat != "" {
			m.GuestFormat = &d.GuestFormat
		}
		if d.Tag != "" {
			m.Tag = &d.Tag
		}
		mapped = append(mapped, m)
	}
	list, _ := json.Marshal(mapped) // of texts and numbers
	img.Properties[mappingProperty], img.Properties["bdm_v2"] = string(list), "True"
}

// withImageDevices adds the devices that an image lists to those of a request. The request wins if
// both name a device, and a root volume of the image replaces the image as the root disk.
func (s *Service) withImageDevices(ctx context.Context, caller policy.Caller, devices []BlockDevice,
	img *images.Image) ([]BlockDevice, error) {
	listed, err := ImageDevices(img)
	if err != nil {
		return nil, err
	}
	all := slices.Clone(devices)
	for _, d := range listed {
		if slices.ContainsFunc(devices, func(given BlockDevice) bool { return given.replaces(&d) }) {
			continue
		}
		if err := s.checkListed(ctx, caller, &d, img); err != nil {
			return nil, err
		}
		if d.BootIndex == 0 {
			all = slices.DeleteFunc(all, func(given BlockDevice) bool { return given.BootIndex == 0 })
		}
		all = append(all, d)
	}
	return all, nil
}

// checkListed refuses a device of an image whose data is not the author's. Otherwise the code in an
// image could be given any volume or snapshot that the user who boots it may read.
func (s *Service) checkListed(ctx context.Context, caller policy.Caller, d *BlockDevice, img *images.Image) error {
	if d.SourceType == sourceSnapshot {
		project, err := s.Disks.SnapshotProject(ctx, caller, d.UUID)
		if err != nil || project != "" && project == img.ProjectID {
			return err
		}
	}
	if d.SourceType == sourceBlank || d.SourceType == sourceImage && d.UUID == string(img.ID) {
		return nil
	}
	return invalid(badMapping+"image %s lists the %s %s (want a snapshot that exists in the image's project, or a "+
		"blank disk).", img.ID, d.SourceType, d.UUID)
}

// replaces reports whether a device of a request takes the place of one that the image lists.
func (d *BlockDevice) replaces(listed *BlockDevice) bool {
	return d.Name != "" && path.Base(d.Name) == path.Base(listed.Name) && (d.isVolume() || d.BootIndex != 0) ||
		d.isVolume() && d.BootIndex == 0 && listed.BootIndex == 0
}

// snapshotVolumes makes an image of an instance that boots from a volume: a snapshot of each of its
// volumes, and an image without data that lists them.
func (s *Service) snapshotVolumes(ctx context.Context, caller policy.Caller, rd state.Reader,
	ins *instances.Instance, op instances.Operation, img *images.Image) error {
	if err := caller.Authorize(ruleSnapshotVolumes, owner(ins)); err != nil {
		return err
	}
	if s.Images.Endpoint() != "" {
		return invalid("An external Image service cannot keep an image of a volume-backed instance. Take snapshots " +
			"of its volumes instead.")
	}
	req := &instances.VolumesSnapshotRequest{Action: op, Now: s.Time(),
		ImageLimits: images.GetImageLimits(rd, img.ProjectID, s.ImageLimits)}
	if root := volumes.RootDisk(rd, ins.ID); root != nil && root.External {
		return s.snapshotExternal(ctx, caller, rd, req, img)
	}
	var mapped []BlockDevice
	for a := range volumes.InstanceDisks(rd, ins.ID) {
		if err := s.Disks.MaySnapshot(ctx, caller, a.VolumeID); err != nil {
			return err
		}
		id := nomadlike.NewUUID()
		req.Snapshots = append(req.Snapshots, volumes.Snapshot{ID: structs.SnapshotID(id), VolumeID: a.VolumeID,
			UserID: caller.UserID, Name: new("snapshot for " + img.Name)})
		mapped = append(mapped, mappingOf(a, id, volumes.GetVolume(rd, a.VolumeID).SizeGiB))
		if a.Disk.BootIndex == 0 {
			img.Properties["root_device_name"] = a.Device
		}
	}
	return s.proposeVolumesImage(ctx, caller, req, img, mapped)
}

// proposeVolumesImage creates the image that lists the snapshots of an instance's volumes.
func (s *Service) proposeVolumesImage(ctx context.Context, caller policy.Caller,
	req *instances.VolumesSnapshotRequest, img *images.Image, mapped []BlockDevice) error {
	SetImageDevices(img, mapped)
	if _, err := s.Images.Create(ctx, caller, img); err != nil {
		return err
	}
	img.Status, img.MinDiskGiB = images.ImageActive, 0
	req.Image, req.Action.Args.NewImageID = *img, img.ID
	_, err := commands.InstanceVolumesSnapshot.Propose(ctx, s.core, req)
	return imageLimitError(err, img)
}

// mappingOf returns the device that an instance gets from the snapshot of an attached volume.
func mappingOf(a *volumes.Attachment, snapshotID string, sizeGiB int64) BlockDevice {
	d := BlockDevice{SourceType: sourceSnapshot, DestinationType: destinationVolume, Name: a.Device, Bus: a.Disk.Bus,
		UUID: snapshotID, Size: sizeGiB, BootIndex: int64(a.Disk.BootIndex), Tag: a.Disk.Tag,
		DeleteOnTermination: a.Disk.DeleteOnTermination}
	if a.Disk.CDROM {
		d.DeviceType = "cdrom"
	}
	return d
}

// RootImageID returns the image that was written to the volume that an instance boots from, or "".
func RootImageID(rd state.Reader, id structs.InstanceID) string {
	if a := volumes.RootDisk(rd, id); a != nil {
		return a.Volume(rd).ImageMetadata["image_id"]
	}
	return ""
}
