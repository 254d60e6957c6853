package redfish

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// wipeWait is how long Create waits for a wipe, of which the scheduler may not have known yet.
const wipeWait = 30 * time.Second

func notHere(instanceID string) error {
	return driver.Errorf(driver.KindNotFound, "instance %s is not on this machine", instanceID)
}

// with runs f under the lock, unless the call is of an old generation. f gets the present record.
func (d *Driver) with(ctx context.Context, ref *driver.InstanceRef, f func(record) error) error {
	select {
	case <-d.confirmed:
	case <-ctx.Done():
		return ctx.Err()
	}
	unlock, err := d.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	r, _ := d.current()
	if r.Guest.InstanceID != ref.InstanceID {
		err = d.seen.Admit(*ref, 0)
	} else if err = d.seen.Admit(*ref, r.Guest.Generation); err == nil {
		err = d.update(func(r *record) { r.Guest.Generation = ref.Generation })
	}
	if err != nil {
		return err
	}
	return f(r)
}

// withGuest is with for an instance that must have the machine.
func (d *Driver) withGuest(ctx context.Context, ref *driver.InstanceRef, f func(record) error) error {
	if _, err := d.Inspect(ctx, ref.InstanceID); err != nil {
		return err
	}
	return d.with(ctx, ref, func(r record) error {
		if r.Guest.InstanceID != ref.InstanceID || r.Guest.Hidden { // destroyed meanwhile
			return notHere(ref.InstanceID)
		}
		return f(r)
	})
}

