package libvirt

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/inventory"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// reportHost publishes a fingerprint at once, and then whenever one differs from the last.
func (h *host) reportHost() {
	var last *driver.Fingerprint
	for {
		now := h.fingerprint(h.ctx)
		if h.ctx.Err() != nil {
			return
		}
		if !reflect.DeepEqual(now, last) {
			if last == nil || now.Healthy != last.Healthy {
				h.log.Info("host health", "healthy", now.Healthy, "description", now.HealthDescription)
			}
			h.fingerprints.Publish(now)
			last = now
		}
		timer := time.NewTimer(refreshEvery)
		select {
		case <-h.kick:
		case <-timer.C:
		case <-h.ctx.Done():
		}
		timer.Stop()
	}
}

// fingerprint describes the host now. What libvirtd said last is kept while it cannot be reached,
// so that a host does not lose its traits by a restart of libvirtd.
func (h *host) fingerprint(ctx context.Context) *driver.Fingerprint {
	_, err := call(ctx, h.link, "ask libvirtd for a sign of life", func(s *session) (uint64, error) {
		return s.ConnectGetLibVersion()
	})
	if err == nil {
		var known *facts
		if known, err = h.hypervisor(ctx); err == nil {
			err = h.checkReach(known.owner)
		}
	}
	f := &driver.Fingerprint{
		Healthy:            err == nil,
		HealthDescription:  h.virtNote,
		HypervisorType:     strings.ToUpper(string(h.virtType)),
		HypervisorHostname: hostname(),
		Architectures:      []string{domain.Arch},
		Attributes: map[string]string{
			"driver.libvirt.uri":           h.cfg.URI,
			"driver.libvirt.socket":        h.cfg.Socket,
			"driver.libvirt.virt_type":     string(h.virtType),
			"driver.libvirt.instances_dir": h.cfg.InstancesDir,
			"driver.libvirt.disk_cache":    h.cache,
		},
	}
	if err != nil {
		f.HealthDescription = err.Error()
	}
	counted, err := inventory.Take(os.DirFS("/"))
	total, free, storageErr := h.storage.space(ctx)
	if storageErr != nil {
		err = fmt.Errorf("the storage of the disks cannot be measured: %w", storageErr)
	}
	if err != nil && f.Healthy {
		f.Healthy, f.HealthDescription = false, err.Error()
	}
	f.Inventory = counted
	f.Inventory.DiskGiB = total / gib
	if known := h.lastFacts(); known != nil {
		f.HypervisorVersion = int64(known.qemuVersion)
		f.CPU = known.cpu
		f.Traits = hostTraits(known)
		f.Attributes["driver.libvirt.version"] = versionText(known.libvirtVersion)
		f.Attributes["driver.libvirt.qemu_version"] = versionText(known.qemuVersion)
		f.Attributes["driver.libvirt.emulator"] = known.emulator
	}
	if f.Healthy && free < h.cfg.MinFreeMiB*mib {
		f.Traits = slices.Sorted(slices.Values(append(f.Traits, "COMPUTE_STATUS_DISABLED")))
		f.HealthDescription = fmt.Sprintf("less than %d MiB are free for disks (min_free_disk_mib): the host takes no "+
			"instances, and guests pause when they cannot write", h.cfg.MinFreeMiB)
	}
	return f
}

func hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return "localhost"
	}
	return name
}
