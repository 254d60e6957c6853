package libvirt

import (
	"cmp"
	"context"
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
	checks, healthy := h.checks(ctx)
	virtType := string(h.cfg.VirtType)
	known := h.lastFacts()
	if known != nil {
		virtType = known.host.VirtType
	}
	f := &driver.Fingerprint{
		Healthy:            healthy,
		HypervisorType:     strings.ToUpper(strings.Replace(virtType, string(VirtAuto), string(VirtQEMU), 1)),
		HypervisorHostname: hostname(),
		Architectures:      []string{domain.Arch},
		Attributes: map[string]string{
			"driver.libvirt.uri":           h.cfg.URI,
			"driver.libvirt.socket":        cmp.Or(h.cfg.Socket, Socket()),
			"driver.libvirt.virt_type":     virtType,
			"driver.libvirt.instances_dir": h.cfg.InstancesDir,
			"driver.libvirt.disk_cache":    h.cache,
		},
		Checks: checks,
	}
	counted, err := inventory.Take(os.DirFS("/"))
	total, _, _ := h.storage.space(ctx) // the check of the disk has the error
	f.Inventory = counted
	f.Inventory.DiskGiB = total / gib
	if known != nil {
		f.HypervisorVersion = int64(known.qemuVersion)
		f.CPU = known.cpu
		f.Traits = hostTraits(known)
		if known.host.AArch64 != nil {
			f.Architectures = append(f.Architectures, domain.AArch64)
		}
		f.Attributes["driver.libvirt.version"] = versionText(known.libvirtVersion)
	}
	if known != nil && !h.cfg.containers() {
		f.Attributes["driver.libvirt.qemu_version"] = versionText(known.qemuVersion)
		f.Attributes["driver.libvirt.emulator"] = known.emulator
	}
	if h.cfg.RBDPool != "" { // also without libvirtd, because an evacuation depends on it
		f.Traits = slices.Sorted(slices.Values(append(f.Traits, poolTrait(h.cfg.RBDPool))))
	}
	var blocking, others []string
	for _, check := range checks {
		if !check.Passed && check.Blocks == driver.AbilityInstances {
			blocking = append(blocking, check.Text)
		} else if !check.Passed {
			others = append(others, check.Text)
		}
	}
	if err != nil {
		f.Healthy, blocking = false, append(blocking, err.Error())
	}
	if f.Healthy && len(blocking) > 0 {
		f.Traits = slices.Sorted(slices.Values(append(f.Traits, "COMPUTE_STATUS_DISABLED")))
	}
	f.HealthDescription = cmp.Or(strings.Join(blocking, "; "), strings.Join(others, "; "))
	return f
}

func hostname() string {
	name, err := os.Hostname()
	if err != nil {
		return "localhost"
	}
	return name
}