// leave waits until the machine is in none of the stages.
func (d *Driver) leave(ctx context.Context, stages ...stage) error {
	for {
		r, changed := d.current()
		if !slices.Contains(stages, r.Stage) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Create implements driver.Driver. The deployment goes on when ctx ends.
func (d *Driver) Create(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	brief, cancel := context.WithTimeout(ctx, wipeWait)
	defer cancel()
	_ = d.leave(brief, stageUnknown, stageWiping) // the stage is checked below
	err := d.with(ctx, &spec.InstanceRef, func(r record) error {
		project := r.reservedFor(d.settings())
		switch g := r.Guest; {
		case g.InstanceID == spec.InstanceID && g.Hidden:
			return d.deploy(ctx, spec)
		case g.InstanceID == spec.InstanceID && g.OperationID == spec.OperationID:
			return nil
		case g.InstanceID == spec.InstanceID:
			return driver.Errorf(driver.KindConflict, "instance %s exists already, made by operation %s", g.InstanceID,
				g.OperationID)
		case r.Stage != stageAvailable:
			return driver.Errorf(driver.KindExhausted, "the machine is not available: its state is %q", r.Stage)
		case project != "" && project != spec.ProjectID:
			return driver.Errorf(driver.KindExhausted, "the machine is reserved for another project")
		}
		return d.deploy(ctx, spec)
	})
	if err != nil {
		return nil, err
	}
	return d.complete(ctx, spec)
}

// Rebuild implements driver.Driver. The disks are not wiped, because the user stays.
func (d *Driver) Rebuild(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	err := d.withGuest(ctx, &spec.InstanceRef, func(r record) error {
		if r.Guest.OperationID == spec.OperationID {
			return nil
		}
		return d.deploy(ctx, spec)
	})
	if err != nil {
		return nil, err
	}
	return d.complete(ctx, spec)
}

// deploy gives the machine to an instance, and notes the job. The caller holds the lock.
func (d *Driver) deploy(ctx context.Context, spec *driver.InstanceSpec) error {
	if err := d.control(ctx, d.survey); err != nil {
		return err
	}
	h := d.hardware()
	if err := h.admit(spec); err != nil {
		return err
	}
	// The agent writes its file again when it repeats the call, perhaps during the download.
	var drive []byte
	if spec.ConfigDrivePath != "" {
		var err error
		if drive, err = os.ReadFile(spec.ConfigDrivePath); err != nil {
			return err
		}
	}
	if err := writeFile(d.drivePath(), drive); err != nil {
		return err
	}
	g := guest{InstanceID: spec.InstanceID, OperationID: spec.OperationID, Generation: spec.Generation,
		VCPUs: spec.VCPUs, MemoryMiB: spec.MemoryMiB}
	for _, nic := range spec.Interfaces {
		g.PortID, g.MAC = nic.ID, h.mac()
	}
	defer d.poke()
	return d.update(func(r *record) {
		r.enter(stageDeploying)
		r.Guest, r.Job = g, job{Image: spec.Image.Path}
		r.Project = spec.ProjectID
	})
}

// admit refuses what the machine cannot be.
func (h hardware) admit(spec *driver.InstanceSpec) error {
	refuse := func(what string) error {
		return driver.Errorf(driver.KindInvalid, "bare metal does not support %s", what)
	}
	switch inv := h.inventory(); {
	case spec.Image == nil || spec.Kernel != nil || spec.Image.DiskFormat == "iso":
		return refuse("other images than those of a whole disk")
	case spec.EphemeralGiB > 0 || spec.SwapMiB > 0:
		return refuse("ephemeral and swap disks")
	case spec.Key != nil:
		return refuse("encrypted disks and emulated TPMs")
	case len(spec.Interfaces) > 1:
		return refuse("more than one port")
	case spec.VCPUs > inv.VCPUs || spec.MemoryMiB > inv.MemoryMiB || spec.RootGiB > inv.DiskGiB:
		return driver.Errorf(driver.KindExhausted, "the flavor is larger than the machine, which has %d processors, "+
			"%d MiB of memory and %d GiB of disk", inv.VCPUs, inv.MemoryMiB, inv.DiskGiB)
	}
	for _, nic := range spec.Interfaces {
		switch port := nic.SwitchPort; {
		case port.VLAN != 0 || !strings.EqualFold(port.Switch, uplink):
			return refuse("other networks than the flat one that bridge_mappings maps to " + uplink)
		case canonicalMAC(nic.MAC) != h.mac():
			return driver.Errorf(driver.KindConflict, "port %s has the MAC address %s, and the machine %s: another "+
				"port of the network may have that", nic.ID, nic.MAC, h.mac())
		}
	}
	return nil
}

// complete waits for the deployment and starts the guest. run does not start it, because no guest may
// start after its call was cancelled.
func (d *Driver) complete(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	if err := d.leave(ctx, stageDeploying); err != nil {
		return nil, err
	}
	err := d.withGuest(ctx, &spec.InstanceRef, func(r record) error {
		switch {
		case r.Guest.OperationID != spec.OperationID:
			return driver.Errorf(driver.KindConflict, "operation %s has replaced the deployment", r.Guest.OperationID)
		case r.Stage != stageActive: // a repetition would find the same
			return &driver.Error{Kind: driver.KindInternal, Message: r.status().Damage}
		case spec.PowerOn && !r.Guest.Finished:
			if err := d.start(ctx, r); err != nil {
				return err
			}
		}
		return d.update(func(r *record) { r.Guest.Finished = true })
	})
	if err != nil {
		return nil, err
	}
	return d.Inspect(ctx, spec.InstanceID)
}

// Destroy implements driver.Driver. It returns when the machine is off, and the wipe follows.
func (d *Driver) Destroy(ctx context.Context, req *driver.DestroyRequest) error {
	return d.with(ctx, &req.InstanceRef, func(r record) error {
		if r.Guest.InstanceID != req.InstanceID {
			return nil
		}
		if err := d.powerOff(ctx, 0); err != nil {
			return err
		}
		if !req.DestroyDisks {
			return d.update(func(r *record) { r.Guest.Hidden = true })
		}
		// A permission from before this wipe must not end the reservation.
		if err := os.RemoveAll(d.permissionPath(r.System)); err != nil {
			return err
		}
		defer d.poke()
		return errors.Join(d.update(func(r *record) { r.enter(stageWiping) }),
			os.RemoveAll(d.drivePath()))
	})
}

// List implements driver.Driver. Like Inspect, it has the power state of the last poll or call.
func (d *Driver) List(context.Context) ([]*driver.InstanceStatus, error) {
	if r, _ := d.current(); r.Guest.InstanceID != "" && !r.Guest.Hidden {
		return []*driver.InstanceStatus{r.status()}, nil
	}
	return nil, nil
}

// Inspect implements driver.Driver.
func (d *Driver) Inspect(_ context.Context, instanceID string) (*driver.InstanceStatus, error) {
	r, _ := d.current()
	if r.Guest.InstanceID != instanceID || r.Guest.Hidden {
		return nil, notHere(instanceID)
	}
	return r.status(), nil
}

// Recover implements driver.Driver.
func (d *Driver) Recover(ctx context.Context, spec *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	err := d.with(ctx, &spec.InstanceRef, func(r record) error {
		if r.Guest.InstanceID != spec.InstanceID {
			return nil
		}
		return d.update(func(r *record) { r.Guest.Hidden = false })
	})
	if err != nil {
		return nil, err
	}
	return d.Inspect(ctx, spec.InstanceID)
}

// ConsoleOutput implements driver.Driver.
func (d *Driver) ConsoleOutput(ctx context.Context, req *driver.ConsoleOutputRequest) ([]byte, error) {
	if _, err := d.Inspect(ctx, req.InstanceID); err != nil {
		return nil, err
	}
	return nil, driver.Errorf(driver.KindNotSupported, "Redfish keeps no output of a machine's console")
}
