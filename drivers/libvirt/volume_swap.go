package libvirt

import (
	"cmp"
	"context"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/blockcopy"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// pivotPoll is short, because the guest is paused meanwhile.
const pivotPoll = 10 * time.Millisecond

// SwapVolume copies a volume to another place while the guest runs or is paused, and moves the guest
// there. libvirt changes the guest's definition, too. If ctx ends, the copy goes on for the next call.
// Errors: ErrInvalid if the id changes, ErrNotFound if the volume is not attached, ErrConflict if the
// guest is off.
func (d *Driver) SwapVolume(ctx context.Context, req *driver.SwapVolumeRequest) error {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	v := &req.New
	if v.ID != req.Old.ID { // the alias of a disk has the id, and cannot change
		return invalid("volume %s cannot be swapped for %s (want the same id)", req.Old.ID, v.ID)
	}
	if err := h.endPivot(ctx, g, v.ID); err != nil { // of an interrupted call
		return err
	}
	to := &libvirtxml.DomainDisk{Source: &libvirtxml.DomainDiskSource{},
		Driver: &libvirtxml.DomainDiskDriver{Type: domain.VolumeFormat(v)}}
	domain.MoveVolume(to, g.id, v)
	if err := h.setSecrets(ctx, g.id, v.ID, *v); err != nil {
		return err
	}
	if err := h.admitVolumes(ctx, *to); err != nil {
		return err
	}
	defer h.protectVolumes(ctx, g.id) // QEMU opens the new place without a reconnect delay
	move := &blockcopy.Move{Domain: g.domain, To: to}
	err = wait.Poll(ctx, wait.Every(serverPoll), func() (bool, error) {
		disk, err := h.attachedDisk(ctx, g.id, v.ID)
		if err != nil {
			return false, err
		}
		if move.Pivots(disk) {
			if err := h.beginPivot(ctx, g); err != nil {
				return false, err
			}
		}
		err = do(ctx, h.slow, describe("swap volume "+v.ID+" of", g.id), func(s *session) error {
			return move.Advance(s, disk)
		})
		return move.Done(disk), cmp.Or(err, h.endPivot(ctx, g, v.ID))
	})
	if err != nil {
		return err
	}
	return h.releaseUnits(ctx, g.id)
}

// attachedDisk returns the disk of a volume as libvirt shows it now, or ErrNotFound.
func (h *host) attachedDisk(ctx context.Context, id, volumeID string) (*libvirtxml.DomainDisk, error) {
	g, err := h.mustFind(ctx, id)
	if err != nil {
		return nil, err
	}
	disk := g.volume(volumeID)
	if disk == nil {
		return nil, driver.Errorf(driver.KindNotFound, "volume %s is not attached to instance %s", volumeID, id)
	}
	return disk, nil
}

// beginPivot pauses a running guest. After a loss of power its definition decides which place has the data, and
// libvirt writes that only after the pivot. Until then the guest must not write to the new place alone.
func (h *host) beginPivot(ctx context.Context, g *guest) error {
	p, err := h.power(ctx, g)
	if err != nil || p.state != golibvirt.DomainRunning {
		return err
	}
	what := describe("pause", g.id)
	if err := atomicfile.Write(g.folder.pivoting(), nil, 0o600); err != nil {
		return fileError(what, err)
	}
	return do(ctx, h.link, what, func(s *session) error { return s.DomainSuspend(g.domain) })
}

// endPivot resumes a guest that beginPivot has paused, as soon as its definition is on the host's disk.
func (h *host) endPivot(ctx context.Context, g *guest, volumeID string) error {
	if !isFile(g.folder.pivoting()) {
		return nil
	}
	p, err := h.power(ctx, g)
	if err != nil {
		return err
	}
	what := describe("unpause", g.id)
	if p.state == golibvirt.DomainPaused {
		if err := h.awaitDefinition(ctx, g, volumeID); err != nil {
			return err
		}
		if err := do(ctx, h.link, what, func(s *session) error { return s.DomainResume(g.domain) }); err != nil {
			return err
		}
	}
	return fileError(what, removeFiles(g.folder.pivoting()))
}

// awaitDefinition waits for the end of a pivot, and makes its result durable.
func (h *host) awaitDefinition(ctx context.Context, g *guest, volumeID string) error {
	var disk *libvirtxml.DomainDisk
	err := wait.Poll(ctx, wait.Every(pivotPoll), func() (ended bool, err error) {
		disk, err = h.attachedDisk(ctx, g.id, volumeID)
		return err == nil && (disk.Mirror == nil || disk.Mirror.Ready != "pivot"), err
	})
	if err != nil {
		return err
	}
	// libvirt shows the new place before it has saved the definition. This call waits behind that work.
	what := describe("save the definition of", g.id)
	err = do(ctx, h.slow, what, func(s *session) error {
		_, _, _, _, _, err := s.DomainGetBlockJobInfo(g.domain, disk.Target.Dev, 0)
		return err
	})
	if err != nil {
		return err
	}
	return fileError(what, syncDefinition(g.domain.Name))
}
