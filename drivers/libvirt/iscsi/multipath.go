package iscsi

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// block returns the directory of a block device in sysfs.
func (i *Initiator) block(name string) string { return filepath.Join(i.Root, "sys/block", name) }

// holder returns the multipath device of a SCSI disk, such as dm-0, or "".
func (i *Initiator) holder(disk string) string {
	if name := first(i.block(disk), "holders", "*"); strings.HasPrefix(unit.Read(i.block(name), "dm/uuid"), "mpath-") {
		return name
	}
	return ""
}

// join has multipathd make one device of SCSI disks, whatever its find_multipaths says, and returns it.
func (i *Initiator) join(ctx context.Context, disks []string) (device string, err error) {
	for _, disk := range disks {
		if err := i.Await(ctx, func() error { // both programs fail until udev has seen the disk
			if i.holder(disk) != "" {
				return nil
			}
			_, err := i.Run(ctx, "multipath", "-a", "/dev/"+disk)
			if err == nil {
				_, err = i.Run(ctx, "multipathd", "add", "path", disk)
			}
			if i.holder(disk) != "" {
				return nil
			}
			return errors.Join(fmt.Errorf("multipathd makes no device of %s; is it in its blacklist?", disk), err)
		}); err != nil {
			return "", err
		}
		if device != "" && device != i.holder(disk) {
			return "", fmt.Errorf("the paths %s and %s lead to different units", disks[0], disk)
		}
		device = i.holder(disk)
	}
	return device, nil
}

// removeDevices flushes and removes the multipath device of paths, and then their SCSI disks. It fails
// while the device is open.
func (i *Initiator) removeDevices(ctx context.Context, paths []driver.ISCSIPath) error {
	var disks []string
	for _, p := range paths {
		if disk := i.disk(p); disk != "" {
			disks = append(disks, disk)
		}
	}
	for _, disk := range disks {
		if err := i.Await(ctx, func() error { // udev opens the device for a moment when QEMU has closed it
			device := i.holder(disk)
			if device == "" {
				return nil
			}
			id := strings.TrimPrefix(unit.Read(i.block(device), "dm/uuid"), "mpath-")
			_, err := i.Run(ctx, "multipath", "-f", unit.Read(i.block(device), "dm/name"))
			if err == nil {
				_, _ = i.Run(ctx, "multipath", "-w", id) // it only keeps multipathd's list short
			}
			return err
		}); err != nil {
			return err
		}
	}
	for _, disk := range disks { // the kernel has the target write its cache
		if err := unit.Write("1", i.block(disk), "device/delete"); err != nil {
			return err
		}
	}
	return nil
}

// Grow returns when the device of a use has at least size bytes. Every path must work.
func (i *Initiator) Grow(ctx context.Context, use string, size int64) error {
	name, err := i.Device(use)
	if err != nil {
		return err
	}
	device := i.block(name)
	return i.Await(ctx, func() error {
		if unit.Bytes(device) >= size {
			return nil
		}
		disks, _ := filepath.Glob(filepath.Join(device, "slaves", "*")) // the pattern is valid
		for _, disk := range disks {
			if err := unit.Write("1", disk, "device/rescan"); err != nil || unit.Bytes(disk) < size {
				return errors.Join(fmt.Errorf("the path %s has %d bytes, not %d", filepath.Base(disk),
					unit.Bytes(disk), size), err)
			}
		}
		_, err := i.Run(ctx, "multipathd", "resize", "map", unit.Read(device, "dm/name"))
		if unit.Bytes(device) < size {
			return errors.Join(errors.New("multipathd has not resized the device"), err)
		}
		return nil
	})
}
