package libvirt

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/iscsi"
	"github.com/kilonova-cloud/kilonova/packaging"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The host is logged in to an iSCSI volume with Paths while a QEMU has it open or is about to. A device
// that stayed longer could lead to another volume once the storage has given its number away.

func newInitiator(cfg *Config) *iscsi.Initiator {
	return iscsi.New(iscsi.Initiator{Links: domain.UnitDir, Records: filepath.Join(cfg.StateDir, "iscsi"), Root: "/",
		Run: disktool.Run, Wait: time.Duration(cfg.CallTimeout)})
}

// VolumeConnector names the host's own initiator if volume_use_multipath is set. Otherwise QEMU logs in
// with the name that the agent chooses.
func (d *Driver) VolumeConnector(context.Context) (*driver.VolumeConnector, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	c := &driver.VolumeConnector{Host: hostname(), Multipath: h.cfg.Multipath}
	if c.Multipath {
		if c.InitiatorName, err = h.initiator.Name(); err != nil {
			return nil, invalid("volume_use_multipath needs open-iscsi: %v; %s", err, runHostCheck)
		}
	}
	return c, nil
}

func (h *host) checkMultipath(ctx context.Context) driver.HostCheck {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(h.cfg.CallTimeout))
	defer cancel()
	if err := h.initiator.Check(ctx); err != nil {
		return driver.HostCheck{Name: "multipath", Text: "iSCSI volumes cannot be attached: " + err.Error(),
			Cure: lines(packaging.KindOf(h.root).Install("open-iscsi multipath-tools",
				"iscsi-initiator-utils device-mapper-multipath"), "touch /etc/multipath.conf",
				"systemctl enable --now iscsid.service multipathd.service")}
	}
	return passed("multipath", "open-iscsi has an initiator name, and multipathd answers")
}

// connectUnit logs in to the volume that has a device in domain.UnitDir.
func (h *host) connectUnit(ctx context.Context, path string) error {
	v := h.keys.unit(path)
	if v == nil {
		return conflict("the connection of the iSCSI volume at %s is not known; reboot the instance hard", path)
	}
	lost, err := h.initiator.Connect(ctx, filepath.Base(path), v.ISCSI)
	for _, err := range lost {
		h.log.Warn("volume connected without one of its paths", "volume", v.ID, "error", err)
	}
	return unitError(ctx, "connect volume "+v.ID, err)
}

// releaseUnits logs out of the volumes of an instance that no QEMU has or awaits. The caller holds its
// lock. After a failure the driver tries again by itself.
func (h *host) releaseUnits(ctx context.Context, id string) error {
	uses := h.initiator.Uses(id)
	if len(uses) == 0 || h.opened.has(id) || isFile(newFolder(h.cfg.InstancesDir, id).incoming()) {
		return nil
	}
	running := ""
	g, err := h.find(ctx, id)
	if err == nil && g != nil {
		var p power
		if p, err = h.settled(ctx, g); err == nil && p.on() {
			running, err = h.xmlOf(ctx, g, 0) // it also has the target of a swap
		}
	}
	for _, use := range uses {
		if err == nil && !strings.Contains(running, use) {
			err = unitError(ctx, describe("disconnect an iSCSI volume of", id), h.initiator.Disconnect(ctx, use))
		}
	}
	return err
}

func unitError(ctx context.Context, what string, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	return driver.Errorf(driver.KindUnavailable, "%s: %s", what, strings.ReplaceAll(err.Error(), "\n", "; "))
}
