package libvirt

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/unit"
	"github.com/kilonova-cloud/kilonova/packaging"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A unit is a volume that the host itself connects: one on NVMe, or on iSCSI with Paths. It is connected
// while a QEMU has it open or is about to. A device that stayed longer could lead to another volume once the
// storage has given its number away.

// initiator connects the units of one protocol.
type initiator interface {
	Uses(prefix string) []string
	Connect(ctx context.Context, use string, v *driver.Volume) (lost []error, err error)
	Grow(ctx context.Context, use string, size int64) error
	Disconnect(ctx context.Context, use string) error
}

func unitHost(cfg *Config, protocol string) unit.Host {
	return unit.Host{Links: domain.UnitDir, Records: filepath.Join(cfg.StateDir, protocol), Root: "/",
		Run: disktool.Run, Wait: time.Duration(cfg.CallTimeout)}
}

// unitUses returns the uses of both protocols that begin with a prefix.
func (h *host) unitUses(prefix string) []string {
	return append(h.iscsi.Uses(prefix), h.nvme.Uses(prefix)...)
}

// initiatorOf returns the initiator that has connected a use.
func (h *host) initiatorOf(use string) initiator {
	if len(h.nvme.Uses(use)) > 0 {
		return h.nvme
	}
	return h.iscsi
}

// VolumeConnector names the host's own initiator if volume_use_multipath is set. Otherwise QEMU logs in
// with the name that the agent chooses. A host with nvme-cli also has its names in NVMe.
func (d *Driver) VolumeConnector(context.Context) (*driver.VolumeConnector, error) {
	h, err := d.configured()
	if err != nil {
		return nil, err
	}
	c := &driver.VolumeConnector{Host: hostname(), Multipath: h.cfg.Multipath}
	if c.Multipath {
		if c.InitiatorName, err = h.iscsi.Name(); err != nil {
			return nil, invalid("volume_use_multipath needs open-iscsi: %v; %s", err, runHostCheck)
		}
	}
	if name, err := h.nvme.Name(); err == nil { // checkNVMe reports the error
		c.Attributes = map[string]string{"nqn": name.NQN, "nvme_hostid": name.ID,
			"nvme_native_multipath": strconv.FormatBool(h.nvme.Multipath())}
	}
	return c, nil
}

func (h *host) checkMultipath(ctx context.Context) driver.HostCheck {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(h.cfg.CallTimeout))
	defer cancel()
	if err := h.iscsi.Check(ctx); err != nil {
		return driver.HostCheck{Name: "multipath", Text: "iSCSI volumes cannot be attached: " + err.Error(),
			Cure: lines(packaging.KindOf(h.root).Install("open-iscsi multipath-tools",
				"iscsi-initiator-utils device-mapper-multipath"), "touch /etc/multipath.conf",
				"systemctl enable --now iscsid.service multipathd.service")}
	}
	return passed("multipath", "open-iscsi has an initiator name, and multipathd answers")
}

func (h *host) checkNVMe(ctx context.Context) driver.HostCheck {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(h.cfg.CallTimeout))
	defer cancel()
	const text = "NVMe volumes of an external Cinder cannot be attached: "
	name, err := h.nvme.Name()
	if err != nil {
		return driver.HostCheck{Name: "nvme", Text: text + err.Error(), Cure: lines("mkdir -p /etc/nvme",
			"test -s /etc/nvme/hostnqn || nvme gen-hostnqn >/etc/nvme/hostnqn",
			"test -s /etc/nvme/hostid || cat /proc/sys/kernel/random/uuid >/etc/nvme/hostid")}
	}
	if err := h.nvme.CheckModule(ctx); err != nil {
		return driver.HostCheck{Name: "nvme", Text: text + err.Error()}
	}
	return passed("nvme", "the kernel has NVMe over TCP, and the host is "+name.NQN)
}

// connectUnit connects the volume that has a device in domain.UnitDir.
func (h *host) connectUnit(ctx context.Context, path string) error {
	v := h.keys.unit(path)
	if v == nil {
		return conflict("the connection of the volume at %s is not known; reboot the instance hard", path)
	}
	var protocol initiator = h.iscsi
	if v.NVMe != nil {
		protocol = h.nvme
	}
	lost, err := protocol.Connect(ctx, filepath.Base(path), v)
	for _, err := range lost {
		h.log.Warn("volume connected without one of its paths", "volume", v.ID, "error", err)
	}
	return unitError(ctx, "connect volume "+v.ID, err)
}

// growUnit returns when the device in domain.UnitDir has at least size bytes.
func (h *host) growUnit(ctx context.Context, path string, size int64) error {
	use := filepath.Base(path)
	return h.initiatorOf(use).Grow(ctx, use, size)
}

// releaseUnits disconnects the volumes of an instance that no QEMU has or awaits. The caller holds its
// lock. After a failure the driver tries again by itself.
func (h *host) releaseUnits(ctx context.Context, id string) error {
	uses := h.unitUses(id)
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
			err = unitError(ctx, describe("disconnect a volume of", id), h.initiatorOf(use).Disconnect(ctx, use))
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
