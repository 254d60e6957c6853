package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"

	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
)

// checkDisks checks the flags that choose the root disk.
func (c *instanceRun) checkDisks() error {
	hasRoot := c.image+c.volume != "" || (len(c.cdroms) > 0 && c.rootGiB != 0)
	switch {
	case len(c.cdroms) > 0 && !hasRoot:
		return usagef("-cdrom needs a root disk (want -root-volume GIB for a blank one, or -image or -volume)")
	case c.flavor == "" || !hasRoot:
		return usagef("missing -flavor or -image; `kilonova flavor list` and `kilonova image list` list them")
	case c.volume != "" && (c.image != "" || c.rootGiB != 0):
		return usagef("-volume conflicts with -image and -root-volume")
	case c.rootGiB < 0:
		return usagef("invalid -root-volume %d (want at least 1)", c.rootGiB)
	}
	return nil
}

// disks returns the id of the image for a local root disk, if there is one, and the volumes.
func (c *instanceRun) disks(ctx context.Context, s *session,
	connection *connection) (string, []servers.BlockDevice, error) {
	imageID, devices, err := c.rootDisk(ctx, s, connection)
	if err != nil {
		return "", nil, err
	}
	for i, name := range c.cdroms {
		image, err := connection.activeImage(ctx, name)
		if err != nil {
			return "", nil, err
		}
		if image.DiskFormat != inspect.ISO && image.DiskFormat != inspect.Raw {
			return "", nil, fmt.Errorf("the image %q has the format %s (want iso or raw for -cdrom)", name,
				image.DiskFormat)
		}
		if unused := hardwareOf(image); unused != "" && i == 0 && c.image+c.volume == "" {
			s.notef("Warning: the properties of a CD do not apply: %s. Set them on a volume with `openstack volume "+
				"set --bootable --image-property`, and give it as -volume.", printable(unused))
		}
		// The root disk comes first, so the firmware boots a CD only until a system is installed.
		devices = append(devices, servers.BlockDevice{SourceType: servers.SourceImage, UUID: image.ID,
			DestinationType: servers.DestinationVolume, DeviceType: "cdrom", BootIndex: i + 1,
			VolumeSize: leastVolumeGiB(image), DeleteOnTermination: true})
	}
	return imageID, devices, nil
}

// rootDisk returns the id of the image for a local root disk, or else the volume to boot from.
func (c *instanceRun) rootDisk(ctx context.Context, s *session,
	connection *connection) (string, []servers.BlockDevice, error) {
	root := servers.BlockDevice{SourceType: servers.SourceBlank, DestinationType: servers.DestinationVolume,
		VolumeSize: c.rootGiB}
	if c.volume != "" {
		id, err := connection.idOf(ctx, volumeResource, c.volume)
		root.SourceType, root.UUID = servers.SourceVolume, id
		return "", []servers.BlockDevice{root}, err
	}
	if c.image == "" {
		return "", []servers.BlockDevice{root}, nil
	}
	image, err := connection.activeImage(ctx, c.image)
	if err != nil {
		return "", nil, err
	}
	if c.rootGiB == 0 {
		return image.ID, nil, nil
	}
	if image.DiskFormat == inspect.ISO {
		s.notef("Warning: the ISO image itself becomes the root disk. To install from it, give -cdrom instead of -image.")
	}
	root.SourceType, root.UUID = servers.SourceImage, image.ID
	return "", []servers.BlockDevice{root}, nil
}

func (c *connection) activeImage(ctx context.Context, name string) (*images.Image, error) {
	glance, err := c.image()
	if err != nil {
		return nil, err
	}
	return findActiveImage(ctx, glance, name)
}

// leastVolumeGiB returns the size of the smallest volume that takes an image.
func leastVolumeGiB(image *images.Image) int {
	const gib = 1 << 30
	return max(1, image.MinDiskGigabytes, int((max(image.SizeBytes, image.VirtualSize)+gib-1)/gib))
}

// hardwareOf lists the properties of an image that choose virtual hardware.
func hardwareOf(image *images.Image) string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(image.Properties)), func(name string) bool {
		return !strings.HasPrefix(name, "hw_") && name != "os_secure_boot"
	})
	return strings.Join(names, ", ")
}
