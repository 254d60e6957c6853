package vmware

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"uuid"

	"github.com/vmware/govmomi/fault"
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
	if err := d.build(ctx, spec, source{spec.Image.Path, contentOf(spec.Image)}); err != nil {
		return nil, err
	}
	return d.Inspect(ctx, spec.InstanceID)
}

// source is the VMDK file for a root disk.
type source struct {
	path    string
	content string // see contentOf; "" for a file that gets no template
}

// build makes a guest whose root disk has the content of a VMDK file. It replaces one that an earlier
// attempt has left incomplete.
func (d *Driver) build(ctx context.Context, spec *driver.InstanceSpec, root source) error {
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
		if c.vcenter.uncached.Load() {
			root.content = ""
		}
		g, err := d.newGuest(ctx, c, spec, root)
		if root.content != "" && fault.Is(err, &types.NoPermission{}) { // templates need more rights than guests
			d.logger.Warn("building without a template", "error", c.vcenter.translate(ctx, err))
			g, err = d.newGuest(ctx, c, spec, source{path: root.path})
			// Also after a timeout, because the repetition would again have no time for two uploads.
			c.vcenter.uncached.Store(!fault.Is(err, &types.NoPermission{}))
		}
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

// newGuest makes a VM in place of the instance's earlier ones, and leaves it off and in stageImporting.
func (d *Driver) newGuest(ctx context.Context, c *cluster, spec *driver.InstanceSpec, root source) (*guest, error) {
	dir, err := os.MkdirTemp(d.scratch, "")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	copied, uploaded := root.content != "", root.path
	if copied {
		uploaded = ""
	}
	disks, err := prepareDisks(ctx, dir, uploaded, spec.ConfigDrivePath)
	if err != nil {
		return nil, err
	}
	plan, err := c.planVM(ctx, spec, disks)
	if err == nil && copied { // an invalid image must fail before an earlier guest is deleted
		_, err = d.template(ctx, c, root)
	}
	if err != nil {
		return nil, err
	}
	old, err := c.find(ctx, spec.InstanceID)
	if err == nil {
		err = c.removeAll(ctx, old)
	}
	if err != nil {
		return nil, err
	}
	g, err := c.importGuest(ctx, spec, plan, root.content)
	if err != nil || !copied {
		return g, err
	}
	template, err := d.template(ctx, c, root) // only the guest's record keeps it from expiring
	if err != nil {
		return nil, err
	}
	return g, g.copyRoot(ctx, template)
}

// vmPlan is a VM to import.
type vmPlan struct {
	config  types.VirtualMachineConfigSpec
	machine reference // its ESXi host
	disks   []*disk
}

// planVM returns a VM that lacks only its name and its record.
func (c *cluster) planVM(ctx context.Context, spec *driver.InstanceSpec, disks []*disk) (*vmPlan, error) {
	config, devices, err := hardware(spec, disks)
	if err != nil {
		return nil, err
	}
	var networks []reference
	for _, nic := range spec.Interfaces {
		card, network, err := c.newCard(ctx, devices, nic, spec.Properties()["hw_vif_model"])
		if err != nil {
			return nil, err
		}
		devices, networks = append(devices, card), append(networks, network)
	}
	machine, err := c.chooseMachine(ctx, spec.VCPUs, networks)
	if err != nil {
		return nil, err
	}
	var store mo.Datastore
	if err := c.get(ctx, c.datastore, &store, "name"); err != nil {
		return nil, err
	}
	config.Files = &types.VirtualMachineFileInfo{VmPathName: "[" + store.Name + "]"}
	config.DeviceChange, err = devices.ConfigSpec(types.VirtualDeviceConfigSpecOperationAdd)
	return &vmPlan{config, machine, disks}, err
}

// importGuest imports a plan with its record. image is the content of the root disk if that will be a copy.
func (c *cluster) importGuest(ctx context.Context, spec *driver.InstanceSpec, plan *vmPlan,
	image string) (*guest, error) {
	// Until a cold migration is confirmed, the folder has two VMs of the instance.
	suffix := sha256.Sum256([]byte(spec.OperationID + c.compute.Value))
	name := fmt.Sprintf("%s-%x", spec.InstanceID, suffix[:4])
	r := record{Instance: spec.InstanceID, UUID: uuid.NewV4().String(), Stage: stageImporting, Disks: len(plan.disks),
		Generation: spec.Generation, Ports: map[string]string{}, CardModel: spec.Properties()["hw_vif_model"]}
	for _, nic := range spec.Interfaces {
		r.Ports[nic.ID] = nic.MAC
	}
	if image != "" {
		r.Image, r.RootFile = image, name+copySuffix+".vmdk"
		r.Disks++
	}
	plan.config.Name, plan.config.InstanceUuid = name, r.UUID
	// Without disk.EnableUUID the guest has no /dev/disk/by-id.
	plan.config.ExtraConfig = append(r.option(), &types.OptionValue{Key: "disk.EnableUUID", Value: "true"})
	vm, err := c.importVM(ctx, plan)
	if err != nil {
		return nil, err
	}
	c.vcenter.vms.Store(spec.InstanceID, vm)
	g, err := c.find(ctx, spec.InstanceID)
	if g == nil && err == nil {
		err = fmt.Errorf("the imported VM %s lacks its setting %s or its UUID", name, recordKey)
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
	root, err := rootDisk(ctx, g.vm)
	if err != nil {
		return err
	}
	change, err := allocations(spec.ExtraSpecs)
	if err != nil {
		return err
	}
	change.NumCPUs, change.MemoryMB = int32(spec.VCPUs), spec.MemoryMiB
	if root.CapacityInKB < spec.RootGiB<<20 {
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
		if err := g.removeLooseCopy(ctx); err != nil {
			return err
		}
		// A busy VM fails the call, because the other task may be adding a disk.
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
		vms, err := c.folderVMs(ctx)
		for _, g := range c.guests(vms) {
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
