package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/qmp"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	// unplugEvery is how often a guest is asked to release a volume. One that boots misses the request.
	unplugEvery = 2 * time.Second
	// unplugWithin is how long it may take.
	unplugWithin = 2 * time.Minute
	// serverPoll is how often an NBD server that is away is asked again.
	serverPoll = 200 * time.Millisecond
)

// AttachVolume adds a volume to the guest's definition, and to the guest if it runs or is paused.
// Errors: ErrInvalid for a volume that the guest cannot have, ErrConflict if the guest is suspended
// or in rescue, or must be stopped for the volume's bus, ErrUnavailable if the NBD server is away.
func (d *Driver) AttachVolume(ctx context.Context, req *driver.VolumeRequest) (*driver.AttachedDevice, error) {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	v := &req.Volume
	p, err := h.settled(ctx, g)
	if err != nil {
		return nil, err
	}
	if g.volume(v.ID) == nil {
		if err := cmp.Or(v.Validate(), checkVolumesMayChange(g, p)); err != nil {
			return nil, err
		}
	}
	err = h.setSecrets(ctx, g.id, v.ID, *v)
	if err == nil && p.on() {
		err = h.plug(ctx, g, v, golibvirt.DomainAffectLive)
	}
	if err == nil {
		err = h.plug(ctx, g, v, golibvirt.DomainAffectConfig)
	}
	now, findErr := h.mustFind(ctx, g.id)
	if findErr == nil && now.volume(v.ID) == nil {
		return nil, cmp.Or[error](err, h.setSecrets(ctx, g.id, v.ID), h.releaseUnits(ctx, g.id),
			conflict("instance %s has released volume %s meanwhile", g.id, v.ID))
	}
	if err = cmp.Or(err, findErr); err != nil {
		h.watch.add(g.id)
		return nil, err
	}
	h.protectVolumes(ctx, g.id)
	return now.device(v.ID), nil
}

// checkVolumesMayChange refuses a guest that will go back to a definition which is stored elsewhere.
func checkVolumesMayChange(g *guest, p power) error {
	switch {
	case p.saved:
		return conflict("instance %s is suspended; resume it before its volumes change", g.id)
	case g.meta.Rescue != "":
		return conflict("instance %s is in rescue; unrescue it before its volumes change", g.id)
	}
	return nil
}

// plug adds a volume to the running guest or to its definition, unless that has it.
func (h *host) plug(ctx context.Context, g *guest, v *driver.Volume, to golibvirt.DomainModificationImpact) error {
	read := h.liveXML
	if to == golibvirt.DomainAffectConfig {
		read = h.inactiveXML
	}
	defined, err := read(ctx, g)
	if err != nil || findVolume(defined.Devices.Disks, v.ID) != nil {
		return err
	}
	platform, _, err := h.platform(ctx)
	if err != nil {
		return err
	}
	disk, err := domain.VolumeFor(defined, platform, &h.cfg.Settings, v)
	if err == nil && to == golibvirt.DomainAffectLive {
		if err = checkHotPlug(g, disk); err == nil {
			err = h.admitVolumes(ctx, *disk)
		}
	}
	if err != nil {
		return err
	}
	devices := []libvirtxml.Document{disk}
	if controller := domain.ControllerFor(defined, disk); controller != nil {
		devices = []libvirtxml.Document{controller, disk}
	}
	for _, device := range devices {
		text, err := device.Marshal()
		if err != nil {
			return driver.Errorf(driver.KindInternal, "write the XML of volume %s: %v", v.ID, err)
		}
		if err := do(ctx, h.slow, describe("attach volume "+v.ID+" to", g.id), func(s *session) error {
			return s.DomainAttachDeviceFlags(g.domain, text, uint32(to))
		}); err != nil {
			return err
		}
	}
	return nil
}

func checkHotPlug(g *guest, disk *libvirtxml.DomainDisk) error {
	if bus := disk.Target.Bus; bus == "ide" || bus == "sata" {
		return conflict("volume %s is on %s, whose drives cannot change while instance %s runs; stop it first",
			domain.VolumeID(disk), bus, g.id)
	}
	return nil
}

