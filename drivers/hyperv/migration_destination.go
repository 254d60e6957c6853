package hyperv

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// CheckMigrateDestination implements driver.Driver.
func (d *Driver) CheckMigrateDestination(ctx context.Context,
	req *driver.MigrateRequest) (check *driver.MigrateCheck, err error) {
	err = d.with(ctx, req.InstanceRef, method{name: "check-destination", absent: true}, func(g *guest) error {
		k := &handshake{Folder: g.folder(g.id), SetsFolder: true}
		check, err = verdict(k, inContext(g.checkDestination(ctx, k, req.Spec), "destination"))
		return err
	})
	return check, err
}

func (g *guest) checkDestination(ctx context.Context, k *handshake, spec *driver.InstanceSpec) error {
	if spec == nil {
		return invalid("the check needs a spec")
	}
	if g.vm != nil {
		return conflict("the host has a guest of instance %s already", g.id)
	}
	if err := cmp.Or(checkDevices(spec), g.migrates(ctx)); err != nil {
		return err
	}
	service, err := first(list[struct {
		SystemName                            string
		MigrationServiceListenerIPAddressList []string
	}](ctx, g.host, migrationService))
	if err != nil {
		return err
	}
	if k.Host, k.Addresses = service.SystemName, service.MigrationServiceListenerIPAddressList; len(k.Addresses) == 0 {
		return conflict("Hyper-V accepts live migrations on no network")
	}
	for _, i := range spec.Interfaces {
		if _, err := g.findSwitch(ctx, i.SwitchPort.Switch); err != nil {
			return err
		}
	}
	return g.destroyPlanned(ctx)
}

// destroyPlanned removes the planned virtual machine of the instance, if there is one.
func (g *guest) destroyPlanned(ctx context.Context) error {
	all, err := g.settingsOf(ctx, g.id, planned)
	for i := 0; i < len(all) && err == nil; i++ {
		var system object
		if system, err = first(list[object](ctx, g.host, "Msvm_PlannedComputerSystem",
			equal("Name", all[i].VirtualSystemIdentifier))); err == nil {
			err = g.do(ctx, systemService, "DestroySystem", wmi.Values{"AffectedSystem": system.Path})
		}
	}
	return err
}

// PrepareMigration implements driver.Driver.
func (d *Driver) PrepareMigration(ctx context.Context, req *driver.MigrateRequest) error {
	return d.with(ctx, req.InstanceRef, method{name: "prepare", absent: true}, func(g *guest) error {
		k, err := handshakeOf(req)
		switch {
		case err != nil || k.Record == nil || req.Spec == nil:
			return cmp.Or(err, invalid("PrepareMigration needs a spec and the data of the source"))
		case g.vm != nil:
			return conflict("the host has a guest of instance %s already", g.id)
		}
		if err := g.checkCompatibility(ctx, k); err != nil {
			return err
		}
		all, err := g.settingsOf(ctx, g.id, planned)
		if err == nil && len(all) == 0 && k.NotPlanned != "" {
			err = conflict("the source cannot migrate to this host: %s", k.NotPlanned)
		}
		g.vm = &vm{}
		if g.vm.setting, err = first(all, err); err != nil {
			return err
		}
		if err := g.expect(ctx, k.Record, req); err != nil {
			return err
		}
		if !g.vm.setting.isIn(g.folder(g.id)) { // or else the guest would arrive as a foreign virtual machine
			if err := g.setVM(ctx, dataRoots(g.folder(g.id))); err != nil {
				return err
			}
		}
		if err := g.insertDrives(ctx, func(d drive) bool { return d.CD || d.Volume != nil }); err != nil {
			return err
		}
		return g.defineInterfaces(ctx)
	})
}

func (g *guest) checkCompatibility(ctx context.Context, k *handshake) error {
	service, err := g.service(ctx, migrationService)
	if err != nil {
		return err
	}
	out, _, err := g.invoke(ctx, service, "CheckSystemCompatibilityInfo",
		wmi.Values{"CompatibilityInfo": k.Compatibility})
	answer, _ := results[struct{ Reasons []string }](out, nil) // the reasons come with a code of failure
	if len(answer.Reasons) == 0 {
		return err
	}
	for i, reason := range answer.Reasons {
		if e, err := wmi.ParseSettings(reason); err == nil {
			answer.Reasons[i], _ = e.Values["Message"].(string)
		}
	}
	return conflict("the guest does not fit the destination: %s", strings.Join(answer.Reasons, "; "))
}

// expect gives the destination the guest's record, and the files that Hyper-V does not move.
func (g *guest) expect(ctx context.Context, r *record, req *driver.MigrateRequest) error {
	spec, image := req.Spec, req.Spec.Image
	r.Generation, r.Moving, r.Interfaces, r.Started = req.Generation, true, spec.Interfaces, time.Now()
	for _, d := range r.Drives {
		var err error
		switch {
		case d.File != "" && !ownFile.MatchString(d.File):
			err = invalid("the source names the file %q", d.File)
		case d.Role == roleISO && image != nil:
			err = g.copyIn(ctx, image.Path, g.file(d.File))
		case d.Parent != "" && image != nil && parentOf(image) == d.Parent:
			err = g.makeParent(ctx, image)
		case d.Role == roleISO, d.Parent != "" && !exists(g.parentFile(d.Parent)):
			err = conflict("the destination needs the image of instance %s, which was deleted or replaced; migrate "+
				"the instance cold", g.id)
		case d.File != "" && !d.CD: // left by an earlier attempt
			err = g.remove(ctx, g.file(d.File))
		}
		if err != nil {
			return err
		}
	}
	if err := g.putDevices(ctx, r, spec); err != nil {
		return err
	}
	return g.save(r)
}

// FinishMigration implements driver.Driver.
func (d *Driver) FinishMigration(ctx context.Context, req *driver.MigrateRequest) error {
	return d.with(ctx, req.InstanceRef, method{name: "finish"}, func(g *guest) error {
		g.console(g.id).expect()
		if err := g.update(func(r *record) {
			if r.Moving = false; req.Spec != nil {
				r.Interfaces = req.Spec.Interfaces
			}
		}); err != nil {
			return err
		}
		return g.defineInterfaces(ctx)
	})
}

// RollbackMigration implements driver.Driver.
func (d *Driver) RollbackMigration(ctx context.Context, req *driver.MigrateRequest) error {
	return d.with(ctx, req.InstanceRef, method{name: "rollback", absent: true}, func(g *guest) error {
		if err := g.destroyPlanned(ctx); err != nil {
			return err
		}
		switch found, err := g.find(ctx, g.id); { // only now can it not arrive any more
		case err != nil:
			return err
		case len(found) > 0:
			return conflict("instance %s has arrived on this host", g.id)
		case g.record != nil && !g.record.Moving: // disks that the migration has not brought
			return nil
		}
		return g.forget(ctx, true)
	})
}
