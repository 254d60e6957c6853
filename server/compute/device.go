package compute

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// BlockDevice maps a source of data to a disk of a new instance. The words are those of Nova's
// block_device_mapping_v2.
type BlockDevice struct {
	SourceType      string // volume, image, snapshot or blank
	DestinationType string // local or volume; "" follows the source
	UUID            string // of the source
	VolumeType      string
	BootIndex       int64  // -1 is a disk that the instance does not boot from
	Size            int64  // in MiB for swap, else in GiB; 0 is the flavor's or the source's
	GuestFormat     string // swap, or the file system of a blank local disk
	// Name is the device name in the request. As with Nova's libvirt driver, the guest gets the next
	// free one; Name only replaces a device that the image lists.
	Name string
	// Suppressed marks an entry that only removes the image's device with that name.
	Suppressed bool

	// The other fields are for volumes.
	Bus                 string // "" is that of the image
	DeviceType          string // disk, cdrom or ""
	Tag                 string
	VolumeName          string // of a new volume; "" is Nova's
	DeleteOnTermination bool
	// OfImage says that an image lists the device. Its snapshot then boots without being marked bootable.
	OfImage bool
}

// Sources and destinations of block devices.
const (
	sourceVolume      = "volume"
	sourceImage       = "image"
	sourceSnapshot    = "snapshot"
	sourceBlank       = "blank"
	destinationLocal  = "local"
	destinationVolume = "volume"
)

func (d *BlockDevice) isVolume() bool {
	return d.DestinationType == destinationVolume ||
		d.DestinationType == "" && (d.SourceType == sourceVolume || d.SourceType == sourceSnapshot)
}

const (
	badMapping      = "Block Device Mapping is Invalid: "
	badBootSequence = badMapping + "Boot sequence for the instance and image/block device mapping combination is " +
		"not valid."
	// maxLocalDisks counts the root disk, too. It is the default of Nova's max_local_block_devices.
	maxLocalDisks = 3
)

var fileSystems = []string{"ext2", "ext3", "ext4", "xfs", "vfat", "ntfs"}

var buses = []string{"virtio", "scsi", "sata", "ide", "usb"}

// checkDevices checks the devices of a request as far as that needs no other service.
func checkDevices(devices []BlockDevice, imageID string) error {
	var order []int64
	blanks := 0
	for i := range devices {
		d := &devices[i]
		if err := d.check(imageID); err != nil {
			return err
		}
		if d.BootIndex >= 0 {
			order = append(order, d.BootIndex)
		}
		if d.SourceType == sourceBlank && !d.isVolume() {
			blanks++
		}
	}
	if imageID != "" && !slices.Contains(order, 0) { // the image is the root disk
		order = append(order, 0)
	}
	slices.Sort(order)
	for i, index := range order {
		if index != int64(i) {
			return invalid(badBootSequence)
		}
	}
	if blanks >= maxLocalDisks {
		return invalid(badMapping+"You specified more local devices than the limit allows (%d with the root disk)",
			maxLocalDisks)
	}
	return nil
}

func (d *BlockDevice) check(imageID string) error {
	switch {
	case d.SourceType == "":
		return invalid(badMapping + "Invalid source_type field (want volume, image, snapshot or blank).")
	case d.Size < 0 || d.Size > math.MaxInt32:
		return invalid(badMapping+"Invalid volume_size %d (want 0 to %d).", d.Size, math.MaxInt32)
	case d.SourceType == sourceBlank && d.UUID != "":
		return invalid(badMapping + "Invalid device UUID.")
	case d.SourceType != sourceBlank && d.UUID == "":
		return invalid(badMapping + "Missing device UUID.")
	case d.isVolume():
		return d.checkVolume()
	case d.VolumeType != "":
		return invalid(badMapping + "Specifying a volume_type with destination_type=local is not supported.")
	case d.SourceType == sourceBlank:
		return d.checkBlank()
	case d.SourceType != sourceImage || imageID == "" || d.BootIndex != 0:
		return invalid(badMapping+"Mapping %s to local is not supported.", d.SourceType)
	case !strings.EqualFold(d.UUID, imageID):
		return invalid(badBootSequence)
	}
	return nil
}

func (d *BlockDevice) checkVolume() error {
	switch {
	case d.SourceType == sourceVolume && d.VolumeType != "":
		return invalid(badMapping + "Specifying volume type to existing volume is not supported.")
	case d.SourceType == sourceImage && d.Size == 0:
		return invalid(badMapping + "Images with destination_type 'volume' need to have a non-zero size specified")
	case d.SourceType == sourceBlank && d.Size == 0:
		return invalid(badMapping + "Blank volumes (source: 'blank', dest: 'volume') need to have non-zero size")
	case d.Bus != "" && !slices.Contains(buses, d.Bus):
		return invalid(badMapping+"disk_bus %q is not supported (want %s).", d.Bus, strings.Join(buses, ", "))
	case d.DeviceType != "" && d.DeviceType != "disk" && d.DeviceType != "cdrom":
		return invalid(badMapping+"device_type %q is not supported (want disk or cdrom).", d.DeviceType)
	case d.DeviceType == "cdrom" && d.Bus == "virtio":
		return invalid(badMapping + "a cdrom cannot be on the bus virtio (want scsi, sata, ide or usb).")
	}
	return nil
}

func (d *BlockDevice) checkBlank() error {
	if d.BootIndex >= 0 {
		return invalid(badBootSequence)
	}
	if f := d.GuestFormat; f != "" && f != "swap" && !slices.Contains(fileSystems, f) {
		return invalid(badMapping+"guest_format %q is not supported (want swap, %s).", f, strings.Join(fileSystems, ", "))
	}
	return nil
}

// scratchDisks returns the ephemeral and swap disks that the devices ask for, or nil if the instance
// gets those of its flavor. It returns an error if they exceed the flavor. Call checkDevices first.
func scratchDisks(devices []BlockDevice, flavor *instances.Flavor) (*instances.ScratchDisks, error) {
	var s instances.ScratchDisks
	free, swaps := flavor.EphemeralGiB, 0
	for _, d := range devices {
		if d.SourceType != sourceBlank || d.isVolume() {
			continue
		}
		if d.GuestFormat == "swap" {
			s.SwapMiB, swaps = d.Size, swaps+1
			continue
		}
		size := cmp.Or(d.Size, flavor.EphemeralGiB)
		if size == 0 || size > free {
			return nil, invalid("Ephemeral disks requested are larger than the instance type allows (%d GiB). If no "+
				"size is given in one block device mapping, flavor ephemeral size will be used.", flavor.EphemeralGiB)
		}
		free -= size
		s.Ephemeral = append(s.Ephemeral, instances.EphemeralDisk{GiB: size, FileSystem: d.GuestFormat})
	}
	switch {
	case swaps > 1:
		return nil, invalid(badMapping + "More than one swap drive requested.")
	case s.SwapMiB > flavor.SwapMiB:
		return nil, invalid("Swap drive requested is larger than instance type allows (%d MiB).", flavor.SwapMiB)
	case s.SwapMiB == 0 && s.Ephemeral == nil:
		return nil, nil
	}
	return &s, nil
}
