package vmware

import (
	"context"
	"errors"
	"path"
	"slices"
	"uuid"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/types"
)

// copySuffix follows the VM's name in the file name of a root disk that is the copy of a template's.
const copySuffix = "-root"

// copyPath returns the datastore path of that disk.
func (g *guest) copyPath() string {
	return path.Dir(g.state.Config.Files.VmPathName) + "/" + g.RootFile
}

// rootDisk returns the disk of a VM that has the unit number 0.
func rootDisk(ctx context.Context, vm *object.VirtualMachine) (*types.VirtualDisk, error) {
	devices, err := vm.Device(ctx)
	if err != nil {
		return nil, err
	}
	disks := devices.SelectByType((*types.VirtualDisk)(nil)).Select(func(d types.BaseVirtualDevice) bool {
		unit := d.GetVirtualDevice().UnitNumber
		return unit != nil && *unit == 0
	})
	if len(disks) != 1 {
		return nil, conflict("the VM has %d disks with the unit number 0 (want only the root disk)", len(disks))
	}
	return disks[0].(*types.VirtualDisk), nil
}

// copyRoot gives a new guest a full copy of a template's disk.
func (g *guest) copyRoot(ctx context.Context, template *object.VirtualMachine) error {
	original, err := imageDisk(ctx, template)
	if err != nil {
		return err
	}
	if original == nil {
		return errors.Join(errors.New("the template of the image has no disk"), deleteImage(ctx, template))
	}
	c := g.cluster
	datacenter := object.NewDatacenter(c.client, c.datacenter)
	err = await(ctx, "copy the image", func(ctx context.Context) (*object.Task, error) {
		return object.NewVirtualDiskManager(c.client).CopyVirtualDisk(ctx, diskFile(original),
			datacenter, g.copyPath(), datacenter, nil, false)
	})
	if fault.Is(err, &types.FileNotFound{}) { // the template has lost its disk, so the next attempt must upload
		return errors.Join(err, deleteImage(ctx, template))
	}
	if err != nil {
		return err
	}
	devices, err := g.vm.Device(ctx)
	if err != nil {
		return err
	}
	controller, err := devices.FindSCSIController("")
	if err != nil {
		return err
	}
	root := newDisk(devices, controller.Key, 0, original.CapacityInKB)
	root.Backing.(*types.VirtualDiskFlatVer2BackingInfo).FileName = g.copyPath()
	err = g.reconfigure(ctx, types.VirtualMachineConfigSpec{
		DeviceChange: deviceChange(types.VirtualDeviceConfigSpecOperationAdd, root)})
	if err != nil {
		return err
	}
	return g.renewRootUUID(ctx)
}

// renewRootUUID tells the root disk from other copies, which record.made would take for it.
func (g *guest) renewRootUUID(ctx context.Context) error {
	root, err := rootDisk(ctx, g.vm)
	if err != nil {
		return err
	}
	backing, ok := root.Backing.(*types.VirtualDiskFlatVer2BackingInfo)
	if !ok {
		return conflict("the copy of the image is a %T (want a flat disk)", root.Backing)
	}
	backing.Uuid = "6000C29" + uuid.NewV4().String()[7:] // VMware's prefix
	return g.reconfigure(ctx, types.VirtualMachineConfigSpec{
		DeviceChange: deviceChange(types.VirtualDeviceConfigSpecOperationEdit, root)})
}

// removeLooseCopy deletes a copy that an interrupted build has not attached, which would outlast the VM.
func (g *guest) removeLooseCopy(ctx context.Context) error {
	if g.Stage != stageImporting || g.RootFile == "" {
		return nil
	}
	devices, err := g.vm.Device(ctx)
	attached := func(d types.BaseVirtualDevice) bool { return path.Base(diskFile(d)) == g.RootFile }
	if err != nil || slices.ContainsFunc(devices, attached) {
		return err
	}
	c := g.cluster
	err = retryOn(ctx, &types.FileLocked{}, func() error { // vSphere is still copying
		return await(ctx, "delete the copy of the image", func(ctx context.Context) (*object.Task, error) {
			return object.NewVirtualDiskManager(c.client).DeleteVirtualDisk(ctx, g.copyPath(),
				object.NewDatacenter(c.client, c.datacenter))
		})
	})
	if fault.Is(err, &types.FileNotFound{}) || fault.Is(err, &types.NoPermission{}) { // the copy needs the same right
		return nil
	}
	return err
}
