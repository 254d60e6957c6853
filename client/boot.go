package client

import (
	"bytes"
	"os"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// bootIDFile has an id that Linux chooses anew at each boot.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

// noteBoot makes the cluster start the guests again that a reboot of the machine has turned off. found
// has all guests. The caller calls done when it has reported them.
func (h *Host) noteBoot(found []*driver.InstanceStatus) (done func() error) {
	nothing := func() error { return nil }
	if h.cfg.BootFile == "" {
		return nothing
	}
	now, err := os.ReadFile(bootIDFile)
	before, _ := os.ReadFile(h.cfg.BootFile) // missing at the first start
	if err != nil || bytes.Equal(now, before) {
		return nothing
	}
	if len(before) > 0 {
		h.c.logger.Info("the machine has rebooted, resuming its guests", "host", h.cfg.Name, "guests", len(found))
		h.lease.mu.Lock()
		for _, st := range found {
			h.lease.stopped[structs.InstanceID(st.InstanceID)] = true
		}
		h.lease.mu.Unlock()
	}
	return func() error { return os.WriteFile(h.cfg.BootFile, now, 0o600) }
}
