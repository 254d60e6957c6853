package volume

import (
	"context"
	"errors"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// Limits for how long KeepPlain waits for the first assignment of a volume, and for its store.
const (
	assignmentWait = 10 * time.Second
	plainTimeout   = 40 * time.Second
)

// KeepPlain keeps a volume of a guest on a plain NBD export until release is called; see Shortcutter. Work that
// needs the export fails by itself if this does, and other work must go on. stillLent says that the guest is the cause.
func (a *Agent) KeepPlain(ctx context.Context, d *volumes.GuestDisk, holes bool) (release func(), stillLent bool) {
	s, ok := a.stores[d.Store].Store.(Shortcutter)
	if !ok {
		return func() {}, false
	}
	waiting, cancel := context.WithTimeout(ctx, assignmentWait)
	defer cancel()
	var as *volumes.Assignment
	a.awaitAssignment(waiting, d.VolumeID, d.Store, func(found *volumes.Assignment) bool {
		as = found
		return true
	})
	if as == nil || !a.usable(as) {
		return func() {}, false
	}
	ctx, cancel = context.WithTimeout(ctx, plainTimeout)
	defer cancel()
	release, err := s.KeepPlain(ctx, &as.Layout, holes)
	if err == nil {
		return release, false
	}
	a.cfg.Logger.Warn("cannot put a volume on its plain path", "volume_id", d.VolumeID, "error", err)
	return release, errors.Is(err, ErrStillLent)
}

// Path answers a request for the path of a volume whose files the host may lend.
func (a *Agent) Path(r *volumes.PathRequest) volumes.Path {
	if s, ok := a.stores[r.Store].Store.(Shortcutter); ok {
		return s.Path(r.VolumeID)
	}
	return volumes.Path{Kind: volumes.PathLocal, Why: "its store has no files to lend"}
}
