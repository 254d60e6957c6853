package client

import (
	"bytes"
	"context"
	"os"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// noteBoot remembers the guests that a reboot of the machine has turned off, for the cluster. found
// has all guests. Only the first call of a process has an effect.
func (h *Host) noteBoot(found []*driver.InstanceStatus) {
	if h.cfg.BootFile == "" || h.bootNoted.Swap(true) {
		return
	}
	now, err := bootID()
	before, _ := os.ReadFile(h.cfg.BootFile) // missing at the first start
	if err != nil || len(before) == 0 || bytes.Equal(now, before) {
		return
	}
	h.c.logger.Info("the machine has rebooted", "host", h.cfg.Name, "guests", len(found), "resume", h.cfg.ResumeGuests)
	for _, st := range found {
		h.lease.noteStopped(structs.InstanceID(st.InstanceID), h.cfg.ResumeGuests)
	}
}

// shutsDown reports whether the machine is shutting down. Its hypervisor then shuts the guests down, which looks as if
// they had done that by themselves.
func (h *Host) shutsDown() bool {
	if h.cfg.BootFile == "" { // a simulated host has no machine
		return false
	}
	ctx, cancel := context.WithTimeout(h.ctx, 2*time.Second)
	defer cancel()
	return machineStopping(ctx)
}

// recordBoot stores the id of this boot once the servers know of all guests that it has turned off.
// Until then, an agent that restarts reports them again.
func (h *Host) recordBoot() error {
	if h.cfg.BootFile == "" {
		return nil
	}
	now, err := bootID()
	before, _ := os.ReadFile(h.cfg.BootFile)
	h.lease.mu.Lock()
	unreported := len(h.lease.stopped) > 0
	h.lease.mu.Unlock()
	if err != nil || bytes.Equal(now, before) || len(before) > 0 && (unreported || h.out.pending() > 0) {
		return nil
	}
	return atomicfile.Write(h.cfg.BootFile, now, 0o600)
}
