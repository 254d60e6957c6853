package vmware

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"

	"github.com/google/uuid"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Create implements driver.Driver. The config drive is the second disk, so that vSphere moves and
// deletes it with the VM.
func (d *Driver) Create(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	if spec.Image == nil || spec.Image.Format != diskFormat {
		return nil, driver.Errorf(driver.KindInvalid, "a guest on VMware needs an image in the format %s", diskFormat)
	}
	if err := d.build(ctx, spec, spec.Image.Path); err != nil {
		return nil, err
	}
	return d.Inspect(ctx, spec.InstanceID)
}

// build makes a guest whose root disk has the content of a VMDK file. It replaces one that an earlier
// attempt has left incomplete.
func (d *Driver) build(ctx context.Context, spec *driver.InstanceSpec, root string) error {
	return d.admit(ctx, spec.InstanceRef, func(c *cluster, old *guest) error {
		if old != nil && old.Stage == stageReady {
			if old.Operation != spec.OperationID {
				return conflict("another operation has made the guest of instance %s", spec.InstanceID)
			}
			return nil
		}
		if err := checkFlavor(spec); err != nil {
			return err
		}
		dir, err := os.MkdirTemp(d.scratch, "")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		disks, err := prepareDisks(ctx, dir, root, spec.ConfigDrivePath)
		if err != nil {
			return err
		}
		if err := c.removeAll(ctx, old); err != nil {
			return err
		}
		g, err := c.newGuest(ctx, spec, disks)
		if err != nil {
			return err
		}
		g.DiskUUIDs, err = g.madeDisks(ctx)
		if err != nil {
			return err
		}
		if err := g.resize(ctx, spec); err != nil {
			return err
		}
		if spec.PowerOn {
			if err := g.start(ctx); err != nil {
				return err
			}
		}
		g.Stage = stageReady
		return g.reconfigure(ctx, types.VirtualMachineConfigSpec{})
	})
}

// newGuest imports a VM, and leaves it off and in stageImporting.
func (c *cluster) newGuest(ctx context.Context, spec *driver.InstanceSpec, disks []*disk) (*guest, error) {
	config, devices, err := hardware(spec, disks)
	if err != nil {
		return nil, err
	}
	r := record{Instance: spec.InstanceID, UUID: uuid.NewString(), Stage: stageImporting, Disks: len(disks),
		Generation: spec.Generation, Ports: map[string]string{}, CardModel: spec.Properties()["hw_vif_model"]}
	var networks []reference
	for _, nic := range spec.Interfaces {
		card, network, err := c.newCard(ctx, devices, nic, r.CardModel)
		if err != nil {
			return nil, err
		}
		devices, networks, r.Ports[nic.ID] = append(devices, card), append(networks, network), nic.MAC
	}
	machine, err := c.chooseMachine(ctx, spec.VCPUs, networks)
	if err != nil {
		return nil, err
	}
	var store mo.Datastore
	if err := c.get(ctx, c.datastore, &store, "name"); err != nil {
		return nil, err
	}
	// Until a cold migration is confirmed, the folder has two VMs of the instance.
	suffix := sha256.Sum256([]byte(spec.OperationID + c.compute.Value))
	config.Name = fmt.Sprintf("%s-%x", spec.InstanceID, suffix[:4])
	config.InstanceUuid, config.ExtraConfig = r.UUID, r.option()
	config.Files = &types.VirtualMachineFileInfo{VmPathName: "[" + store.Name + "]"}
	if config.DeviceChange, err = devices.ConfigSpec(types.VirtualDeviceConfigSpecOperationAdd); err != nil {
		return nil, err
	}
	vm, err := c.importVM(ctx, config, machine, disks)
	if err != nil {
		return nil, err
	}
	c.vcenter.vms.Store(spec.InstanceID, vm)
	g, err := c.find(ctx, spec.InstanceID)
	if g == nil && err == nil {
		err = fmt.Errorf("the imported VM %s lacks its setting %s or its UUID", config.Name, recordKey)
	}
	return g, err
}

