package compute

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
)

// BlockDevice maps a source of data to a disk of a new instance. The words are those of Nova's
// block_device_mapping_v2.
type BlockDevice struct {
	SourceType      string // volume, image, snapshot or blank
	DestinationType string // local or volume
	UUID            string // of the source
	VolumeType      string
	BootIndex       int64  // -1 is a disk that the instance does not boot from
	Size            int64  // in MiB for swap, else in GiB; 0 is the flavor's
	GuestFormat     string // swap, or the file system of a blank local disk
}

// ErrNoVolumes is the error for a device that needs a volume.
var ErrNoVolumes = invalid(badMapping + "this cloud has no volume service; map source_type image with boot_index 0, " +
	"or source_type blank, to destination_type local.")

const (
	badMapping      = "Block Device Mapping is Invalid: "
	badBootSequence = badMapping + "Boot sequence for the instance and image/block device mapping combination is " +
		"not valid."
	// maxLocalDisks counts the root disk, too. It is the default of Nova's max_local_block_devices.
	maxLocalDisks = 3
)

var fileSystems = []string{"ext2", "ext3", "ext4", "xfs", "vfat", "ntfs"}

// checkDevices accepts local disks: the image as the root disk, and blank ones. Other devices need
// volumes.
func checkDevices(devices []BlockDevice, imageID string) error {
	roots, blanks := 0, 0
	for i := range devices {
		if err := devices[i].check(imageID); err != nil {
			return err
		}
		if devices[i].SourceType == "blank" {
			blanks++
		} else {
			roots++
		}
	}
	if roots > 1 {
		return invalid(badBootSequence)
	}
	if blanks >= maxLocalDisks {
		return invalid(badMapping+"You specified more local devices than the limit allows (%d with the root disk)",
			maxLocalDisks)
	}
	return nil
}

func (d *BlockDevice) check(imageID string) error {
	switch {
	case d.SourceType == "blank" && d.UUID != "":
		return invalid(badMapping + "Invalid device UUID.")
	case d.SourceType != "blank" && d.UUID == "":
		return invalid(badMapping + "Missing device UUID.")
	case d.DestinationType == "local" && d.VolumeType != "":
		return invalid(badMapping + "Specifying a volume_type with destination_type=local is not supported.")
	case d.SourceType == "blank" && d.DestinationType == "local":
		return d.checkBlank()
	case d.SourceType != "image" || d.DestinationType != "local":
		return ErrNoVolumes
	case imageID == "" || d.BootIndex != 0:
		return invalid(badMapping + "Mapping image to local is not supported.")
	case !strings.EqualFold(d.UUID, imageID):
		return invalid(badBootSequence)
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
		if d.SourceType != "blank" {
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
