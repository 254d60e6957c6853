package hyperv

import (
	"cmp"
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Start implements driver.Driver. A suspended guest is resumed.
func (d *Driver) Start(ctx context.Context, ref *driver.InstanceRef) error {
	return d.with(ctx, *ref, method{name: "start", once: true}, func(g *guest) error { return g.start(ctx) })
}

// start runs the guest. If it is off, it first gets the definition in its record.
func (g *guest) start(ctx context.Context) (err error) {
	switch {
	case g.vm == nil || g.vm.EnabledState == off:
		if damage := g.damage(); damage != "" {
			return conflict("instance %s cannot start, because %s", g.id, damage)
		}
		if g.vm != nil && g.record.Checkpoint { // define may remove a volume
			_, err = g.removeCheckpoint(ctx)
		}
		if err == nil {
			err = g.define(ctx)
		}
	case g.vm.EnabledState == saved: // the host's disks have other numbers after its restart
		err = inContext(g.insertDrives(ctx, func(d drive) bool { return d.Volume != nil }),
			"the volumes of the suspended guest cannot be connected again (a hard reboot discards its memory)")
		if err == nil {
			err = g.defineInterfaces(ctx)
		}
	case g.vm.EnabledState == running:
		return nil
	default:
		return conflict("instance %s is paused or in a critical state; unpause it, or reboot it hard", g.id)
	}
	if err != nil {
		return err
	}
	if err := g.update(func(r *record) { r.Starter, r.Started, r.Moving = g.call, time.Now(), false }); err != nil {
		return err
	}
	g.console(g.id).expect()
	if err := g.setState(ctx, g.vm, running); err != nil {
		return err
	}
	g.watcher.note(g.id, driver.PowerRunning)
	return nil
}

func (g *guest) startedByThisCall() bool { return g.call != "" && g.record.Starter == g.call }

// cutPower switches the guest off. It discards the memory of a suspended one.
func (g *guest) cutPower(ctx context.Context) error {
	if g.vm.EnabledState == off {
		return nil
	}
	if g.record != nil { // a full disk must not keep a guest running
		if err := g.update(func(r *record) { r.Started = time.Time{} }); err != nil {
			g.log.Warn("power cut not recorded", "instance_id", g.id, "error", err)
		}
	}
	return g.setState(ctx, g.vm, off)
}

// Stop implements driver.Driver.
func (d *Driver) Stop(ctx context.Context, req *driver.StopRequest) error {
	if req.OperationID == "" && req.Timeout == 0 { // the lease has ended, and nothing may delay this
		return d.with(ctx, req.InstanceRef, method{name: "fence", urgent: true, between: true}, func(g *guest) error {
			return g.cutPower(ctx)
		})
	}
	return d.with(ctx, req.InstanceRef, method{name: "stop", once: true, urgent: true}, func(g *guest) error {
		return g.shutDown(ctx, req.Timeout)
	})
}

// shutDown asks the guest to shut down, and cuts its power after the timeout.
func (g *guest) shutDown(ctx context.Context, timeout time.Duration) error {
	deadline, next := time.Now().Add(timeout), time.Now()
	err := poll(ctx, func() (bool, error) {
		if s := g.vm.EnabledState; s != running && s != stopping || !time.Now().Before(deadline) {
			return true, nil
		}
		if !time.Now().Before(next) {
			if err := g.requestShutdown(ctx); err == nil {
				next = time.Now().Add(time.Duration(g.cfg.ShutdownRetry))
			} else { // the guest boots, or lacks the integration services
				next = time.Now().Add(min(time.Second, time.Duration(g.cfg.ShutdownRetry)))
				g.log.Debug("guest not asked to shut down", "instance_id", g.id, "error", err)
			}
		}
		return false, g.refresh(ctx, g.vm)
	})
	if err != nil {
		return err
	}
	return g.cutPower(ctx)
}

func (g *guest) requestShutdown(ctx context.Context) error {
	component, err := first(list[object](ctx, g.host, "Msvm_ShutdownComponent", equal("SystemName", g.vm.guid())))
	if err != nil {
		return err
	}
	// Without Force a Windows guest with a locked screen refuses, and its power would be cut.
	_, _, err = g.invoke(ctx, component.Path, "InitiateShutdown",
		wmi.Values{"Force": true, "Reason": "Kilonova stops the instance"})
	return err
}

// Reboot implements driver.Driver. It stops and starts the guest, because nothing would tell a repetition
// whether a reset was done.
func (d *Driver) Reboot(ctx context.Context, req *driver.RebootRequest) error {
	if req.Type != driver.RebootHard && req.Type != driver.RebootSoft {
		return invalid("invalid type of reboot %q (want %s or %s)", req.Type, driver.RebootSoft, driver.RebootHard)
	}
	return d.with(ctx, req.InstanceRef, method{name: "reboot", once: true}, func(g *guest) error {
		var timeout time.Duration
		if req.Type == driver.RebootSoft {
			timeout = cmp.Or(req.Timeout, time.Duration(g.cfg.SoftRebootTimeout))
		}
		if damage := g.damage(); damage != "" {
			return conflict("instance %s would not start again, because %s", g.id, damage)
		}
		for _, i := range g.record.Interfaces {
			if _, err := g.findSwitch(ctx, i.SwitchPort.Switch); err != nil {
				return err
			}
		}
		if !g.startedByThisCall() {
			if err := g.shutDown(ctx, timeout); err != nil {
				return err
			}
		}
		return g.start(ctx)
	})
}

// change takes a guest that runs or is paused to a state.
func (d *Driver) change(ctx context.Context, ref *driver.InstanceRef, name string, to state) error {
	return d.with(ctx, *ref, method{name: name, once: true}, func(g *guest) error {
		if g.vm.EnabledState == to {
			return nil
		}
		if err := g.isOn(); err != nil {
			return err
		}
		return g.setState(ctx, g.vm, to)
	})
}

// Pause implements driver.Driver.
func (d *Driver) Pause(ctx context.Context, ref *driver.InstanceRef) error {
	return d.change(ctx, ref, "pause", paused)
}

// Unpause implements driver.Driver.
func (d *Driver) Unpause(ctx context.Context, ref *driver.InstanceRef) error {
	return d.change(ctx, ref, "unpause", running)
}

// Suspend implements driver.Driver.
func (d *Driver) Suspend(ctx context.Context, ref *driver.InstanceRef) error {
	return d.change(ctx, ref, "suspend", saved)
}

// Resume implements driver.Driver.
func (d *Driver) Resume(ctx context.Context, ref *driver.InstanceRef) error {
	return d.with(ctx, *ref, method{name: "resume", once: true}, func(g *guest) error {
		if g.vm.EnabledState == off {
			return conflict("instance %s is not suspended", g.id)
		}
		return g.start(ctx)
	})
}

// TriggerCrashDump implements driver.Driver.
func (d *Driver) TriggerCrashDump(ctx context.Context, ref *driver.InstanceRef) error {
	return d.with(ctx, *ref, method{name: "crash-dump", once: true}, func(g *guest) error {
		err := g.isOn()
		if err == nil {
			_, err = g.run(ctx, g.vm.Path, "InjectNonMaskableInterrupt", nil)
		}
		return err
	})
}
