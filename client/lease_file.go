package client

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// savedLease hands a lease to the next agent. After an upgrade that agent replaces the driver's
// process, and must give the new one the deadline even if no server answers.
type savedLease struct {
	At        time.Time            `json:"at"`
	Remaining time.Duration        `json:"remaining"`
	Stop      []structs.InstanceID `json:"stop"`
}

// handOverLease leaves the newest lease with the driver and in the host's lease file.
func (h *Host) handOverLease() error {
	l := h.lease
	l.mu.Lock()
	saved, armed := savedLease{time.Now(), time.Until(l.ends), l.stop.Instances}, len(l.armed) > 0
	l.mu.Unlock()
	var err error
	if armed {
		ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
		defer cancel()
		err = h.armDriver(ctx)
	}
	if h.cfg.LeaseFile == "" || len(saved.Stop) == 0 {
		return err
	}
	data, _ := json.Marshal(saved) // the type has no value that fails
	return errors.Join(err, os.WriteFile(h.cfg.LeaseFile, data, 0o600))
}

// loadLease reads the lease of the previous agent. It is for the driver only, and admits no work.
func (h *Host) loadLease() {
	var saved savedLease
	data, err := os.ReadFile(h.cfg.LeaseFile)
	if err != nil || json.Unmarshal(data, &saved) != nil {
		return
	}
	// Two processes share only the wall clock. If it went back, the lease counts as ended.
	h.lease.ends, h.lease.stop.Instances = time.Now(), saved.Stop
	if passed := time.Since(saved.At); passed >= 0 {
		h.lease.ends = h.lease.ends.Add(saved.Remaining - passed)
	}
	wake(h.lease.changed)
}

func (h *Host) removeLeaseFile() {
	if h.cfg.LeaseFile == "" {
		return
	}
	if err := os.Remove(h.cfg.LeaseFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		h.c.logger.Warn("cannot remove the lease of the previous agent", "host", h.cfg.Name, "error", err)
	}
}
