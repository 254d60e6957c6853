package vmware

import (
	"context"
	"time"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Start implements driver.Driver.
func (d *Driver) Start(ctx context.Context, ref *driver.InstanceRef) error {
	return d.once(ctx, *ref, "Start", func(g *guest) error { return g.start(ctx) })
}

// Stop implements driver.Driver. Only a guest with VMware Tools can be asked to shut down.
func (d *Driver) Stop(ctx context.Context, req *driver.StopRequest) error {
	return d.once(ctx, req.InstanceRef, "Stop", func(g *guest) error { return g.stop(ctx, req.Timeout) })
}

// Reboot implements driver.Driver.
func (d *Driver) Reboot(ctx context.Context, req *driver.RebootRequest) error {
	timeout := req.Timeout
	if req.Type == driver.RebootHard {
		timeout = 0
	} else if req.Type != driver.RebootSoft {
		return driver.Errorf(driver.KindInvalid, "invalid reboot type %q (want SOFT or HARD)", req.Type)
	}
	return d.once(ctx, req.InstanceRef, "Reboot", func(g *guest) error {
		if err := g.stop(ctx, timeout); err != nil {
			return err
		}
		return g.start(ctx)
	})
}

// Suspend implements driver.Driver.
func (d *Driver) Suspend(ctx context.Context, ref *driver.InstanceRef) error {
	return d.once(ctx, *ref, "Suspend", func(g *guest) error {
		switch g.power() {
		case driver.PowerShutdown:
			return conflict("the guest is off")
		case driver.PowerSuspended:
			return nil
		}
		return g.await(ctx, "suspend the VM", g.vm.Suspend)
	})
}

// Resume implements driver.Driver.
func (d *Driver) Resume(ctx context.Context, ref *driver.InstanceRef) error {
	return d.once(ctx, *ref, "Resume", func(g *guest) error {
		if g.power() == driver.PowerShutdown {
			return conflict("the guest is off")
		}
		return g.start(ctx)
	})
}

func (g *guest) start(ctx context.Context) error {
	if g.power() == driver.PowerRunning {
		return nil
	}
	err := g.await(ctx, "power the VM on", g.vm.PowerOn)
	if refusedIn(err, types.VirtualMachinePowerStatePoweredOn) { // by vSphere HA, or the task of an earlier attempt
		return nil
	}
	return err
}

// stop gives a running guest the time to shut down, and then cuts its power.
func (g *guest) stop(ctx context.Context, timeout time.Duration) error {
	if timeout > 0 && g.power() == driver.PowerRunning {
		err := g.whenIdle(ctx, func() error { return g.vm.ShutdownGuest(ctx) })
		switch {
		case err == nil:
			waiting, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			err := g.vm.WaitForPowerState(waiting, types.VirtualMachinePowerStatePoweredOff)
			if err != nil && waiting.Err() == nil {
				return err
			}
		case !fault.Is(err, &types.ToolsUnavailable{}) && !isOff(err):
			return err
		}
	}
	return g.cut(ctx)
}

// cut powers the guest off, unless it has shut down meanwhile.
func (g *guest) cut(ctx context.Context) error {
	state, err := g.vm.PowerState(ctx)
	if err == nil && state != types.VirtualMachinePowerStatePoweredOff {
		err = g.await(ctx, "power the VM off", g.vm.PowerOff)
	}
	if err != nil && !isOff(err) {
		return err
	}
	g.state.Summary.Runtime.PowerState = types.VirtualMachinePowerStatePoweredOff
	return nil
}

// isOff reports whether vCenter has refused a request because the VM is off.
func isOff(err error) bool { return refusedIn(err, types.VirtualMachinePowerStatePoweredOff) }

func refusedIn(err error, state types.VirtualMachinePowerState) bool {
	var refusal *types.InvalidPowerState
	_, found := fault.As(err, &refusal)
	return found && refusal.ExistingState == state
}
