package ec2

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// mappingInput is an element of the parameter BlockDeviceMapping.
type mappingInput struct {
	DeviceName  string `form:",required"`
	VirtualName string // an instance has the ephemeral disk of its flavor in any case
	NoDevice    *string
	Ebs         *struct {
		SnapshotID          string
		VolumeSize          int64
		DeleteOnTermination *bool
		volumeOptions
	}
}

// maxMappings limits the volumes of a new instance or an image.
const maxMappings = 26

// namesRoot reports whether a device is the root device of any image, whatever name the image has for that.
func namesRoot(device string) bool {
	return slices.Contains([]string{"sda", "sda1", "xvda", "vda"}, path.Base(device))
}

func sameDevice(a, b string) bool { return path.Base(a) == path.Base(b) }

func badMapping(format string, args ...any) error {
	return refuse("InvalidBlockDeviceMapping", format, args...)
}

// bootsLocally reports whether instances of an image get a local root disk, because only that can be booted with
// the kernel of another image, or be written from an encrypted image.
func bootsLocally(img *images.Image) bool {
	return img.SHA512 != "" && (img.Encrypted || instances.BootImagesOf(img.Properties).Kernel != "")
}

// mapsToDisk reports whether EC2 shows a device that an image lists. Compute handles the others.
func mapsToDisk(d compute.BlockDevice) bool {
	return (d.SourceType == "snapshot" || d.SourceType == "blank" && d.DestinationType == "volume") &&
		d.DeviceType != "cdrom" && (d.Name != "" || d.BootIndex == 0)
}

const listedProperty = "block_device_mapping"

// imageDisks returns the volumes of an image's instances, the root volume first. The owner of the image chooses
// the snapshots: imageState checks them.
func imageDisks(c *call, img *images.Image) []ec2s.Disk {
	known := ec2s.GetImage(c.state(), img.ID)
	if len(known.Disks) > 0 && known.Listed == img.Properties[listedProperty] {
		return slices.Clone(known.Disks)
	}
	all := []ec2s.Disk{{Device: cmp.Or(img.Properties["root_device_name"], "/dev/vda"), DeleteOnTermination: true}}
	listed, _ := compute.ImageDevices(img) // Compute refuses to use an image with a bad list
	for _, d := range listed {
		disk := ec2s.Disk{Device: d.Name, SnapshotID: structs.SnapshotID(d.UUID), SizeGiB: d.Size,
			DeleteOnTermination: d.DeleteOnTermination}
		switch {
		case !mapsToDisk(d):
		case d.BootIndex != 0:
			all = append(all, disk)
		case d.SourceType == "snapshot":
			disk.Device, disk.Bus = cmp.Or(d.Name, all[0].Device), d.Bus
			all[0] = disk
		}
	}
	return all
}

// imageGiB returns the smallest volume for the data of an image.
func imageGiB(img *images.Image) int64 {
	return max(1, img.MinDiskGiB, (max(img.Size, img.VirtualSize)+1<<30-1)>>30)
}

// applyMappings changes, adds and removes disks, of which the first is the root volume.
func applyMappings(c *call, all []ec2s.Disk, mappings []mappingInput) ([]ec2s.Disk, error) {
	var seen []string
	for _, m := range mappings {
		if err := checkDeviceName(m.DeviceName); err != nil {
			return nil, err
		}
		i := slices.IndexFunc(all, func(d ec2s.Disk) bool { return sameDevice(d.Device, m.DeviceName) })
		if i < 0 && namesRoot(m.DeviceName) {
			i = 0
		}
		name := path.Base(m.DeviceName)
		if i == 0 {
			name = "root"
		}
		switch {
		case slices.Contains(seen, name):
			return nil, badMapping("The device '%s' is used in more than one block-device mapping", m.DeviceName)
		case m.Ebs != nil && m.VirtualName != "", m.Ebs == nil && m.NoDevice == nil &&
			!strings.HasPrefix(m.VirtualName, "ephemeral"):
			return nil, badMapping("The device '%s' needs one of Ebs, NoDevice and a VirtualName such as ephemeral0.",
				m.DeviceName)
		case m.Ebs != nil && m.NoDevice == nil:
			if i < 0 {
				i, all = len(all), append(all, ec2s.Disk{DeleteOnTermination: true})
			}
			if err := m.change(c, &all[i], i == 0); err != nil {
				return nil, err
			}
		case i == 0:
			return nil, badMapping("The root device '%s' cannot be removed.", m.DeviceName)
		case i > 0:
			all = slices.Delete(all, i, i+1)
		}
		if seen = append(seen, name); len(all) > maxMappings {
			return nil, badMapping("There can be %d volumes.", maxMappings)
		}
	}
	return all, nil
}

