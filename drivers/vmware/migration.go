package vmware

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A cold migration copies the root disk, because the source must keep its guest for a revert. A live
// migration is one task of vCenter, with which the VM leaves one cluster and appears in the other.

const exportedRoot = "root.vmdk"

// ExportDisks implements driver.Driver. The agent carries the config drive itself.
func (d *Driver) ExportDisks(ctx context.Context, req *driver.MigrateRequest) ([]*driver.DiskFile, error) {
	path := filepath.Join(req.DiskDir, exportedRoot)
	err := d.change(ctx, req.InstanceRef, func(g *guest) error {
		if g.power() != driver.PowerShutdown {
			return conflict("the guest must be off for the export of its disks")
		}
		devices, err := g.vm.Device(ctx)
		if err != nil {
			return err
		}
		if len(g.addedDisks(devices)) > 0 {
			return conflict("the VM %s has a disk that was added in vCenter and would stay behind", g.state.Name)
		}
		return g.export(ctx, path, false)
	})
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	return []*driver.DiskFile{{Path: path, Format: diskFormat, Size: info.Size()}}, nil
}

// ImportDisks implements driver.Driver.
func (d *Driver) ImportDisks(ctx context.Context, req *driver.MigrateRequest) error {
	if req.Spec == nil {
		return driver.Errorf(driver.KindInvalid, "ImportDisks needs a spec")
	}
	spec := *req.Spec
	spec.InstanceRef, spec.PowerOn = req.InstanceRef, false
	return d.build(ctx, &spec, source{path: filepath.Join(req.DiskDir, exportedRoot)})
}

// destination is the check data of a live migration.
type destination struct {
	VCenter                  string // its instance UUID
	Pool, Machine, Datastore reference
}

// CheckMigrateDestination implements driver.Driver. The guest stays on its port groups.
func (d *Driver) CheckMigrateDestination(ctx context.Context,
	req *driver.MigrateRequest) (*driver.MigrateCheck, error) {
	check := &driver.MigrateCheck{}
	err := d.admit(ctx, req.InstanceRef, func(c *cluster, own *guest) error {
		if own != nil {
			check.Reason = "the destination has a VM of the instance"
			return nil
		}
		vms, err := c.folderVMs(ctx)
		if err != nil {
			return err
		}
		for _, vm := range vms {
			if g := c.guestOf(vm); g != nil && g.Instance == req.InstanceID && g.power() == driver.PowerRunning {
				check.Data, err = c.destinationFor(ctx, g)
				check.OK = err == nil
				return err
			}
		}
		check.Reason = "the guest does not run in the destination's vCenter and folder"
		return nil
	})
	if errors.Is(err, driver.ErrExhausted) {
		return &driver.MigrateCheck{Reason: err.Error()}, nil
	}
	return check, err
}

func (c *cluster) destinationFor(ctx context.Context, g *guest) ([]byte, error) {
	var vm mo.VirtualMachine
	if err := c.get(ctx, g.vm.Reference(), &vm, "network"); err != nil {
		return nil, err
	}
	machine, err := c.chooseMachine(ctx, int(g.state.Config.Hardware.NumCPU), vm.Network)
	if err != nil {
		return nil, err
	}
	return json.Marshal(destination{c.client.ServiceContent.About.InstanceUuid, c.pool, machine, c.datastore})
}

// relocation returns where the check data sends the guest.
func (g *guest) relocation(data []byte) (*types.VirtualMachineRelocateSpec, error) {
	var to destination
	if json.Unmarshal(data, &to) != nil || to.VCenter != g.cluster.client.ServiceContent.About.InstanceUuid {
		return nil, driver.Errorf(driver.KindInvalid, "the destination is no cluster of the guest's vCenter")
	}
	return &types.VirtualMachineRelocateSpec{Pool: &to.Pool, Host: &to.Machine, Datastore: &to.Datastore}, nil
}

