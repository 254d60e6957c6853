package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/internal/aio"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
)

// borrowingVersions are the major versions of libvirt and QEMU on which TestLentVolumes passes. The nodes change
// beneath libvirt, which promises nothing about that.
var borrowingVersions = [][2]uint64{{9, 7}, {11, 10}}

const (
	// pathPauseLimit is how long a guest and other calls for it wait while one of its volumes is held.
	pathPauseLimit = 30 * time.Second
	// pathLockWait is how long a change of a path waits for other calls. Its store waits meanwhile.
	pathLockWait = 5 * time.Second
)

// pathLocks keeps the lock of an instance from a call with PathHeld for the next call about that volume.
type pathLocks struct {
	kept sync.Map // *pathLock by instance
}

// pathLock is the lock of an instance. Repeated calls with PathHeld do not move its end.
type pathLock struct {
	instance, volume string
	unlock           func()
	end              time.Time
}

func (l *pathLocks) keep(lock *pathLock) {
	l.kept.Store(lock.instance, lock)
	time.AfterFunc(time.Until(lock.end), func() {
		if l.kept.CompareAndDelete(lock.instance, lock) {
			lock.unlock()
		}
	})
}

// take returns nil if no lock is kept for the volume.
func (l *pathLocks) take(instance, volume string) *pathLock {
	kept, _ := l.kept.Load(instance)
	if lock, ok := kept.(*pathLock); ok && lock.volume == volume && l.kept.CompareAndDelete(instance, lock) {
		return lock
	}
	return nil
}

// release gives up a kept lock for a call that cuts the guest's power. That may be a fence, which must not wait.
func (l *pathLocks) release(instance string) {
	if kept, ok := l.kept.LoadAndDelete(instance); ok {
		kept.(*pathLock).unlock()
	}
}

// SetVolumePath implements driver.VolumeBorrower, for writable NBD disks on virtio.
func (d *Driver) SetVolumePath(ctx context.Context, req *driver.VolumePathRequest) error {
	h, err := d.configured()
	if err != nil {
		return err
	}
	lock := h.pathLocks.take(req.InstanceID, req.VolumeID)
	if lock == nil {
		waiting, cancel := context.WithTimeout(ctx, pathLockWait)
		defer cancel()
		unlock, err := h.locks.Lock(waiting, req.InstanceID)
		if err != nil {
			return cmp.Or[error](ctx.Err(), conflict("instance %s is busy with another call", req.InstanceID))
		}
		lock = &pathLock{req.InstanceID, req.VolumeID, unlock, time.Now().Add(pathPauseLimit)}
	}
	// A change that has begun runs to its end, so that a caller who leaves does not prolong the guest's pause.
	changing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Duration(h.cfg.CallTimeout))
	defer cancel()
	err = h.setVolumePath(changing, req)
	if err == nil && ctx.Err() == nil && req.Path == driver.PathHeld {
		h.pathLocks.keep(lock)
	} else {
		lock.unlock()
	}
	return err
}

// pathChange is one call of SetVolumePath.
type pathChange struct {
	*nbd.Disk
	host  *host
	guest *guest
	power power
	xml   *libvirtxml.DomainDisk
}

func (h *host) setVolumePath(ctx context.Context, req *driver.VolumePathRequest) error {
	g, err := h.mustFind(ctx, req.InstanceID)
	if err != nil {
		return err
	}
	c := &pathChange{host: h, guest: g, xml: g.volume(req.VolumeID)}
	if c.power, err = h.settled(ctx, g); err != nil {
		return err
	}
	missing := driver.Errorf(driver.KindNotFound, "no running guest of instance %s has volume %s", g.id, req.VolumeID)
	if !c.power.on() {
		return missing
	}
	if c.xml == nil {
		return cmp.Or[error](c.end(ctx), missing)
	}
	if c.Disk, err = nbd.Inspect(h.monitor(ctx, g), c.xml); err != nil {
		return err
	}
	switch req.Path {
	case driver.PathHeld:
		return c.hold(ctx)
	case driver.PathFiles:
		return c.toFiles(ctx, req)
	}
	return c.toExport(ctx)
}

// hold pauses the guest and closes the disk.
func (c *pathChange) hold(ctx context.Context) error {
	if c.HasWall() && !c.HasFiles() && !c.HasExport() { // a store that retries must not pause the guest again
		return nil
	}
	if err := c.checkMayHold(ctx); err != nil {
		return err
	}
	const unflushed = "the guest keeps the files, which cannot be flushed: %w"
	if !c.HasWall() { // this makes the pause short, or spares the guest one in vain
		if err := c.Flush(); err != nil {
			return fmt.Errorf(unflushed, err)
		}
	}
	if err := c.AddWall(); err != nil {
		return err
	}
	if err := c.pause(ctx); err != nil {
		return err
	}
	if err := c.Flush(); err != nil {
		return errors.Join(fmt.Errorf(unflushed, err), c.use(ctx))
	}
	return c.Close()
}

func (c *pathChange) checkMayHold(ctx context.Context) error {
	if !c.HasWall() && !c.HasFiles() {
		if err := c.checkMayBorrow(ctx); err != nil {
			return err
		}
	}
	j, err := c.host.job(ctx, c.guest)
	if err == nil && (j.active || c.xml.Mirror != nil) {
		return conflict("instance %s is being migrated or copied; wait for the end of that", c.guest.id)
	}
	return err
}

