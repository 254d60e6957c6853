package vmware

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// pollTimeout is less than the time that the agent waits for the first fingerprint.
const pollTimeout = 25 * time.Second

// Fingerprint implements driver.Driver. The first value waits for the first answer of vCenter.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *driver.Fingerprint, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.prints.Subscribe(ctx, 1, d.published), nil
}

// Events implements driver.Driver. Changes that the agent has asked for are events too.
func (d *Driver) Events(ctx context.Context) (<-chan *driver.Event, error) {
	return d.events.Subscribe(ctx, 64, nil), nil
}

// watch polls vCenter for the fingerprint and for events, until ctx ends.
func (d *Driver) watch(ctx context.Context) {
	v := d.vcenter.Load()
	tick := time.NewTicker(time.Duration(v.PollInterval))
	defer tick.Stop()
	powers := map[string]driver.PowerState{}
	f := driver.Fingerprint{HypervisorType: "VMware vCenter Server", HypervisorHostname: v.host,
		Architectures: []string{"x86_64"}}
	for {
		polling, cancel := context.WithTimeout(ctx, pollTimeout)
		err := d.call(polling, func(c *cluster) error {
			vms, err := c.folderVMs(polling)
			if err != nil {
				return err
			}
			powers = d.announce(powers, c.guests(vms))
			if err := c.describe(polling, &f); err != nil {
				return err
			}
			f.Checks = append(f.Checks, d.sweepImages(polling, c, vms))
			return nil
		})
		cancel()
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("vCenter has not answered within %v", pollTimeout)
		}
		f.Healthy, f.HealthDescription = err == nil, ""
		if err != nil {
			f.HealthDescription = err.Error()
			v.places.Store(nil) // one of them may have been replaced
		}
		d.publish(f)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (d *Driver) publish(f driver.Fingerprint) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if reflect.DeepEqual(&f, d.published) {
		return
	}
	if !f.Healthy {
		d.logger.Warn("cluster unusable", "error", f.HealthDescription)
	}
	d.published = &f
	d.prints.Publish(&f)
}

var eventTypes = map[driver.PowerState]driver.EventType{driver.PowerRunning: driver.EventStarted,
	driver.PowerShutdown: driver.EventStopped, driver.PowerSuspended: driver.EventSuspended}

// announce sends an event for each guest whose power state differs from before, and returns the states.
func (d *Driver) announce(before map[string]driver.PowerState, guests []*guest) map[string]driver.PowerState {
	now := map[string]driver.PowerState{}
	for _, g := range guests {
		if g.Stage != stageReady {
			continue
		}
		if now[g.Instance] = g.power(); before[g.Instance] != g.power() {
			d.events.Publish(&driver.Event{InstanceID: g.Instance, Type: eventTypes[g.power()], Time: time.Now()})
		}
	}
	for id := range before {
		if _, there := now[id]; !there {
			d.events.Publish(&driver.Event{InstanceID: id, Type: driver.EventRemoved, Time: time.Now()})
		}
	}
	return now
}

// describe writes the cluster into f. After an error f has its last inventory.
func (c *cluster) describe(ctx context.Context, f *driver.Fingerprint) error {
	var store mo.Datastore
	if err := c.get(ctx, c.datastore, &store, "summary"); err != nil {
		return err
	}
	machines, err := c.usableMachines(ctx)
	if err != nil {
		return err
	}
	if len(machines) == 0 || !store.Summary.Accessible {
		return driver.Errorf(driver.KindUnavailable,
			"no ESXi host of the cluster is connected, out of maintenance, and reaches the datastore %s",
			store.Summary.Name)
	}
	groups, err := c.portGroups(ctx)
	if err != nil {
		return err
	}
	f.Checks = maintenanceChecks(store.Summary)
	f.Inventory, f.Switches = driver.Inventory{DiskGiB: store.Summary.Capacity >> 30}, nil
	for _, m := range machines {
		f.Inventory.VCPUs += int(m.Summary.Hardware.NumCpuThreads)
		f.Inventory.MemoryMiB += m.Summary.Hardware.MemorySize >> 20
	}
	for _, group := range groups {
		if f.Switches = append(f.Switches, group.name); group.distributed != "" {
			f.Switches = append(f.Switches, group.distributed)
		}
	}
	slices.Sort(f.Switches)
	f.Switches = slices.Compact(f.Switches)
	var major, minor, micro int64
	_, _ = fmt.Sscanf(c.client.ServiceContent.About.Version, "%d.%d.%d", &major, &minor, &micro) // missing parts are 0
	f.HypervisorVersion = major*1e6 + minor*1e3 + micro
	return nil
}

// maintenanceChecks keeps new guests from a datastore that is in maintenance, or enters it.
func maintenanceChecks(store types.DatastoreSummary) []driver.HostCheck {
	mode := store.MaintenanceMode
	if mode == "" || mode == string(types.DatastoreSummaryMaintenanceModeStateNormal) {
		return nil
	}
	return []driver.HostCheck{{Name: "datastore", Text: "the datastore " + store.Name + " is in maintenance",
		Blocks: driver.AbilityInstances}}
}