// admitVolumes makes sure that QEMU can open volumes: it gives files to QEMU's user, connects iSCSI
// and NVMe volumes, and waits for NBD servers that are being replaced.
func (h *host) admitVolumes(ctx context.Context, disks ...libvirtxml.DomainDisk) error {
	for i := range disks {
		disk := &disks[i]
		var err error
		if _, ok := nbd.ExportOf(disk); ok {
			_, err = h.awaitExport(ctx, disk, 0)
		} else if unit := domain.UnitOf(disk); unit != "" {
			err = h.connectUnit(ctx, unit)
		} else if disk.Source.File != nil {
			err = h.admitVolumeFile(ctx, disk.Source.File.File, disk.Driver.Type, disk.ReadOnly != nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (h *host) admitVolumeFile(ctx context.Context, path, format string, readOnly bool) error {
	_, owner, err := h.platform(ctx)
	if err != nil {
		return err
	}
	if format == "qcow2" {
		// The domain names no backing file, so the guest would read zeros in its place.
		if backing, err := disktool.BackingFile(path); err != nil || backing != "" {
			return cmp.Or[error](fileError("read the header of a volume", err), invalid(
				"the volume %s is an overlay on %s, which is not allowed; flatten it with: qemu-img convert", path,
				backing))
		}
	}
	give := owner.take
	if readOnly {
		give = owner.admit
	}
	if err := give(path); err != nil { // as on NFS with root_squash, where QEMU may have access anyway
		h.log.Debug("file of a volume not given to QEMU's user", "path", path, "error", err)
	}
	return nil
}

// awaitExport waits until the server of an NBD disk offers it with at least so many bytes, and
// returns its size. Errors: ErrUnavailable after call_timeout.
func (h *host) awaitExport(ctx context.Context, disk *libvirtxml.DomainDisk, least int64) (size int64, err error) {
	export, _ := nbd.ExportOf(disk)
	deadline := time.Now().Add(time.Duration(h.cfg.CallTimeout))
	err = wait.Poll(ctx, wait.Every(serverPoll), func() (bool, error) {
		var err error
		if size, err = export.Size(ctx); err == nil && size < least {
			err = fmt.Errorf("its export has %d bytes, not %d", size, least)
		}
		if err != nil && time.Now().After(deadline) {
			return false, driver.Errorf(driver.KindUnavailable, "the NBD server of volume %s is not ready: %v",
				domain.VolumeID(disk), err)
		}
		return err == nil, nil
	})
	return size, err
}

// DetachVolume takes a volume from the guest and then from its definition. A paused guest runs for
// the moment that it needs to release a virtio disk. Errors: ErrTimeout if the guest keeps the
// volume, and ErrConflict as for AttachVolume.
func (d *Driver) DetachVolume(ctx context.Context, req *driver.VolumeRequest) error {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	id := req.Volume.ID
	p, err := h.settled(ctx, g)
	if err == nil && g.volume(id) != nil {
		err = checkVolumesMayChange(g, p)
	}
	if err == nil && p.on() {
		err = h.unplug(ctx, g, p, id)
	}
	if err != nil {
		return err
	}
	defined, err := h.inactiveXML(ctx, g)
	if err != nil {
		return err
	}
	if disk := findVolume(defined.Devices.Disks, id); disk != nil {
		if err := h.detachDisk(ctx, g, disk, golibvirt.DomainAffectConfig); err != nil {
			return err
		}
	}
	return cmp.Or(h.releaseUnits(ctx, g.id), h.setSecrets(ctx, g.id, cmp.Or(id, "-"))) // "" would be all volumes
}

// detachDisk does not wait for a running guest.
func (h *host) detachDisk(ctx context.Context, g *guest, disk *libvirtxml.DomainDisk,
	from golibvirt.DomainModificationImpact) error {
	return do(ctx, h.slow, describe("detach volume "+domain.VolumeID(disk)+" from", g.id), func(s *session) error {
		return s.DomainDetachDeviceAlias(g.domain, disk.Alias.Name, uint32(from))
	})
}

// unplug takes a volume from a guest that runs or is paused, if it has it.
func (h *host) unplug(ctx context.Context, g *guest, p power, id string) (err error) {
	defer func() { err = errors.Join(err, h.pauseAgain(g)) }()
	disk := g.volume(id)
	if disk != nil {
		err = checkHotPlug(g, disk)
		if err == nil && p.state == golibvirt.DomainPaused && disk.Target.Bus == "virtio" {
			err = h.runBriefly(ctx, g, p)
		}
		if err == nil {
			err = h.awaitRelease(ctx, g, disk)
		}
		if err != nil {
			return err
		}
	}
	// libvirt drops a disk from the XML before QEMU has flushed and closed it. A call that needs the
	// monitor waits for that.
	if _, err = h.diskErrors(ctx, g); err == nil && disk != nil && nbd.NeedsDelay(disk) {
		err = nbd.RemoveSpares(h.monitor(ctx, g))
	}
	if isKind(err, driver.KindConflict) { // the guest has shut down
		return nil
	}
	return err
}

// awaitRelease asks a guest to release a disk until it has done so or is off.
func (h *host) awaitRelease(ctx context.Context, g *guest, disk *libvirtxml.DomainDisk) error {
	id, deadline := domain.VolumeID(disk), time.Now().Add(unplugWithin)
	var asked time.Time
	var refusal error // it counts only if the disk is still there afterwards
	return wait.Poll(ctx, wait.Every(detachPoll), func() (bool, error) {
		now, err := h.mustFind(ctx, g.id)
		if err != nil || now.volume(id) == nil {
			return true, err
		}
		if p, err := h.power(ctx, g); err != nil || !p.on() {
			return true, err
		}
		switch {
		case refusal != nil && !unplugMustWait(refusal):
			return false, refusal
		case time.Now().After(deadline):
			return false, driver.Errorf(driver.KindTimeout, "instance %s has not released volume %s within %s; "+
				"unmount it in the guest, or stop the instance", g.id, id, unplugWithin)
		case time.Since(asked) >= unplugEvery:
			asked, refusal = time.Now(), h.detachDisk(ctx, g, disk, golibvirt.DomainAffectLive)
		}
		return false, nil
	})
}

// runBriefly lets a paused guest run until pauseAgain. A file records that, for the repetition of a
// call that dies in between. A guest that only an I/O error has paused is not paused again.
func (h *host) runBriefly(ctx context.Context, g *guest, p power) error {
	if !p.ioError() || isFile(g.folder.held()) {
		if err := atomicfile.Write(g.folder.woken(), nil, 0o600); err != nil {
			return fileError(describe("unpause", g.id), err)
		}
	}
	return do(ctx, h.link, describe("unpause", g.id), func(s *session) error { return s.DomainResume(g.domain) })
}

// pauseAgain ends runBriefly, also when the caller has left.
func (h *host) pauseAgain(g *guest) error {
	if !isFile(g.folder.woken()) {
		return nil
	}
	err := do(h.ctx, h.link, describe("pause", g.id), func(s *session) error { return s.DomainSuspend(g.domain) })
	if err != nil && !isKind(err, driver.KindConflict) { // else it has shut down
		return err
	}
	return fileError(describe("pause", g.id), removeFiles(g.folder.woken()))
}

// ExtendVolume makes QEMU and the guest see the new size of a volume. It never shrinks one. Errors:
// ErrNotFound if the volume is not attached, ErrUnavailable if the NBD server lacks the new size,
// ErrConflict during a live migration.
func (d *Driver) ExtendVolume(ctx context.Context, req *driver.ExtendVolumeRequest) error {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	disk := g.volume(req.VolumeID)
	if disk == nil {
		return driver.Errorf(driver.KindNotFound, "volume %s is not attached to instance %s", req.VolumeID, g.id)
	}
	p, err := h.settled(ctx, g)
	if err != nil || !p.on() {
		return err
	}
	if err := h.checkNotMigrating(ctx, g); err != nil {
		return err
	}
	// The disks of a guest that has arrived paused are inactive until it runs, and QEMU aborts when
	// such a disk is resized. Neither QEMU nor libvirt says which guests these are.
	if p.state == golibvirt.DomainPaused && !p.ioError() {
		err = h.runBriefly(ctx, g, p)
	}
	if err := errors.Join(err, h.pauseAgain(g)); err != nil {
		return err
	}
	return h.growDisk(ctx, g, disk, req.SizeBytes)
}

// growDisk resizes the disk of a volume in a running QEMU.
func (h *host) growDisk(ctx context.Context, g *guest, disk *libvirtxml.DomainDisk, bytes int64) (err error) {
	stored := bytes
	_, onNBD := nbd.ExportOf(disk)
	if onNBD {
		if stored, err = h.awaitExport(ctx, disk, bytes); err != nil {
			return err
		}
	}
	if unit := domain.UnitOf(disk); unit != "" {
		if err := h.growUnit(ctx, unit, bytes); err != nil {
			return unitError(ctx, "extend volume "+domain.VolumeID(disk), err)
		}
	}
	monitor := h.monitor(ctx, g)
	nodes, err := monitor.Nodes()
	if err != nil {
		return err
	}
	format, storage := qmp.NodeNames(disk)
	top := cmp.Or(nodes[format], nodes[storage])
	size := min(bytes, stored-top.Image.Format.Data.HeaderBytes)
	if size < top.Image.Size {
		return nil
	}
	// QEMU learns the size of an export when it connects, and connects only for a request. Without a
	// reconnect delay, the first request just begins the attempt.
	deadline := time.Now().Add(time.Duration(h.cfg.CallTimeout))
	return wait.Poll(ctx, wait.Every(serverPoll), func() (bool, error) {
		if onNBD {
			if err := monitor.Read(storage); err != nil {
				return false, err
			}
		}
		err := do(ctx, h.slow, describe("extend volume "+domain.VolumeID(disk)+" of", g.id), func(s *session) error {
			return s.DomainBlockResize(g.domain, disk.Target.Dev, uint64(size), golibvirt.DomainBlockResizeBytes)
		})
		if err != nil && strings.Contains(err.Error(), "Cannot grow NBD") && time.Now().Before(deadline) {
			return false, nil
		}
		return true, err
	})
}

// monitor returns the monitor of a running guest's QEMU.
func (h *host) monitor(ctx context.Context, g *guest) qmp.Monitor {
	return func(command string) (string, error) {
		return call(ctx, h.slow, describe("use the monitor of", g.id), func(s *session) (string, error) {
			return s.QEMUDomainMonitorCommand(g.domain, command, 0)
		})
	}
}

// volume returns the disk of a volume of the guest, or nil.
func (g *guest) volume(id string) *libvirtxml.DomainDisk { return findVolume(g.volumes, id) }

func findVolume(disks []libvirtxml.DomainDisk, id string) *libvirtxml.DomainDisk {
	i := slices.IndexFunc(disks, func(d libvirtxml.DomainDisk) bool { return domain.VolumeID(&d) == id })
	if i < 0 || id == "" {
		return nil
	}
	return &disks[i]
}
