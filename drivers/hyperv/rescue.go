package hyperv

import (
	"context"

	"github.com/kilonova-cloud/kilonova/internal/hypervkeys"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Rescue implements driver.Driver. The image must boot with the firmware of the instance.
func (d *Driver) Rescue(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.with(ctx, spec.InstanceRef, method{name: "rescue", once: true}, func(g *guest) error {
		g.remember(spec.Volumes...)
		if r := g.record.Rescue; r == nil {
			if err := g.enterRescue(ctx, spec); err != nil {
				return err
			}
		} else if r.Call != g.call {
			return conflict("instance %s is in rescue already", g.id)
		}
		return g.start(ctx)
	})
}

func (g *guest) enterRescue(ctx context.Context, spec *driver.InstanceSpec) error {
	if spec.Image == nil {
		return invalid("the rescue of instance %s has no image", g.id)
	}
	r, err := g.plan(spec)
	if err != nil {
		return err
	}
	if err := hypervkeys.CheckRescue(spec.Image.Properties, r.Hardware.Generation); err != nil {
		return invalid("%v", err)
	}
	if err := g.withoutCheckpoints(ctx); err != nil { // the root disk changes its place
		return err
	}
	r.Rescue, r.Checkpoint = &rescue{Call: g.call}, false
	if r.Rescue.Boot, err = g.imageDriveFor(ctx, r, roleRescue, spec.Image); err != nil {
		return err
	}
	if spec.ConfigDrivePath != "" {
		if r.Rescue.Config, err = g.copyConfigDrive(ctx, spec.ConfigDrivePath); err != nil {
			return err
		}
	}
	if err := g.putDevices(ctx, r, &driver.InstanceSpec{Volumes: spec.Volumes}); err != nil {
		return err
	}
	if err := g.cutPower(ctx); err != nil {
		return err
	}
	return g.save(r)
}

// Unrescue implements driver.Driver.
func (d *Driver) Unrescue(ctx context.Context, ref *driver.InstanceRef) error {
	return d.with(ctx, *ref, method{name: "unrescue", once: true}, func(g *guest) error {
		if g.record.Rescue == nil && !g.startedByThisCall() {
			return conflict("instance %s is not in rescue", g.id)
		}
		if g.record.Rescue != nil {
			if err := g.cutPower(ctx); err != nil {
				return err
			}
			if err := g.update(func(r *record) { r.Rescue, r.Starter = nil, g.call }); err != nil {
				return err
			}
		}
		return g.start(ctx)
	})
}
