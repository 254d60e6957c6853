package libvirt

import (
	"context"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/mdev"
)

// createMediated gives a stopped guest the mediated devices of its definition. They do not survive a
// restart of the host.
func (h *host) createMediated(ctx context.Context, g *guest) error {
	defined, err := h.liveXML(ctx, g)
	if err != nil {
		return err
	}
	return mdev.Host.Create(g.id, domain.MediatedDevicesOf(defined))
}

// unplugMustWait reports whether QEMU has refused to remove a device only because the guest is still adding or
// releasing it. A slot of PCI Express, as aarch64 guests have it, blinks for five seconds after a request.
func unplugMustWait(err error) bool {
	return err != nil && (strings.Contains(err.Error(), "in the process of unplug") ||
		strings.Contains(err.Error(), "power indicator blinking"))
}