func (m *mappingInput) change(c *call, d *ec2s.Disk, root bool) error {
	d.Device, d.Type, d.Encrypted = m.DeviceName, cmp.Or(m.Ebs.VolumeType, d.Type), d.Encrypted || m.Ebs.Encrypted
	d.DeleteOnTermination = *cmp.Or(m.Ebs.DeleteOnTermination, &d.DeleteOnTermination)
	if m.Ebs.SnapshotID != "" {
		s, err := snapshots.find(c, m.Ebs.SnapshotID)
		if err != nil {
			return err
		}
		if s.ID != d.SnapshotID {
			d.SnapshotID, d.SizeGiB = s.ID, s.SizeGiB
		}
	}
	d.SizeGiB = cmp.Or(m.Ebs.VolumeSize, d.SizeGiB)
	switch s := volumes.GetSnapshot(c.state(), d.SnapshotID); {
	case d.SizeGiB < 0 || d.SizeGiB == 0 && s == nil && !root:
		return badMapping("The device '%s' needs a VolumeSize or a SnapshotId.", m.DeviceName)
	case s != nil && d.SizeGiB != 0 && d.SizeGiB < s.SizeGiB:
		return badMapping("Volume of size %dGB is smaller than snapshot '%s', expect size >= %dGB", d.SizeGiB,
			snapshots.id(s), s.SizeGiB)
	}
	return nil
}

// blockDevice returns a disk as Compute takes it, without a type. position 0 is the root volume.
func blockDevice(d ec2s.Disk, position int) compute.BlockDevice {
	b := compute.BlockDevice{SourceType: "blank", DestinationType: "volume", Size: d.SizeGiB, BootIndex: -1,
		DeleteOnTermination: d.DeleteOnTermination, OfImage: true}
	if d.SnapshotID != "" {
		b.SourceType, b.UUID = "snapshot", string(d.SnapshotID)
	}
	if position == 0 {
		b.BootIndex, b.Bus = 0, d.Bus
	}
	return b
}

type imageMapping struct {
	Device              string `xml:"deviceName" filter:"block-device-mapping.device-name"`
	SnapshotID          string `xml:"ebs>snapshotId,omitempty" filter:"block-device-mapping.snapshot-id"`
	Size                int64  `xml:"ebs>volumeSize" filter:"block-device-mapping.volume-size"`
	Type                string `xml:"ebs>volumeType" filter:"block-device-mapping.volume-type"`
	Encrypted           bool   `xml:"ebs>encrypted" filter:"block-device-mapping.encrypted"`
	DeleteOnTermination bool   `xml:"ebs>deleteOnTermination" filter:"block-device-mapping.delete-on-termination"`
}

func viewImageMappings(c *call, img *images.Image) (all []imageMapping) {
	for i, d := range imageDisks(c, img) {
		m := imageMapping{d.Device, shortID("snap", d.SnapshotID), d.SizeGiB, cmp.Or(d.Type, "gp2"), d.Encrypted,
			d.DeleteOnTermination}
		if s := volumes.GetSnapshot(c.state(), d.SnapshotID); s != nil && s.ProjectID == img.ProjectID {
			m.Size, m.Encrypted = max(m.Size, s.SizeGiB), volumes.GetVolume(c.state(), s.VolumeID).Encrypted
		}
		if m.Size == 0 {
			m.Size = imageGiB(img)
		}
		if i > 0 || !bootsLocally(img) {
			all = append(all, m)
		}
	}
	return all
}

type instanceMapping struct {
	Device              string `xml:"deviceName" filter:"block-device-mapping.device-name"`
	VolumeID            string `xml:"ebs>volumeId" filter:"block-device-mapping.volume-id"`
	Status              string `xml:"ebs>status" filter:"block-device-mapping.status"`
	AttachTime          string `xml:"ebs>attachTime" filter:"block-device-mapping.attach-time"`
	DeleteOnTermination bool   `xml:"ebs>deleteOnTermination" filter:"block-device-mapping.delete-on-termination"`
}

// instanceDisks returns the attachments of an instance, that of the root volume first.
func instanceDisks(c *call, id structs.InstanceID) (all []*volumes.Attachment) {
	for a := range volumes.InstanceDisks(c.state(), id) {
		if a.Disk.BootIndex == 0 {
			all = slices.Insert(all, 0, a)
		} else {
			all = append(all, a)
		}
	}
	return all
}

func viewInstanceMappings(c *call, id structs.InstanceID) (all []instanceMapping) {
	for _, a := range instanceDisks(c, id) {
		v := viewVolumeAttachment(c, a)
		all = append(all, instanceMapping{v.Device, v.VolumeID, v.Status, v.AttachTime, v.DeleteOnTermination})
	}
	return all
}
