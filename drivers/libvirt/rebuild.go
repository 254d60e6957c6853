package libvirt

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Rebuild replaces the guest's disks by new ones, as Nova does: the ephemeral disk and the firmware's
// variables go, too. Its id, interfaces, volumes and TPM stay. An image that is refused leaves the
// guest as it is.
func (d *Driver) Rebuild(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	h, unlock, err := d.begin(ctx, spec.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	g, err := h.find(ctx, spec.InstanceID)
	if err != nil {
		return nil, err
	}
	f := newFolder(h.cfg.InstancesDir, spec.InstanceID)
	if g == nil && (!isInstanceID(spec.InstanceID) || !isFile(f.operation()) || h.otherHost(f) != "") {
		return nil, cmp.Or[error](h.fences.Check(spec.InstanceRef), notFound(spec.InstanceID))
	}
	if err := h.fences.Admit(spec.InstanceRef, g.generation()); err != nil {
		return nil, err
	}
	if g == nil || g.meta.Operation != spec.OperationID {
		g, err = h.rebuild(ctx, g, spec)
	} else { // the driver may have restarted since the first attempt
		err = h.supplySecrets(ctx, spec)
	}
	if err != nil {
		return nil, err
	}
	return h.firstStart(ctx, g, spec)
}

// rebuild makes the new disks and definition. g is nil if only the folder is left.
func (h *host) rebuild(ctx context.Context, g *guest, spec *driver.InstanceSpec) (*guest, error) {
	fresh := *spec
	fresh.MachineType = "" // the new system gets today's hardware
	def := definition{spec: &fresh, operation: spec.OperationID}
	if err := cmp.Or(checkRoot(spec), h.checkPlan(ctx, def)); err != nil {
		return nil, err
	}
	size, err := h.rootSize(ctx, spec)
	if err != nil {
		return nil, err
	}
	if g != nil {
		p, err := h.settled(ctx, g)
		if err == nil {
			err = h.turnOff(ctx, g, p, 0)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := h.erase(ctx, spec.InstanceRef); err != nil {
		return nil, fileError(describe("remove the old disks of", spec.InstanceID), err)
	}
	return h.build(ctx, def, size)
}

// erase removes the old system from an instance's folder, unless the operation has done so before.
func (h *host) erase(ctx context.Context, ref driver.InstanceRef) error {
	f := newFolder(h.cfg.InstancesDir, ref.InstanceID)
	if made, err := f.madeBy(); err != nil || made == ref.OperationID {
		return err
	}
	owner, err := h.folderOwner(ctx, ref.InstanceID)
	if err != nil {
		return err
	}
	if err := errors.Join(h.storage.remove(ctx, ref.InstanceID, diskRoles...),
		h.removeRescue(ctx, &guest{id: ref.InstanceID, folder: f}),
		removeFiles(f.started(), f.file(isoFile), f.file(kernelFile), f.file(ramdiskFile), f.file(domain.NVRAM),
			f.file(domain.SecureNVRAM), f.file(configFile), f.consoleLog(), f.consoleLog()+".0"),
		os.RemoveAll(f.file(keptDir)), f.prepare(owner, h.selinux)); err != nil {
		return err
	}
	return h.claim(f, ref.OperationID)
}
