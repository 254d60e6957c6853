package fake

import "github.com/kilonova-cloud/kilonova/plugins/driver"

// Observer receives every write of a guest's record; status is nil if the guest and its disks are
// gone. It is called with the driver's lock held.
type Observer func(instanceID string, status *driver.InstanceStatus)

// Observe sets the observer. It must be called before Configure.
func (d *Driver) Observe(o Observer) { d.observer = o }

func (o Observer) notify(e *entry) {
	switch {
	case o == nil:
	case e.Guest != nil:
		o(e.Guest.ID, e.Guest.status())
	case e.Gone != nil:
		o(e.Gone.ID, nil)
	}
}
