// Package vmware is the driver for vSphere: each host is a cluster of a vCenter, and each guest a virtual
// machine (VM) in one folder. kilonova-driver-vmware is the program around it; kilonova does not link it.
//
// All that the driver knows of a guest is in the VM's record (guest.go). Disks enter and leave vSphere
// through leases (transfer.go), and a root disk is the copy of an uploaded image (image_cache.go).
package vmware

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fanout"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
)

// Name is the name of the driver.
const Name = "vmware"

const diskFormat = "vmdk"

// Driver drives one cluster.
type Driver struct {
	driver.Unsupported
	logger  hclog.Logger
	vcenter atomic.Pointer[vcenter]
	prints  fanout.Hub[driver.Fingerprint]
	events  fanout.Hub[driver.Event]
	locks   fencing.Locks

	uploads     sync.WaitGroup  // of images
	lifetime    context.Context // of uploads; ends with Close
	endLifetime context.CancelFunc
	unusedSince map[string]time.Time // by the UUID of a template; only watch uses it
	lastSweep   string               // the outcome of sweepImages, so that an error is logged once

	configuring sync.Mutex // serializes Configure and Close
	// The first Configure sets these.
	seen    *fencing.Records
	scratch string // folder for converted disks
	stop    func() // ends watch and waits for it

	mu        sync.Mutex
	published *driver.Fingerprint // nil before the end of the first poll
}

// New returns the driver of one host, for driver.ServeConfig.
func New(logger hclog.Logger) driver.Driver {
	d := &Driver{logger: logger}
	d.lifetime, d.endLifetime = context.WithCancel(context.Background())
	return d
}

// Configure implements driver.Driver. It does not call vCenter, whose problems the fingerprint reports.
func (d *Driver) Configure(ctx context.Context, from *driver.Configuration) error {
	c, err := parseConfig(from.Settings, driver.HostName(ctx))
	if err != nil {
		return err
	}
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if d.stop != nil {
		d.stop()
	} else if err := d.open(from.DataDir, c.host); err != nil {
		return err
	}
	// Running calls go on with the old session, which vCenter ends when it has been idle.
	d.vcenter.Store(newVCenter(c, d.logger))
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() { d.watch(ctx) })
	d.stop = func() { cancel(); watching.Wait() }
	return nil
}

func (d *Driver) open(dataDir, host string) (err error) {
	if dataDir == "" {
		return invalid("the driver needs a data directory")
	}
	dir := filepath.Join(dataDir, "clusters", host)
	if d.seen, err = fencing.Open(filepath.Join(dir, "generations")); err != nil {
		return err
	}
	d.scratch = filepath.Join(dir, "scratch")
	return errors.Join(os.RemoveAll(d.scratch), os.Mkdir(d.scratch, 0o700))
}

// Close ends the driver's work and its session, and leaves the guests as they are.
func (d *Driver) Close() error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	d.endLifetime()
	if d.stop != nil {
		d.stop()
		d.uploads.Wait()
		d.vcenter.Load().logout()
	}
	d.prints.Close()
	d.events.Close()
	return nil
}

// Capabilities implements driver.Driver.
func (d *Driver) Capabilities(context.Context) (*driver.Capabilities, error) {
	return &driver.Capabilities{Name: Name, Version: "1.0.0", ImageFormats: []string{diskFormat},
		InterfaceKinds: []driver.InterfaceKind{driver.InterfaceSwitchPort},
		Methods: []string{"Suspend", "Resume", "Resize", "Snapshot", "AttachInterface", "DetachInterface",
			"ConsoleEndpoint", "ExportDisks", "ImportDisks", "CheckMigrateDestination", "CheckMigrateSource",
			"PrepareMigration", "LiveMigrate", "AbortMigration", "FinishMigration", "RollbackMigration"}}, nil
}

// call runs f with a valid session, and gives its error a kind.
func (d *Driver) call(ctx context.Context, f func(*cluster) error) error {
	v := d.vcenter.Load()
	c, err := v.cluster(ctx)
	if err == nil {
		err = f(c)
	}
	return v.translate(ctx, err)
}

// read runs f with the guest of an instance.
func (d *Driver) read(ctx context.Context, id string, f func(*guest) error) error {
	return d.call(ctx, func(c *cluster) error {
		g, err := c.find(ctx, id)
		if err != nil {
			return err
		}
		if g == nil || g.Stage == stageKept {
			return notFound(id)
		}
		return f(g)
	})
}

// locked runs f with the instance locked. The guest is nil if there is none.
func (d *Driver) locked(ctx context.Context, id string, f func(*cluster, *guest) error) error {
	unlock, err := d.locks.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	return d.call(ctx, func(c *cluster) error {
		g, err := c.find(ctx, id)
		if err != nil {
			return err
		}
		return f(c, g)
	})
}

// admit is locked for a call that must not be stale.
func (d *Driver) admit(ctx context.Context, ref driver.InstanceRef, f func(*cluster, *guest) error) error {
	return d.locked(ctx, ref.InstanceID, func(c *cluster, g *guest) error {
		var made uint64
		if g != nil {
			made = g.Generation
		}
		if err := d.seen.Admit(ref, made); err != nil {
			return err
		}
		return f(c, g)
	})
}

// change is admit for a guest that must be there and whole.
func (d *Driver) change(ctx context.Context, ref driver.InstanceRef, f func(*guest) error) error {
	return d.locked(ctx, ref.InstanceID, func(_ *cluster, g *guest) error {
		if g == nil || g.Stage == stageKept {
			return notFound(ref.InstanceID)
		}
		if err := d.seen.Admit(ref, g.Generation); err != nil {
			return err
		}
		if g.Stage == stageImporting {
			return conflict("%s", incomplete)
		}
		return f(g)
	})
}

// once is change that does nothing for a repetition of the last completed call.
func (d *Driver) once(ctx context.Context, ref driver.InstanceRef, method string, f func(*guest) error) error {
	return d.change(ctx, ref, func(g *guest) error {
		if done, err := d.seen.Done(ref, method); done || err != nil {
			return err
		}
		if err := f(g); err != nil {
			return err
		}
		return d.seen.Note(ref, method)
	})
}

func notFound(id string) error {
	return driver.Errorf(driver.KindNotFound, "the cluster has no guest of instance %s", id)
}

func conflict(format string, args ...any) error {
	return driver.Errorf(driver.KindConflict, format, args...)
}
