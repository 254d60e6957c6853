package libvirt

import (
	"cmp"
	"context"
	"slices"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// detachPoll is how often a running guest that was asked to release a device is looked at.
const detachPoll = 100 * time.Millisecond

// AttachInterface gives an interface to a guest, running or not. It becomes part of the definition,
// so that the guest has it after the next start as well.
func (d *Driver) AttachInterface(ctx context.Context, req *driver.InterfaceRequest) (*driver.AttachedDevice, error) {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return nil, err
	}
	defer unlock()
	nic := &req.Interface
	if device := g.device(nic.ID); device != nil {
		return device, nil
	}
	defined, err := h.liveXML(ctx, g)
	if err != nil {
		return nil, err
	}
	if err := domain.CheckInterface(defined, nic, g.nicModel); err != nil {
		return nil, err
	}
	err = h.changeInterface(ctx, g, nic, "attach interface "+nic.ID+" to",
		func(s *session, text string, flags uint32) error {
			return s.DomainAttachDeviceFlags(g.domain, text, flags)
		})
	if err != nil {
		return nil, err
	}
	if g, err = h.mustFind(ctx, req.InstanceID); err != nil {
		return nil, err
	}
	if device := g.device(nic.ID); device != nil {
		return device, nil
	}
	return nil, driver.Errorf(driver.KindInternal, "interface %s was attached to instance %s and is not there", nic.ID,
		g.id)
}

// DetachInterface takes an interface from a guest. A running guest must release it, which one that
// is still booting may not do in time.
func (d *Driver) DetachInterface(ctx context.Context, req *driver.InterfaceRequest) error {
	h, g, unlock, err := d.beginPower(ctx, req.InstanceRef)
	if err != nil {
		return err
	}
	defer unlock()
	nic := &req.Interface
	if g.device(nic.ID) == nil {
		return nil
	}
	err = h.changeInterface(ctx, g, nic, "detach interface "+nic.ID+" from",
		func(s *session, text string, flags uint32) error {
			return s.DomainDetachDeviceFlags(g.domain, text, flags)
		})
	for err == nil {
		if g, err = h.mustFind(ctx, req.InstanceID); err != nil || g.device(nic.ID) == nil {
			return err
		}
		select {
		case <-time.After(detachPoll):
		case <-ctx.Done():
			return driver.Errorf(driver.KindTimeout, "instance %s does not release interface %s", g.id, nic.ID)
		}
	}
	return err
}

// linkDownTime is long enough for the network managers of guests to notice the loss of a link.
const linkDownTime = 3 * time.Second

// ResetLinks implements driver.LinkResetter. The definition stays as it is, so a guest whose driver was killed in
// the middle has its links after its next start, or after another call.
func (d *Driver) ResetLinks(ctx context.Context, instanceID string) error {
	h, unlock, err := d.lock(ctx, instanceID)
	if err != nil {
		return err
	}
	defer unlock()
	g, err := h.mustFind(ctx, instanceID)
	if err != nil {
		return err
	}
	if p, err := h.power(ctx, g); err != nil || !p.on() {
		return err
	}
	live, err := h.liveXML(ctx, g)
	if err != nil || len(live.Devices.Interfaces) == 0 {
		return err
	}
	set := func(ctx context.Context, state string) (first error) {
		for _, nic := range live.Devices.Interfaces {
			nic.Link = &libvirtxml.DomainInterfaceLink{State: state}
			text, err := nic.Marshal()
			if err == nil {
				err = do(ctx, h.link, describe("set a link "+state+" in", g.id), func(s *session) error {
					return s.DomainUpdateDeviceFlags(g.domain, text, golibvirt.DomainDeviceModifyLive)
				})
			}
			first = cmp.Or(first, err)
		}
		return first
	}
	if err = set(ctx, "down"); err == nil {
		select {
		case <-time.After(linkDownTime):
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	return cmp.Or(set(ctx, "up"), err)
}

// device returns an interface or volume of the guest, or nil.
func (g *guest) device(id string) *driver.AttachedDevice {
	i := slices.IndexFunc(g.devices, func(d driver.AttachedDevice) bool { return d.ID == id })
	if i < 0 {
		return nil
	}
	return &g.devices[i]
}

// changeInterface makes a change to the definition of the guest, and to the guest if it runs. An
// earlier attempt may have made one of the two changes: then only the other one is made.
func (h *host) changeInterface(ctx context.Context, g *guest, nic *driver.Interface, what string,
	change func(s *session, text string, flags uint32) error) error {
	p, err := h.power(ctx, g)
	if err != nil {
		return err
	}
	defined, err := h.liveXML(ctx, g)
	if err != nil {
		return err
	}
	device := domain.InterfaceFor(defined, nic, g.nicModel)
	text, err := device.Marshal()
	if err != nil {
		return err
	}
	if p.on() {
		if err := do(ctx, h.slow, describe(what, g.id), func(s *session) error {
			return change(s, text, uint32(golibvirt.DomainAffectLive))
		}); err != nil {
			return err
		}
	}
	err = do(ctx, h.link, describe(what, g.id), func(s *session) error {
		return change(s, text, uint32(golibvirt.DomainAffectConfig))
	})
	if p.on() && err != nil {
		h.log.Warn("an interface was changed in the guest but not in its definition", "instance_id", g.id,
			"interface", nic.ID, "error", err)
		return nil
	}
	return err
}
