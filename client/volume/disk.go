package volume

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// connectTimeout limits one call of Connect, Disconnect or Delete.
const connectTimeout = 2 * time.Minute

// connect connects, disconnects or removes a volume, as its newest assignment says.
func (a *Agent) connect(ctx context.Context, e *entry) error {
	e.connection.Lock()
	defer e.connection.Unlock()
	as, done := a.current(e)
	if as == nil || deletes(as) {
		return nil
	}
	s, err := a.store(as.Store)
	if err != nil {
		return nil // the data stays until the store is configured again, and jobs fail
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	switch {
	case done && as.Job == nil:
	case as.Remove:
		return a.remove(ctx, s, e, as)
	case as.Verify:
		return a.verify(ctx, s, e, as)
	case a.usable(as):
		e.idle = false
		if _, err = s.Connect(ctx, &as.Layout); err == nil {
			err = a.dropCopy(ctx, s, e, as)
		}
	case !e.idle:
		err = s.Disconnect(ctx, &as.Layout)
		e.idle = err == nil
	}
	return err
}

// remove deletes what the store has of a volume in which the host is no longer involved.
func (a *Agent) remove(ctx context.Context, s Store, e *entry, as *volumes.Assignment) error {
	err := s.Delete(ctx, &as.Layout)
	if structs.IsKind(err, structs.KindConflict) {
		a.cfg.Logger.Warn("keeping a volume that is newer than its removal", "volume_id", as.ID, "error", err)
	} else if err != nil {
		return err
	}
	a.finish(e, removed(as))
	if newer, _ := a.current(e); newer != nil && !newer.Remove && !newer.Verify &&
		a.Replicator(newer.Store) != nil {
		a.Replicator(newer.Store).Follow(&newer.Layout) // Delete has dropped what the store knew
	}
	return nil
}

// removed returns the outcome of the removal that an assignment asks for.
func removed(as *volumes.Assignment) volumes.Outcome {
	return volumes.Outcome{VolumeID: as.ID, Generation: as.Generation, Store: as.Store}
}

// dropCopy removes the data of a volume that has moved away, while a guest on this host still uses it.
func (a *Agent) dropCopy(ctx context.Context, s Store, e *entry, as *volumes.Assignment) error {
	had := e.hasCopy
	if e.hasCopy = as.CopyOn(a.cfg.HostID) != nil; e.hasCopy || !had {
		return nil
	}
	err := s.Delete(ctx, &as.Layout)
	e.hasCopy = err != nil
	return err
}

// verify reports the generation of the host's copy.
func (a *Agent) verify(ctx context.Context, s Store, e *entry, as *volumes.Assignment) error {
	found, err := s.List(ctx)
	if err != nil {
		return err
	}
	o := volumes.Outcome{VolumeID: as.ID, Verified: true}
	if i := slices.IndexFunc(found, func(f Found) bool { return f.ID == as.ID && f.SizeGiB > 0 }); i >= 0 {
		o.Generation = found[i].Generation
	}
	a.finish(e, o)
	return nil
}

// usable reports whether a guest on this host may use the volume.
func (a *Agent) usable(as *volumes.Assignment) bool {
	return slices.Contains(as.Hosts, a.cfg.HostID) && !as.Writing && !as.NoData && !as.Verify
}

// Disk waits until a guest can use a volume, and returns it for the driver.
func (a *Agent) Disk(ctx context.Context, d *volumes.GuestDisk) (*driver.Volume, error) {
	if d = selected(d); d.NoData {
		return nil, noData(d)
	}
	s, err := a.store(d.Store)
	if err != nil {
		return nil, err
	}
	backoff := wait.Backoff{Min: minPause, Max: maxPause}
	for {
		e, err := a.await(ctx, d)
		if err != nil {
			return nil, err
		}
		disk, err := a.connectFor(ctx, s, e, d)
		if !structs.IsKind(err, structs.KindConflict) { // a conflict means that a newer layout is on its way
			return disk, err
		}
		backoff.Sleep(ctx)
	}
}

// await waits for the assignment that lets this host use a volume.
func (a *Agent) await(ctx context.Context, d *volumes.GuestDisk) (e *entry, err error) {
	if e = a.awaitAssignment(ctx, d.VolumeID, d.Store, func(as *volumes.Assignment) bool {
		if as.Generation >= d.Generation && as.NoData {
			err = noData(d)
		}
		return err != nil || as.Generation >= d.Generation && a.usable(as)
	}); e == nil {
		err = structs.Errorf(structs.KindTimeout, "volume %s is not ready on this host: %w", d.VolumeID, ctx.Err())
	}
	return e, err
}

// AwaitJobs waits until the jobs that a volume had when d was made have ended. It returns false if
// ctx ends first.
func (a *Agent) AwaitJobs(ctx context.Context, d *volumes.GuestDisk) bool {
	ended := func(as *volumes.Assignment) bool { return as.FinishedJob >= d.LastJob }
	return a.awaitAssignment(ctx, d.VolumeID, d.Store, ended) != nil
}

// awaitAssignment waits until a volume in a store has an assignment that accept accepts. It returns nil
// if ctx ends first.
func (a *Agent) awaitAssignment(ctx context.Context, id structs.VolumeID, store string,
	accept func(*volumes.Assignment) bool) *entry {
	for ctx.Err() == nil {
		a.mu.Lock()
		e, changed := a.entry(id, store), a.changed
		accepted := e != nil && e.assignment != nil && accept(e.assignment)
		a.mu.Unlock()
		if accepted {
			return e
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

func noData(d *volumes.GuestDisk) error {
	return structs.Errorf(structs.KindInvalid, "volume %s could not be created or was lost; `openstack volume message "+
		"list` has the cause", d.VolumeID)
}

// connectFor connects a volume and describes it as the guest is to have it.
func (a *Agent) connectFor(ctx context.Context, s Store, e *entry, d *volumes.GuestDisk) (*driver.Volume, error) {
	e.connection.Lock()
	defer e.connection.Unlock()
	as, _ := a.current(e)
	if as == nil || !a.usable(as) {
		return nil, structs.Errorf(structs.KindConflict, "the assignment of volume %s has changed", d.VolumeID)
	}
	e.idle = false
	connected, err := s.Connect(ctx, &as.Layout)
	if err != nil {
		return nil, structs.Errorf(structs.KindOf(err), "connect volume %s: %w", d.VolumeID, err)
	}
	return AsDisk(encrypted(connected, as), d), nil
}

// AsDisk returns a copy of a connected volume with the settings of a guest's disk.
func AsDisk(connected *driver.Volume, d *volumes.GuestDisk) *driver.Volume {
	disk := *connected
	disk.Device, disk.Bus, disk.BootIndex = strings.TrimPrefix(d.Device, "/dev/"), d.Bus, d.BootIndex
	disk.CDROM, disk.ReadOnly, disk.Shared, disk.Cache = d.CDROM, d.ReadOnly || d.CDROM, d.Shared, driver.CacheNone
	if d.Limits != (volumes.Limits{}) {
		disk.Limits = new(driver.VolumeLimits(d.Limits))
	}
	return &disk
}

// encrypted returns the disk with the key of the volume, if that has one.
func encrypted(disk *driver.Volume, as *volumes.Assignment) *driver.Volume {
	if !as.Encrypted {
		return disk
	}
	with := *disk
	with.Encryption = &driver.VolumeEncryption{Format: "luks", Passphrase: as.Passphrase}
	return &with
}
