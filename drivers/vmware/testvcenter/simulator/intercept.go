package main

import (
	"os"
	"path"
	"reflect"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/drivers/vmware/testvcenter"
)

// copiedUUID is that of all attached files, because a copy of a disk may have the UUID of its source.
const copiedUUID = "6000c290-0000-0000-0000-000000000000"

// intercept returns the fault that a test has ordered or that vSphere would send, and keeps the content
// of disks in step with their files.
func intercept(method *simulator.Method) types.BaseMethodFault {
	order := testvcenter.FaultPrefix + method.Name
	name, _ := os.ReadFile(order)
	if kind, ok := types.TypeFunc()(string(name)); ok && os.Remove(order) == nil {
		return reflect.New(kind).Interface().(types.BaseMethodFault)
	}
	switch req := method.Body.(type) {
	case *types.ImportVApp:
		return addDisks(req.Spec.(*types.VirtualMachineImportSpec).ConfigSpec)
	case *types.ReconfigVM_Task:
		return addDisks(req.Spec)
	case *types.CopyVirtualDisk_Task:
		if req.DestSpec != nil { // only ESXi takes one
			return &types.NotImplemented{}
		}
		_ = os.Remove(path.Base(req.DestName)) // of a deleted VM
		if err := os.Link(path.Base(req.SourceName), path.Base(req.DestName)); err != nil {
			return &types.FileNotFound{}
		}
	case *types.DeleteVirtualDisk_Task:
		_ = os.Remove(path.Base(req.Name)) // the simulator reports a missing disk
	}
	return nil
}

func addDisks(config types.VirtualMachineConfigSpec) types.BaseMethodFault {
	for _, change := range config.DeviceChange {
		spec := change.GetVirtualDeviceConfigSpec()
		disk, ok := spec.Device.(*types.VirtualDisk)
		switch {
		case !ok || spec.Operation != types.VirtualDeviceConfigSpecOperationAdd:
		case spec.FileOperation == "":
			disk.Backing.(*types.VirtualDiskFlatVer2BackingInfo).Uuid = copiedUUID
		case disk.CapacityInKB < 1024:
			return &types.InvalidDeviceSpec{InvalidVmConfig: types.InvalidVmConfig{Property: "capacityInKB"}}
		}
	}
	return nil
}
