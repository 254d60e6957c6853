package redfish

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// ConfirmInstances implements driver.InstanceConfirmer. If the servers name an instance of which the
// driver's folder knows nothing, the folder is older than that instance. The machine then counts as
// new, so that only the operator can have it erased.
func (d *Driver) ConfirmInstances(_ context.Context, instanceIDs []string) error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if d.stop == nil {
		return invalid("the driver is not configured")
	}
	if d.isConfirmed() {
		return nil
	}
	r, _ := d.current()
	for _, id := range instanceIDs {
		seen, err := d.seen.Generation(id)
		if err != nil {
			return err
		}
		if seen != 0 || id == r.Guest.InstanceID {
			continue
		}
		d.logger.Error("the record of the machine is older than its instance, leaving the machine as it is",
			"instance_id", id, "record", d.recordPath())
		if err := d.forget(); err != nil {
			return err
		}
	}
	close(d.confirmed)
	d.poke()
	return nil
}

// forget makes the machine a new one.
func (d *Driver) forget() error {
	// An old copy may contain a permission that was used since.
	files, err := os.ReadDir(d.dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		if path := filepath.Join(d.dir, file.Name()); strings.HasPrefix(path, d.permissionPath("")) {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return d.update(func(r *record) { r.enter(stageUnknown) })
}

func (d *Driver) isConfirmed() bool {
	select {
	case <-d.confirmed:
		return true
	default:
		return false
	}
}
