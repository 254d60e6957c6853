package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Pauses before an attempt to lend, in check intervals. The first one lets a series of work end. The next ones
// double while the guest is off or busy. A refusal may have paused the guest, so the longest follows it.
const (
	firstLendPause = 2
	longLendPause  = 64
	refusalPause   = 3600
)

// loan is recorded before the path of a guest's disk is touched, and until that is NBD again.
type loan struct {
	Borrower structs.InstanceID
	// Files are set while the guest may have them open.
	Files []string `json:",omitempty"`
	// Complete says that the guest was using the files, and has not been asked for them.
	Complete bool `json:",omitempty"`
}

// lending is what a volume knows of its attempts to lend.
type lending struct {
	// The front guards these.
	since  time.Time // of the present pause; zero while the volume may not be lent
	pauses int       // its length in check intervals

	anew    atomic.Bool                  // the guest may have changed, so the pause begins again
	refusal atomic.Pointer[volumes.Path] // of the last attempt
}

// Offer implements volume.Shortcutter.
func (s *Store) Offer(id structs.VolumeID, borrower structs.InstanceID) {
	if borrower == "" {
		s.borrowers.Delete(id)
	} else {
		s.borrowers.Store(id, borrower)
	}
}

// KeepPlain implements volume.Shortcutter.
func (s *Store) KeepPlain(ctx context.Context, l *volumes.Layout, holes bool) (release func(), err error) {
	v, err := s.acquire(l.ID)
	if err != nil {
		return func() {}, volume.Classify(err)
	}
	defer v.release() // the store does not forget a volume that this host uses
	count := func(n int32) {
		v.wantPlain.Add(n)
		if holes {
			v.wantHoles.Add(n)
		}
	}
	count(1)
	release = func() {
		count(-1)
		v.lending.anew.Store(true)
		v.frontWorker.wake()
	}
	if _, offered := s.borrowers.Load(l.ID); !offered && v.run.get().Loan == nil && !holes {
		return release, nil
	}
	err = s.call(ctx, l, func(ctx context.Context, v *vol) error { return v.withFront(ctx, v.converge) })
	if err != nil && v.run.get().Loan.isLocked() {
		err = fmt.Errorf("%w: %w", volume.ErrStillLent, err)
	}
	return release, err
}

// Path implements volume.Shortcutter.
func (s *Store) Path(id structs.VolumeID) volumes.Path {
	v, err := s.acquire(id)
	if err != nil {
		return volumes.Path{Kind: volumes.PathLocal, Why: "its store has failed", Detail: err.Error()}
	}
	defer v.release()
	lent, refusal := v.run.get().Loan, v.lending.refusal.Load()
	switch {
	case lent != nil && lent.Complete:
		return volumes.Path{Kind: volumes.PathDirect}
	case lent.isLocked():
		return volumes.Path{Kind: volumes.PathDirect, Why: "its host waits for the hypervisor to change the path"}
	case lent != nil:
		return volumes.Path{Kind: volumes.PathLocal, Why: "its path is changing"}
	case v.wantPlain.Load() > 0:
		return volumes.Path{Kind: volumes.PathLocal, Why: "its instance has work under way"}
	case refusal != nil:
		return *refusal
	}
	return volumes.Path{Kind: volumes.PathLocal, Why: "its files are lent once its guest has run for a moment"}
}

// isLent reports whether a guest may have the files open.
func (v *vol) isLent() bool {
	lent := v.run.get().Loan
	return lent != nil && lent.Files != nil
}

// borrower returns the instance that may have the files at present, or "".
func (v *vol) borrower(l *volumes.Layout) structs.InstanceID {
	offered, _ := v.store.borrowers.Load(v.id)
	id, _ := offered.(structs.InstanceID)
	r := v.run.get()
	alone := slices.Equal(l.Involved(), []structs.HostID{v.host}) && len(r.Gateways) == 0
	if !alone || r.Use != useGuest || v.wantPlain.Load() > 0 || v.store.cfg.Guests == nil {
		return ""
	}
	return id
}

// keepsLoan reports whether the guest has the present files, and may keep them.
func (v *vol) keepsLoan(l *volumes.Layout) bool {
	lent := v.run.get().Loan
	return lent.Complete && lent.Borrower == v.borrower(l) && slices.Equal(lent.Files, v.paths()) && lent.isLocked()
}

// isLocked reports whether a guest has the files of a loan, which may be nil. QEMU's lock ends with its process.
func (n *loan) isLocked() bool {
	return n != nil && n.Files != nil && isLocked(n.Files[len(n.Files)-1])
}

// lendIfDue lends the files if the volume has been ready for that for a while. The caller holds the front.
func (v *vol) lendIfDue(ctx context.Context, l *volumes.Layout) error {
	n, borrower := &v.lending, v.borrower(l)
	if borrower == "" || v.run.get().Loan != nil {
		n.since = time.Time{}
		return nil
	}
	if n.anew.Swap(false) || n.since.IsZero() {
		n.since, n.pauses = time.Now(), firstLendPause
		n.refusal.Store(nil)
	}
	if time.Since(n.since) < time.Duration(n.pauses)*v.store.cfg.CheckInterval {
		return nil
	}
	err := v.lend(ctx, l, borrower)
	if err == nil {
		n.since = time.Time{}
		v.log.Debug("files lent to the guest", "instance_id", borrower)
		return nil
	}
	v.noteRefusal(err)
	return v.converge(ctx, l)
}

