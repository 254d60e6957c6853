package fake

import (
	"context"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The destination of a live migration notices an arrival only when it looks. Whatever stops guests must
// look first, or the guest would begin to run afterwards.

// Inspect also finds a guest that has arrived unnoticed.
func (l leaseEnd) Inspect(ctx context.Context, id string) (*driver.InstanceStatus, error) {
	err := l.locked(func() error {
		if g := l.guests[id]; g != nil {
			return l.noteArrivalLocked(g)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return l.Driver.Inspect(ctx, id)
}

// powerOnLocked ends a loss of power. Guests that had arrived unnoticed are off like all others.
func (d *Driver) powerOnLocked() error {
	for _, g := range d.guests {
		if d.host.Powered || g.State != stateIncoming || !d.arrivedLocked(g.ID) {
			continue
		}
		d.landLocked(g, nil)
		g.setPower(driver.PowerShutdown, driver.ReasonPowerCut, d.now())
		if err := d.putLocked(g); err != nil {
			return err
		}
	}
	return d.healthLocked(true, true, "")
}
