package vmware

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"
)

// maxConfigDriveKB is the size of the largest config drive, which is one with FAT.
const maxConfigDriveKB = 64 << 10

// made reports whether the driver has made one of a VM's disks. The records of an incomplete import and
// of an earlier release have no UUIDs. Their disks are on the first units of SCSI bus 0.
func (r record) made(devices object.VirtualDeviceList, disk *types.VirtualDisk) bool {
	if len(r.DiskUUIDs) > 0 {
		return slices.Contains(r.DiskUUIDs, diskUUID(disk))
	}
	controller, ok := devices.FindByKey(disk.ControllerKey).(types.BaseVirtualSCSIController)
	if !ok || disk.UnitNumber == nil {
		return false
	}
	inPlace := controller.GetVirtualSCSIController().BusNumber == 0 && int(*disk.UnitNumber) < r.Disks
	return inPlace && (r.Stage == stageImporting || r.looksImported(disk))
}

// importedFile matches the files of imported disks: the VM's name, "_1" for the second one or copySuffix,
// and the number of a snapshot.
var importedFile = regexp.MustCompile(`/([^/]+)-[0-9a-f]{8}(_1|` + copySuffix + `)?(-\d{6})?\.vmdk$`)

// looksImported tells the driver's disk from one that an administrator has put in its place.
func (r record) looksImported(disk *types.VirtualDisk) bool {
	match := importedFile.FindStringSubmatch(diskFile(disk))
	if match == nil || match[1] != r.Instance {
		return false
	}
	root, drive := "", "_1"
	if r.RootFile != "" {
		root, drive = copySuffix, ""
	}
	if *disk.UnitNumber == 0 {
		return match[2] == root
	}
	return match[2] == drive && disk.CapacityInKB <= maxConfigDriveKB
}

// diskFile returns "" for a disk without a file.
func diskFile(disk types.BaseVirtualDevice) string {
	backing, ok := disk.GetVirtualDevice().Backing.(types.BaseVirtualDeviceFileBackingInfo)
	if !ok {
		return ""
	}
	return backing.GetVirtualDeviceFileBackingInfo().FileName
}

// diskUUID returns "" for a type of disk that neither the driver nor a snapshot makes.
func diskUUID(disk *types.VirtualDisk) string {
	switch backing := disk.Backing.(type) {
	case *types.VirtualDiskFlatVer2BackingInfo:
		return backing.Uuid
	case *types.VirtualDiskSeSparseBackingInfo:
		return backing.Uuid
	}
	return ""
}

// madeDisks returns the UUIDs of a new guest's disks, or nil if vCenter does not show them all.
func (g *guest) madeDisks(ctx context.Context) (uuids []string, err error) {
	devices, err := g.vm.Device(ctx)
	if err != nil {
		return nil, err
	}
	for _, disk := range devices.SelectByType((*types.VirtualDisk)(nil)) {
		if g.made(devices, disk.(*types.VirtualDisk)) {
			uuids = append(uuids, diskUUID(disk.(*types.VirtualDisk)))
		}
	}
	if slices.Contains(uuids, "") {
		return nil, nil
	}
	return uuids, nil
}

func (r record) addedDisks(devices object.VirtualDeviceList) object.VirtualDeviceList {
	return devices.SelectByType((*types.VirtualDisk)(nil)).Select(func(disk types.BaseVirtualDevice) bool {
		return !r.made(devices, disk.(*types.VirtualDisk))
	})
}

// detachAddedDisks saves the disks that were added in vCenter from the deletion of a VM, which must be off.
func (g *guest) detachAddedDisks(ctx context.Context) error {
	if err := g.mergeAddedDisks(ctx); err != nil {
		return err
	}
	devices, err := g.vm.Device(ctx) // after the merge, which changes the files of disks
	if err != nil {
		return err
	}
	for _, disk := range g.addedDisks(devices) {
		file := cmp.Or(diskFile(disk), devices.Name(disk))
		// The log comes first, because a repeated call does not find a detached disk.
		g.cluster.vcenter.logger.Warn("keeping a disk that was added in vCenter", "instance_id", g.Instance,
			"file", file)
		const keepFiles = true
		if err := g.vm.RemoveDevice(ctx, keepFiles, disk); err != nil {
			return fmt.Errorf("cannot detach the disk %s, which was added in vCenter: %w", file, err)
		}
	}
	return nil
}

// mergeAddedDisks removes the VM's snapshots if one has an added disk. vSphere deletes the disks of
// snapshots with the VM, also detached ones.
func (g *guest) mergeAddedDisks(ctx context.Context) error {
	snapshots, err := g.snapshots(ctx)
	if err != nil {
		return err
	}
	for _, s := range snapshots {
		var snapshot mo.VirtualMachineSnapshot
		if err := g.cluster.get(ctx, s.Snapshot, &snapshot, "config.hardware.device"); err != nil {
			return err
		}
		if len(g.addedDisks(snapshot.Config.Hardware.Device)) > 0 {
			return g.await(ctx, "remove the snapshots", func(ctx context.Context) (*object.Task, error) {
				return g.vm.RemoveAllSnapshot(ctx, new(true))
			})
		}
	}
	return nil
}
