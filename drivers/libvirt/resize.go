package libvirt

import (
	"context"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Resize gives a stopped guest the flavor of spec. Its root and ephemeral disks grow and never shrink;
// its swap disk is made anew. Errors: ErrConflict if it runs, and those of Create.
func (d *Driver) Resize(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.act(ctx, spec.InstanceRef, "resize", func(h *host, g *guest, p power) error {
		if p.on() || p.saved {
			return conflict("instance %s is not stopped; stop it before it is resized", g.id)
		}
		def := definition{spec: spec, operation: spec.OperationID, old: g}
		if err := h.checkPlan(ctx, def); err != nil {
			return err
		}
		if spec.SwapMiB > 0 { // otherwise the old definition needs it until the new one exists
			if err := h.storage.remove(ctx, g.id, domain.Swap); err != nil {
				return fileError(describe("remove the swap disk of", g.id), err)
			}
		}
		if err := h.fitDisks(ctx, spec, g); err != nil {
			return err
		}
		_, err := h.define(ctx, def)
		return err
	})
}

// fitDisks brings the existing disks to the sizes of spec, and makes the missing ones. g may be nil.
func (h *host) fitDisks(ctx context.Context, spec *driver.InstanceSpec, g *guest) error {
	root, err := h.rootDisk(ctx, spec.InstanceID, g, nil)
	if err == nil {
		err = h.storage.grow(ctx, root, spec.RootGiB*gib)
	}
	if ephemeral := h.storage.find(spec.InstanceID, domain.Ephemeral); err == nil && ephemeral != nil {
		err = h.storage.grow(ctx, ephemeral, spec.EphemeralGiB*gib)
	}
	if err == nil {
		err = h.makeScratchDisks(ctx, spec)
	}
	return fileError(describe("resize the disks of", spec.InstanceID), err)
}