func (c *pathChange) checkMayBorrow(ctx context.Context) error {
	if _, onNBD := nbd.ExportOf(c.xml); !onNBD || c.xml.ReadOnly != nil || c.xml.Shareable != nil {
		return driver.Errorf(driver.KindNotSupported, "the disk is read-only, shared, or not on NBD")
	}
	if bus := c.xml.Target.Bus; bus != "virtio" {
		return driver.Errorf(driver.KindNotSupported, "the bus of the disk is %s, not virtio", bus)
	}
	if c.power.state != golibvirt.DomainRunning { // the disks of a guest that has arrived paused are inactive
		return conflict("instance %s is paused", c.guest.id)
	}
	for i := range c.guest.volumes { // a pause waits for the requests to all disks
		if held, err := c.host.checkPath(ctx, c.guest, &c.guest.volumes[i]); held || err != nil {
			return conflict("volume %s of instance %s does not answer", domain.VolumeID(&c.guest.volumes[i]),
				c.guest.id)
		}
	}
	known, err := c.host.hypervisor(ctx)
	if err != nil {
		return err
	}
	qemu, err := c.host.monitor(ctx, c.guest).Major()
	if err != nil {
		return err
	}
	if libvirt := known.libvirtVersion / 1e6; !slices.Contains(borrowingVersions, [2]uint64{libvirt, qemu}) {
		return driver.Errorf(driver.KindNotSupported,
			"that is not tested with libvirt %d and QEMU %d (want 9 and 7, or 11 and 10)", libvirt, qemu)
	}
	return checkVirsh()
}

func (c *pathChange) toFiles(ctx context.Context, req *driver.VolumePathRequest) error {
	switch {
	case c.HasFiles() && !c.HasWall():
		return c.end(ctx)
	case c.HasExport() || !c.HasWall():
		return conflict("volume %s of instance %s is not held", req.VolumeID, c.guest.id)
	}
	if err := c.pause(ctx); err != nil {
		return err
	}
	if !c.HasFiles() {
		layers, err := c.host.passFiles(ctx, c.guest, req)
		if err != nil {
			return err
		}
		if err := c.OpenFiles(layers, req.DirectIO, req.DirectIO && aio.HasRoom(c.host.root)); err != nil {
			return err
		}
	}
	return c.use(ctx)
}

func (c *pathChange) toExport(ctx context.Context) error {
	if !c.HasWall() && !c.HasFiles() {
		return c.end(ctx)
	}
	// QEMU's monitor would hang with a server that accepts connections and does not answer.
	if err := checkServer(ctx, c.xml); err != nil {
		return driver.Errorf(driver.KindUnavailable, "the NBD server of volume %s is not ready: %v",
			domain.VolumeID(c.xml), err)
	}
	if !c.HasExport() {
		if err := c.hold(ctx); err != nil {
			return err
		}
		if err := c.OpenExport(domain.ReconnectDelay); err != nil {
			return err
		}
	}
	return c.use(ctx)
}

// pause pauses a running guest until end. Meanwhile it counts as running.
func (c *pathChange) pause(ctx context.Context) error {
	g, what := c.guest, describe("pause", c.guest.id)
	if c.power.state != golibvirt.DomainRunning {
		return nil
	}
	// plain write: the pause does not outlast a loss of power
	if err := plainfile.Touch(g.folder.borrowing()); err != nil {
		return fileError(what, err)
	}
	err := do(ctx, c.host.slow, what, func(s *session) error { return s.DomainSuspend(g.domain) })
	if err == nil {
		c.power.state = golibvirt.DomainPaused
	}
	return err
}

// use puts the disk on what is open, and ends the change.
func (c *pathChange) use(ctx context.Context) error {
	if err := c.pause(ctx); err != nil {
		return err
	}
	if err := c.Use(); err != nil {
		return err
	}
	return c.end(ctx)
}

// end resumes the guest, and removes what changes of paths have left.
func (c *pathChange) end(ctx context.Context) error {
	g, monitor := c.guest, c.host.monitor(ctx, c.guest)
	if err := c.host.endPathPause(ctx, g, c.power); err != nil {
		return err
	}
	c.host.watch.changedPaths.Store(g.id, true)
	c.host.watch.add(g.id) // the wall may have paused it
	return cmp.Or(nbd.RemoveWalls(monitor, g.volumes), closeDescriptors(monitor))
}

// endPathPause resumes a guest that pathChange.pause has paused.
func (h *host) endPathPause(ctx context.Context, g *guest, p power) error {
	what := describe("unpause", g.id)
	if p.state == golibvirt.DomainPaused && isFile(g.folder.borrowing()) {
		if err := do(ctx, h.link, what, func(s *session) error { return s.DomainResume(g.domain) }); err != nil {
			return err
		}
	}
	return fileError(what, removeFiles(g.folder.borrowing()))
}

// limitPathPause resumes a guest whose change of a path nobody has completed in time. It then runs until it needs
// that volume, and shows the I/O error. The result is an error until then.
func (h *host) limitPathPause(ctx context.Context, g *guest, p power) error {
	info, err := os.Stat(g.folder.borrowing())
	switch {
	case err != nil:
		return nil
	case time.Since(info.ModTime()) < pathPauseLimit:
		return errors.New("the path of a volume is changing")
	}
	h.log.Warn("resuming a guest whose volume is still held", "instance_id", g.id)
	return h.endPathPause(ctx, g, p)
}
