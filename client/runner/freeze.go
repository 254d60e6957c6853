package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// An operation can end without its last step, for example with the host's lease. So the host thaws a
// guest by itself: when the job that froze it ends, and after a crash when it finds the guest's note.

const (
	// longestFreeze limits how long a guest waits for the snapshots of its volumes.
	longestFreeze = 30 * time.Second
	// frozenPrefix begins the name of the note for a guest that may be frozen.
	frozenPrefix = "frozen-"
)

func (r *Runner) frozenNote(id string) string { return filepath.Join(r.cfg.Scratch, frozenPrefix+id) }

// mayBeFrozen reports whether a guest has a note.
func (r *Runner) mayBeFrozen(id string) bool {
	_, err := os.Stat(r.frozenNote(id))
	return err == nil
}

// MayHaveFrozenGuests reports whether Thaw may have work for any guest.
func (r *Runner) MayHaveFrozenGuests() bool {
	notes, err := os.ReadDir(r.cfg.Scratch)
	return err != nil && !errors.Is(err, os.ErrNotExist) ||
		slices.ContainsFunc(notes, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), frozenPrefix) })
}

// stepFreeze freezes the guest's file systems. Its success lets the snapshots of the volumes begin.
func stepFreeze(ctx context.Context, j *job) (instances.PowerState, error) {
	ref := j.ref()
	j.releases = append(j.releases, func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), longestFreeze)
		defer cancel()
		_ = j.r.Thaw(ctx, *ref) // the note stays for the next reconciliation
	})
	err := errors.Join(os.MkdirAll(j.r.cfg.Scratch, 0o700), os.WriteFile(j.r.frozenNote(ref.InstanceID), nil, 0o600))
	if err == nil {
		// A repetition must freeze again, because the guest may have been thawed meanwhile.
		err = j.r.cfg.Driver.Quiesce(ctx, &driver.InstanceRef{InstanceID: ref.InstanceID, Generation: ref.Generation})
	}
	if err != nil && !j.work.Instance.MustQuiesce() {
		j.r.cfg.Logger.Info("taking snapshots without a freeze", "instance_id", j.work.Instance.ID, "error", err)
		err = nil
	}
	return instances.PowerNoState, err
}

// stepThaw thaws the guest's file systems when the snapshots are taken, or at once to undo a freeze.
func stepThaw(ctx context.Context, j *job) (instances.PowerState, error) {
	if j.work.Operation.Status == instances.OpUndoing {
		return instances.PowerNoState, j.r.Thaw(ctx, *j.ref())
	}
	short, cancel := context.WithTimeout(ctx, longestFreeze)
	defer cancel()
	inTime := j.r.mayBeFrozen(j.ref().InstanceID)
	for i := range j.work.Volumes {
		inTime = inTime && j.r.cfg.Volumes.AwaitJobs(short, &j.work.Volumes[i])
	}
	err := j.r.Thaw(ctx, *j.ref())
	if err == nil && !inTime && j.work.Instance.MustQuiesce() {
		err = structs.Errorf(structs.KindInvalid, "the snapshots were not taken while the guest was frozen, which "+
			"lasts at most %s; stop the instance first", longestFreeze)
	}
	return instances.PowerNoState, err
}

// Thaw thaws a guest that may be frozen, and does nothing to any other.
func (r *Runner) Thaw(ctx context.Context, ref driver.InstanceRef) error {
	if !r.mayBeFrozen(ref.InstanceID) {
		return nil
	}
	ref.OperationID = "" // the driver ignores a second call with the same operation id
	err := r.cfg.Driver.Unquiesce(ctx, &ref)
	// These say that the guest has no agent or does not run.
	if err != nil && !errors.Is(err, driver.ErrConflict) && !errors.Is(err, driver.ErrNotSupported) &&
		!errors.Is(err, driver.ErrNotFound) {
		return err
	}
	return os.RemoveAll(r.frozenNote(ref.InstanceID))
}
