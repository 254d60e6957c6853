package hyperv

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"unicode"
	"uuid"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// plan returns a record for a spec, with the guest's present drives and without its rescue. It checks
// the whole spec, and changes nothing.
func (g *guest) plan(spec *driver.InstanceSpec) (*record, error) {
	r, machineType := &record{}, spec.MachineType
	if g.record != nil {
		r, machineType = g.record.clone(), g.record.Hardware.machineType()
	}
	if g.rebuilds { // all starts anew but the places of the volumes
		machineType = ""
		r.remove(func(d drive) bool { return d.File != "" && d.Role != roleConfig })
	}
	w, err := hardwareOf(g.cfg, spec, machineType)
	if err = cmp.Or(err, checkDevices(spec)); err != nil {
		return nil, err
	}
	moved := w.Generation != r.Hardware.Generation
	r.Hardware, r.Generation, r.Interfaces, r.Rescue = w, spec.Generation, spec.Interfaces, nil
	r.Name = strings.Map(func(c rune) rune { // XML cannot carry control characters
		if !unicode.IsGraphic(c) {
			return ' '
		}
		return c
	}, spec.Name)
	r.remove(func(d drive) bool {
		return d.Volume != nil && !slices.ContainsFunc(spec.Volumes, func(v driver.Volume) bool {
			return v.ID == d.Volume.ID && volumeDrive(&v).Role == d.Role
		})
	})
	if drives := r.Drives; moved { // the generations have different places
		r.Drives = nil
		for _, d := range drives {
			if err := r.put(d); err != nil {
				return nil, err
			}
		}
	}
	return r, nil
}

func checkDevices(spec *driver.InstanceSpec) error {
	if len(spec.Interfaces) > maxInterfaces {
		return errTooManyInterfaces
	}
	if len(spec.Ephemerals()) > 2 {
		return invalid("a guest has at most two ephemeral disks")
	}
	for _, disk := range spec.Ephemerals() {
		if disk.FileSystem != "" {
			return invalid("a Hyper-V host cannot format an ephemeral disk as %s (want no format: the disk is empty)",
				disk.FileSystem)
		}
	}
	for i := range spec.Volumes {
		if err := checkVolume(&spec.Volumes[i]); err != nil {
			return err
		}
	}
	return nil
}

// putDevices gives r the config drive and the volumes of a spec.
func (g *guest) putDevices(ctx context.Context, r *record, spec *driver.InstanceSpec) error {
	if spec.ConfigDrivePath != "" {
		name, err := g.copyConfigDrive(ctx, spec.ConfigDrivePath)
		if err := r.putMade(drive{Role: roleConfig, CD: true, File: name}, err); err != nil {
			return err
		}
	}
	g.remember(spec.Volumes...)
	for i := range spec.Volumes {
		if err := r.put(volumeDrive(&spec.Volumes[i])); err != nil {
			return err
		}
	}
	return nil
}

// shapedBy reports whether the record is already that of a call.
func (g *guest) shapedBy(ref driver.InstanceRef) bool {
	return g.record != nil && g.record.Operation == ref.OperationID && (g.call != "" || g.record.Unfinished)
}

// shape gives the guest the record of a spec, with the disks that disks puts into it, and defines the
// virtual machine. The old guest runs until its new files are complete.
func (g *guest) shape(ctx context.Context, spec *driver.InstanceSpec, disks func(*record) error) error {
	r, err := g.plan(spec)
	if err != nil {
		return err
	}
	if g.vm != nil {
		if err := g.withoutCheckpoints(ctx); err != nil {
			return err
		}
	}
	if err := disks(r); err != nil {
		return err
	}
	if err := g.fitDisks(ctx, r, spec); err != nil {
		return err
	}
	if err := g.putDevices(ctx, r, spec); err != nil {
		return err
	}
	if g.vm != nil {
		if err := g.cutPower(ctx); err != nil {
			return err
		}
	}
	r.Operation, r.Unfinished, r.Checkpoint, r.Moving = spec.OperationID, true, false, false
	return g.save(r)
}

// finish completes what shape has begun.
func (g *guest) finish(ctx context.Context, powerOn bool) (err error) {
	switch {
	case !g.record.Unfinished && g.vm != nil:
		return nil
	case powerOn:
		err = g.start(ctx)
	case g.vm == nil || g.vm.EnabledState == off:
		err = g.define(ctx)
	}
	if err != nil {
		return err
	}
	if err := g.logOut(ctx); err != nil {
		return err
	}
	return g.update(func(r *record) { r.Unfinished = false })
}

// install gives the guest a new root disk, once for each operation, and returns its status.
func (g *guest) install(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	g.remember(spec.Volumes...)
	if !g.shapedBy(spec.InstanceRef) {
		if err := g.shape(ctx, spec, func(r *record) error { return g.makeRoot(ctx, r, spec) }); err != nil {
			return nil, err
		}
	}
	if err := g.finish(ctx, spec.PowerOn); err != nil {
		return nil, err
	}
	return g.status(ctx)
}