// CheckMigrateSource implements driver.Driver. vCenter compares the processors when the move begins.
func (d *Driver) CheckMigrateSource(ctx context.Context, req *driver.MigrateRequest) (*driver.MigrateCheck, error) {
	check := &driver.MigrateCheck{OK: true, Data: req.CheckData}
	err := d.change(ctx, req.InstanceRef, func(g *guest) error {
		if _, err := g.relocation(req.CheckData); err != nil {
			check = &driver.MigrateCheck{Reason: err.Error()}
		}
		return nil
	})
	return check, err
}

// PrepareMigration implements driver.Driver. vCenter prepares the ESXi host itself.
func (d *Driver) PrepareMigration(ctx context.Context, req *driver.MigrateRequest) error {
	return d.requireAbsent(ctx, req.InstanceRef)
}

// RollbackMigration implements driver.Driver. vCenter removes what a failed move has left.
func (d *Driver) RollbackMigration(ctx context.Context, req *driver.MigrateRequest) error {
	return d.requireAbsent(ctx, req.InstanceRef)
}

func (d *Driver) requireAbsent(ctx context.Context, ref driver.InstanceRef) error {
	return d.admit(ctx, ref, func(_ *cluster, g *guest) error {
		if g != nil {
			return conflict("the guest is in this cluster")
		}
		return nil
	})
}

// LiveMigrate implements driver.Driver. vCenter counts no bytes, so the only progress is the last.
func (d *Driver) LiveMigrate(ctx context.Context, req *driver.MigrateRequest) (<-chan *driver.MigrateProgress, error) {
	var task *object.Task
	err := d.change(ctx, req.InstanceRef, func(g *guest) error {
		to, err := g.relocation(req.CheckData)
		if err != nil {
			return err
		}
		if task, err = g.moving(ctx); err != nil {
			return err
		}
		if task != nil || g.power() != driver.PowerRunning {
			return conflict("the guest is moving already, or does not run")
		}
		task, err = g.vm.Relocate(ctx, *to, types.VirtualMachineMovePriorityDefaultPriority)
		return err
	})
	if err != nil {
		return nil, err
	}
	progress := make(chan *driver.MigrateProgress, 1)
	go func() {
		defer close(progress)
		// If only the connection was lost, the move may go on, and the channel closes without a value.
		switch result, _ := task.WaitForResult(ctx); {
		case result == nil:
		case result.Error != nil:
			progress <- &driver.MigrateProgress{Done: true, Err: "vSphere: " + result.Error.LocalizedMessage}
		case result.State == types.TaskInfoStateSuccess:
			progress <- &driver.MigrateProgress{Done: true}
		}
	}()
	return progress, nil
}

// moving returns the task that is moving the guest, also that of an earlier process, or nil.
func (g *guest) moving(ctx context.Context) (*object.Task, error) {
	var vm mo.VirtualMachine
	if err := g.cluster.get(ctx, g.vm.Reference(), &vm, "recentTask"); err != nil {
		return nil, err
	}
	tasks, err := getAll[mo.Task](ctx, g.cluster, vm.RecentTask, "info")
	for _, t := range tasks {
		if strings.HasPrefix(t.Info.DescriptionId, "VirtualMachine.relocate") &&
			(t.Info.State == types.TaskInfoStateQueued || t.Info.State == types.TaskInfoStateRunning) {
			return object.NewTask(g.cluster.client, t.Self), nil
		}
	}
	return nil, err
}

// AbortMigration implements driver.Driver.
func (d *Driver) AbortMigration(ctx context.Context, ref *driver.InstanceRef) error {
	return d.change(ctx, *ref, func(g *guest) error {
		task, err := g.moving(ctx)
		if err != nil {
			return err
		}
		if task == nil {
			return conflict("the guest is not moving")
		}
		// The agent would take an error for the end of the move, which goes on if it is too late to cancel it.
		if err := task.Cancel(ctx); err != nil {
			d.logger.Debug("move not cancelled", "instance_id", ref.InstanceID,
				"error", g.cluster.vcenter.translate(ctx, err))
		}
		return nil
	})
}

// FinishMigration implements driver.Driver.
func (d *Driver) FinishMigration(ctx context.Context, req *driver.MigrateRequest) error {
	return d.change(ctx, req.InstanceRef, func(g *guest) error {
		g.Generation = req.Generation
		return g.reconfigure(ctx, types.VirtualMachineConfigSpec{})
	})
}
