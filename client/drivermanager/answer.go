package drivermanager

import (
	"context"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// askStatus calls a driver method that returns the status of the instance id, and refuses an
// impossible answer.
func (d *Driver) askStatus(ctx context.Context, method, id string,
	call func(*driver.Client) (*driver.InstanceStatus, error)) (*driver.InstanceStatus, error) {
	st, err := ask(ctx, d, call)
	if err != nil {
		return nil, err
	}
	name := d.plugin.config.Name
	if st.InstanceID != id {
		return nil, driver.Errorf(driver.KindInternal, "driver %s: %s returned instance %.64q (want %q)", name, method,
			st.InstanceID, id)
	}
	switch st.Power {
	case driver.PowerNoState, driver.PowerRunning, driver.PowerPaused, driver.PowerShutdown, driver.PowerCrashed,
		driver.PowerSuspended:
		return st, nil
	}
	return nil, driver.Errorf(driver.KindInternal,
		"driver %s: %s returned the invalid power state %d (want 0, 1, 3, 4, 6 or 7)", name, method, st.Power)
}

// checkStopped returns an error if a guest is still on after a successful Stop. A failed inspection
// is no evidence of that.
func (d *Driver) checkStopped(ctx context.Context, c *driver.Client, id string) error {
	st, err := c.Inspect(ctx, id)
	if err == nil && (st.Power == driver.PowerRunning || st.Power == driver.PowerPaused) {
		return driver.Errorf(driver.KindInternal, "driver %s: Stop reported success, but instance %s is still on",
			d.plugin.config.Name, id)
	}
	return nil
}