// replaceable prepares a guest that Create or ImportDisks makes. It is ErrConflict if another operation
// has made one.
func (g *guest) replaceable(ref driver.InstanceRef) error {
	switch {
	case g.record != nil && g.record.Operation == ref.OperationID && !g.record.Moving:
	case g.vm != nil:
		return conflict("instance %s has a guest on this host already, which another operation has made", g.id)
	default:
		g.record = nil // of a guest that was destroyed but for its disks
	}
	return nil
}

// Create implements driver.Driver. Ephemeral and swap disks are empty, and Files are left out.
func (d *Driver) Create(ctx context.Context, spec *driver.InstanceSpec) (st *driver.InstanceStatus, err error) {
	err = d.with(ctx, spec.InstanceRef, method{name: "create", absent: true}, func(g *guest) error {
		if err := g.replaceable(spec.InstanceRef); err != nil {
			return err
		}
		g.call = "create/" + spec.OperationID // Create is repeated also without an operation
		st, err = g.install(ctx, spec)
		return err
	})
	return st, err
}

// Rebuild implements driver.Driver. It erases all local disks, and the new image may change the generation
// of the virtual machine.
func (d *Driver) Rebuild(ctx context.Context, spec *driver.InstanceSpec) (st *driver.InstanceStatus, err error) {
	err = d.with(ctx, spec.InstanceRef, method{name: "rebuild", undefined: true}, func(g *guest) error {
		if g.vm == nil && (!g.shapedBy(spec.InstanceRef) || !g.record.Unfinished) {
			return notFound(g.id)
		}
		g.rebuilds, g.call = true, cmp.Or(g.call, uuid.NewV4().String()) // new disks need new names
		st, err = g.install(ctx, spec)
		return err
	})
	return st, err
}

// Resize implements driver.Driver. Disks grow and never shrink.
func (d *Driver) Resize(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.with(ctx, spec.InstanceRef, method{name: "resize"}, func(g *guest) error {
		if err := g.isOff(); err != nil {
			return err
		}
		if err := g.shape(ctx, spec, func(*record) error { return nil }); err != nil {
			return err
		}
		return g.finish(ctx, false)
	})
}

// Redefine implements driver.Driver. It only writes the record, which the next start applies.
func (d *Driver) Redefine(ctx context.Context, spec *driver.InstanceSpec) error {
	return d.with(ctx, spec.InstanceRef, method{name: "redefine"}, func(g *guest) error {
		return g.redefine(ctx, spec)
	})
}

func (g *guest) redefine(ctx context.Context, spec *driver.InstanceSpec) error {
	r, err := g.plan(spec)
	if err != nil {
		return err
	}
	if err := g.putDevices(ctx, r, spec); err != nil {
		return err
	}
	return g.save(r)
}

// Recover implements driver.Driver.
func (d *Driver) Recover(ctx context.Context, spec *driver.InstanceSpec) (st *driver.InstanceStatus, err error) {
	m := method{name: "recover", undefined: true, reads: true, joins: true}
	err = d.with(ctx, spec.InstanceRef, m, func(g *guest) error {
		g.remember(spec.Volumes...)
		if err := g.restoreParent(ctx, spec.Image); err != nil {
			return err
		}
		if g.vm == nil {
			if g.record.Moving || g.damage() != "" {
				return notFound(g.id)
			}
			if err := g.redefine(ctx, spec); err != nil {
				return err
			}
			if err := g.define(ctx); err != nil {
				return err
			}
		}
		st, err = g.status(ctx)
		return err
	})
	return st, err
}

// Destroy implements driver.Driver.
func (d *Driver) Destroy(ctx context.Context, req *driver.DestroyRequest) error {
	return d.with(ctx, req.InstanceRef, method{name: "destroy", absent: true, urgent: true}, func(g *guest) error {
		if g.vm != nil {
			if err := g.destroyVM(ctx, g.vm); err != nil {
				return err
			}
		}
		if err := g.destroyPlanned(ctx); err != nil {
			return err
		}
		return g.forget(ctx, req.DestroyDisks)
	})
}

// forget removes what the host has of a guest without a virtual machine.
func (g *guest) forget(ctx context.Context, disks bool) (err error) {
	g.closeConsole(g.id)
	g.endConversions(g.folder(g.id))
	if g.record != nil {
		for _, d := range g.record.Drives {
			if d.Volume != nil {
				g.passwords.Delete(d.Volume.ID)
			}
		}
	}
	if disks {
		err = g.remove(ctx, g.folder(g.id))
	} else if g.record != nil {
		err = g.update(func(r *record) { r.remove(func(d drive) bool { return d.Volume != nil }) })
	}
	return cmp.Or(err, g.logOut(ctx))
}
