package libvirt

import (
	"context"

	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/blockcopy"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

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
	err = poll(ctx, serverPoll, func() (bool, error) {
		now, err := h.mustFind(ctx, g.id)
		if err != nil {
			return false, err
		}
		disk := now.volume(v.ID)
		if disk == nil {
			return false, driver.Errorf(driver.KindNotFound, "volume %s is not attached to instance %s", v.ID, g.id)
		}
		return move.Done(disk), do(ctx, h.slow, describe("swap volume "+v.ID+" of", g.id), func(s *session) error {
			return move.Advance(s, disk)
		})
	})
	if err != nil {
		return err
	}
	return h.releaseUnits(ctx, g.id)
}