// Resize implements driver.Driver.
func (d *Driver) Resize(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.once(ctx, spec.InstanceRef, "Resize", func(g *guest) error {
		if g.power() != driver.PowerShutdown {
			return conflict("the guest must be off for a resize")
		}
		if err := checkFlavor(spec); err != nil {
			return err
		}
		if err := g.removeSnapshots(ctx); err != nil { // a disk with snapshots cannot grow
			return err
		}
		return g.resize(ctx, spec)
	})
}

// resize gives the guest the size and the allocations of a spec. A root disk that is larger stays so.
func (g *guest) resize(ctx context.Context, spec *driver.InstanceSpec) error {
	devices, err := g.vm.Device(ctx)
	if err != nil {
		return err
	}
	disks := devices.SelectByType((*types.VirtualDisk)(nil)).Select(func(d types.BaseVirtualDevice) bool {
		unit := d.GetVirtualDevice().UnitNumber
		return unit != nil && *unit == 0
	})
	if len(disks) != 1 {
		return conflict("the VM has %d disks with the unit number 0 (want only the root disk)", len(disks))
	}
	change, err := allocations(spec.ExtraSpecs)
	if err != nil {
		return err
	}
	change.NumCPUs, change.MemoryMB = int32(spec.VCPUs), spec.MemoryMiB
	if root := disks[0].(*types.VirtualDisk); root.CapacityInKB < spec.RootGiB<<20 {
		root.CapacityInKB, root.CapacityInBytes = spec.RootGiB<<20, spec.RootGiB<<30
		change.DeviceChange = deviceChange(types.VirtualDeviceConfigSpecOperationEdit, root)
	}
	g.Operation, g.Generation = spec.OperationID, spec.Generation
	return g.reconfigure(ctx, change)
}

func deviceChange(how types.VirtualDeviceConfigSpecOperation,
	device types.BaseVirtualDevice) []types.BaseVirtualDeviceConfigSpec {
	return []types.BaseVirtualDeviceConfigSpec{&types.VirtualDeviceConfigSpec{Operation: how, Device: device}}
}

// Destroy implements driver.Driver. A VM whose disks are kept stays in vCenter.
func (d *Driver) Destroy(ctx context.Context, req *driver.DestroyRequest) error {
	return d.admit(ctx, req.InstanceRef, func(c *cluster, g *guest) error {
		if g == nil || req.DestroyDisks || g.Stage == stageImporting {
			return c.removeAll(ctx, g)
		}
		if err := g.cut(ctx); err != nil {
			return err
		}
		g.Stage = stageKept
		return g.reconfigure(ctx, types.VirtualMachineConfigSpec{})
	})
}

// removeAll deletes a guest, which may be nil, and others of its instance that failed imports have left.
func (c *cluster) removeAll(ctx context.Context, g *guest) (err error) {
	for g != nil && err == nil {
		if err := g.cut(ctx); err != nil {
			return err
		}
		if err := g.detachAddedDisks(ctx); err != nil {
			return err
		}
		if err := await(ctx, "delete the VM", g.vm.Destroy); err != nil {
			return err
		}
		g, err = c.find(ctx, g.Instance)
	}
	return err
}

// List implements driver.Driver.
func (d *Driver) List(ctx context.Context) (list []*driver.InstanceStatus, err error) {
	err = d.call(ctx, func(c *cluster) error {
		guests, err := c.guests(ctx)
		for _, g := range guests {
			st, err := d.status(g)
			if err != nil {
				return err
			}
			list = append(list, st)
		}
		return err
	})
	return list, err
}

// Inspect implements driver.Driver.
func (d *Driver) Inspect(ctx context.Context, id string) (st *driver.InstanceStatus, err error) {
	err = d.read(ctx, id, func(g *guest) (err error) {
		st, err = d.status(g)
		return err
	})
	return st, err
}

// Recover implements driver.Driver.
func (d *Driver) Recover(ctx context.Context, spec *driver.InstanceSpec) (st *driver.InstanceStatus, err error) {
	err = d.admit(ctx, spec.InstanceRef, func(_ *cluster, g *guest) (err error) {
		if g == nil {
			return notFound(spec.InstanceID)
		}
		if g.Stage == stageKept {
			g.Stage = stageReady
			if err := g.reconfigure(ctx, types.VirtualMachineConfigSpec{}); err != nil {
				return err
			}
		}
		st, err = d.status(g)
		return err
	})
	return st, err
}
