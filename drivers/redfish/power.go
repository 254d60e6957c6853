package redfish

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// control runs f with the BMC for a call. The caller holds the lock.
func (d *Driver) control(ctx context.Context, f func(*bmc) error) error {
	b, err := d.connect(ctx)
	if err == nil {
		err = f(b)
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return driver.Errorf(driver.KindUnavailable, "%s", d.presentable(err.Error()))
}

// notePower records the power state that b has last read. A machine that runs the medium does not run
// its guest.
func (d *Driver) notePower(b *bmc) error {
	return d.update(func(r *record) {
		if b.isOff() || r.Stage != stageActive {
			r.Guest.StartedAt = time.Time{}
		} else if r.Guest.StartedAt.IsZero() {
			r.Guest.StartedAt = time.Now().UTC()
		}
	})
}

func (d *Driver) start(ctx context.Context, r record) error {
	if r.Stage != stageActive {
		return driver.Errorf(driver.KindConflict, "the disk has no whole image: the machine's state is %q", r.Stage)
	}
	return d.control(ctx, func(b *bmc) error {
		if b.isOff() { // some BMCs keep the choice for one boot only
			if err := b.selectDisk(); err != nil {
				d.logger.Warn("cannot set the boot device, using the firmware's order",
					"error", d.presentable(err.Error()))
			}
		}
		if err := b.powerOn(); err != nil {
			return err
		}
		return d.notePower(b)
	})
}

func (d *Driver) powerOff(ctx context.Context, grace time.Duration) error {
	return d.control(ctx, func(b *bmc) error {
		if err := b.powerOff(grace); err != nil {
			return err
		}
		return d.notePower(b)
	})
}

// Start implements driver.Driver.
func (d *Driver) Start(ctx context.Context, ref *driver.InstanceRef) error {
	return d.withGuest(ctx, ref, func(r record) error { return d.start(ctx, r) })
}

// Stop implements driver.Driver. It leaves a deployment alone, which ends with the machine off.
func (d *Driver) Stop(ctx context.Context, req *driver.StopRequest) error {
	return d.withGuest(ctx, &req.InstanceRef, func(r record) error {
		if r.Stage == stageDeploying {
			return nil
		}
		return d.powerOff(ctx, req.Timeout)
	})
}

// Reboot implements driver.Driver.
func (d *Driver) Reboot(ctx context.Context, req *driver.RebootRequest) error {
	var grace time.Duration
	switch req.Type {
	case driver.RebootHard:
	case driver.RebootSoft:
		grace = req.Timeout
	default:
		return driver.Errorf(driver.KindInvalid, "invalid reboot type %q (want SOFT or HARD)", req.Type)
	}
	return d.withGuest(ctx, &req.InstanceRef, func(r record) error {
		if done, err := d.seen.Done(req.InstanceRef, "reboot"); done || err != nil {
			return err
		}
		if r.Stage == stageActive { // otherwise start refuses
			if err := d.powerOff(ctx, grace); err != nil {
				return err
			}
		}
		if err := d.start(ctx, r); err != nil {
			return err
		}
		return d.seen.Note(req.InstanceRef, "reboot")
	})
}
