package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// savedLease hands a lease to the next agent, which must know of it even if no server answers: it
// may have to start a new driver process, and must not stop one that holds a deadline.
type savedLease struct {
	At        time.Time            `json:"at"`
	Remaining time.Duration        `json:"remaining"`
	Stop      []structs.InstanceID `json:"stop"`
}

// handOverLease leaves the newest lease with the driver and in the host's lease file.
func (h *Host) handOverLease() error {
	if !h.lease.hasGuests() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	return h.armDriver(ctx)
}

// saveLease writes the lease file. After an error it removes the file, because an old list could
// stop a guest that is to be kept.
func (h *Host) saveLease(ends time.Time, stop []structs.InstanceID) {
	if h.cfg.LeaseFile == "" {
		return
	}
	if len(stop) == 0 {
		h.removeLeaseFile()
	} else if err := (savedLease{time.Now(), time.Until(ends), stop}).write(h.cfg.LeaseFile); err != nil {
		h.c.logger.Warn("cannot save the lease for the next agent", "host", h.cfg.Name, "error", err)
		h.removeLeaseFile()
	}
}

// write overwrites the start of the file with one call, so that a killed agent leaves a whole record.
// Each build waits for this, so it does not sync: a crash of the machine also ends the guests.
func (s savedLease) write(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(s), f.Close())
}

// loadLease reads the lease of the previous agent. It is for the driver only, and admits no work.
func (h *Host) loadLease() {
	var saved savedLease
	data, err := os.ReadFile(h.cfg.LeaseFile)
	if err != nil || json.NewDecoder(bytes.NewReader(data)).Decode(&saved) != nil { // old bytes may follow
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
	if err := os.Remove(h.cfg.LeaseFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		h.c.logger.Warn("cannot remove the lease file", "host", h.cfg.Name, "error", err)
	}
}
