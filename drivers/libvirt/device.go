package libvirt

import (
	"context"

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
