package libvirt

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	// sweepEvery is how often the driver looks for what live migrations have left.
	sweepEvery = time.Minute
	// abandonedAfter is the age at which a migration that was prepared can no longer begin.
	abandonedAfter = 6 * time.Hour
)

// sweepMigrations ends the live migrations that no call has ended, as after the loss of an agent. It
// also has unused iSCSI and NVMe volumes disconnected.
func (h *host) sweepMigrations() {
	wall := clock.New(nil, "")
	for wait.Sleep(h.ctx, sweepEvery) {
		now, _ := wall.TrustedFor(abandonedAfter) // no file is older than the zero time of a hold
		h.sweep(now.Add(-abandonedAfter))
		for _, use := range h.unitUses("") {
			id, _, _ := strings.Cut(use, "_")
			h.watch.add(id)
		}
	}
}

// sweep removes the disks of guests that have left, and of those that were expected before a time.
func (h *host) sweep(before time.Time) {
	paths, _ := filepath.Glob(filepath.Join(string(h.departures), "*")) // the patterns are valid
	incoming, _ := filepath.Glob(filepath.Join(h.cfg.InstancesDir, "*", "incoming"))
	probes, _ := filepath.Glob(h.probeFile("*"))
	isOld := func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.ModTime().Before(before)
	}
	for _, path := range paths {
		h.sweepOne(filepath.Base(path), h.settleDeparture)
	}
	for _, path := range incoming {
		id := strings.TrimSuffix(filepath.Base(filepath.Dir(path)), closedSuffix)
		h.sweepOne(id, func(ctx context.Context, id string) error {
			if !isOld(path) || h.otherHost(folder(filepath.Dir(path))) != "" {
				return nil
			}
			err := h.rollBack(ctx, id, "")
			if isKind(err, driver.KindConflict) {
				return removeFiles(path)
			}
			return err
		})
	}
	_ = removeFiles(slices.DeleteFunc(probes, func(path string) bool { return !isOld(path) })...) // again next time
}

func (h *host) sweepOne(id string, f func(context.Context, string) error) {
	if !isInstanceID(id) {
		return
	}
	ctx, cancel := context.WithTimeout(h.ctx, time.Duration(h.cfg.CallTimeout))
	defer cancel()
	unlock, err := h.locks.Lock(ctx, id)
	if err == nil {
		defer unlock()
		err = f(ctx, id)
	}
	if err != nil {
		h.log.Debug("remains of an interrupted call not removed", "instance_id", id, "error", err)
	}
}