// noteRefusal records why the files were not lent, and when to try again.
func (v *vol) noteRefusal(err error) {
	n := &v.lending
	n.since = time.Now()
	why := "the hypervisor has not answered"
	switch {
	case errors.Is(err, driver.ErrNotFound), errors.Is(err, driver.ErrConflict):
		why, n.pauses = "its guest was off, paused or busy at the last attempt", min(2*n.pauses, longLendPause)
	case errors.Is(err, driver.ErrUnavailable), errors.Is(err, context.Canceled):
		n.pauses = min(2*n.pauses, longLendPause)
	case errors.Is(err, driver.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		n.pauses = min(8*n.pauses, refusalPause) // on an overloaded host each attempt pauses the guest for long
		v.log.Warn("lending the files to the guest takes too long", "error", err)
	default:
		why, n.pauses = "the hypervisor cannot take its files", refusalPause
		v.log.Warn("cannot lend the files to the guest, which stays on NBD", "error", err)
	}
	n.refusal.Store(&volumes.Path{Kind: volumes.PathLocal, Why: why, Detail: err.Error()})
}

// lend gives the files to a guest in place of the engine. After an error converge takes them back.
func (v *vol) lend(ctx context.Context, l *volumes.Layout, borrower structs.InstanceID) error {
	if err := v.updateRun(func(r *runState) { r.Loan = &loan{Borrower: borrower} }); err != nil {
		return err
	}
	if err := v.setPath(ctx, driver.PathHeld); err != nil {
		if errors.Is(err, driver.ErrNotFound) || errors.Is(err, driver.ErrConflict) ||
			errors.Is(err, driver.ErrNotSupported) {
			return errors.Join(err, v.updateRun(func(r *runState) { r.Loan = nil })) // the guest is untouched
		}
		return err
	}
	if _, err := v.stopEngine(ctx, l); err != nil {
		return err
	}
	err := v.withLock(ctx, func() error {
		v.stopMerge()
		if err := errors.Join(v.syncTop(), v.updateState((*state).voidMarks)); err != nil {
			return err
		}
		return v.updateRun(func(r *runState) { r.Loan.Files = v.paths() })
	})
	if err != nil {
		return err
	}
	if err := v.setPath(ctx, driver.PathFiles); err != nil {
		return err
	}
	return v.updateRun(func(r *runState) { r.Loan.Complete = true })
}

// takeBack ends a loan, wherever that has got to, and runs the daemons. The caller holds the front.
func (v *vol) takeBack(ctx context.Context, l *volumes.Layout) error {
	if v.isLent() {
		if err := v.reclaimFiles(ctx); err != nil {
			return fmt.Errorf("cannot take volume %s back: %w", v.id, err)
		}
	}
	if err := v.runDaemons(ctx, l); err != nil {
		return err
	}
	if v.run.get().Use != "" { // otherwise the guest has lost its right, and its requests to the volume must fail
		err := v.setPath(ctx, driver.PathNBD)
		if err != nil && !errors.Is(err, driver.ErrNotFound) && !errors.Is(err, driver.ErrNotSupported) {
			return err
		}
	}
	return v.updateRun(func(r *runState) { r.Loan = nil })
}

// reclaimFiles returns nil when the guest has closed the files, and has left them in order.
func (v *vol) reclaimFiles(ctx context.Context) error {
	lent := v.run.get().Loan
	// A guest that has ended is not asked: its next start may be holding the driver up, waiting for the engine.
	if !lent.Complete || lent.isLocked() {
		if err := v.updateRun(func(r *runState) { r.Loan.Complete = false }); err != nil {
			return err
		}
		if err := v.setPath(ctx, driver.PathHeld); err != nil && !errors.Is(err, driver.ErrNotFound) {
			return err
		}
		if lent.isLocked() {
			return errors.New("they are still locked")
		}
	}
	if top := lent.Files[len(lent.Files)-1]; !isRaw(top) {
		if err := checkReturned(top); err != nil {
			return err
		}
	}
	return v.updateRun(func(r *runState) { r.Loan.Files, r.Loan.Complete = nil, false })
}

// checkReturned refuses a qcow2 file in which a hypervisor has named other files.
func checkReturned(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return missingLayer(err)
	}
	return errors.Join(checkLayer(f, maxSizeGiB*gib), f.Close())
}

// setPath asks the driver to put the borrower of the loan on a path.
func (v *vol) setPath(ctx context.Context, path driver.VolumePath) error {
	if err := v.store.step(); err != nil {
		return err
	}
	lent := v.run.get().Loan
	req := &driver.VolumePathRequest{InstanceID: string(lent.Borrower), VolumeID: string(v.id), Path: path}
	if path == driver.PathFiles {
		req.DirectIO = v.store.directIO()
		for _, file := range lent.Files {
			req.Layers = append(req.Layers, driver.FileVolume{Path: file, Format: filepath.Ext(file)[1:]})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, v.store.stallTimeout())
	defer cancel()
	return v.store.cfg.Guests.SetVolumePath(ctx, req)
}
