package volume

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Holder is a Store that can take part in a snapshot of several volumes.
type Holder interface {
	// Hold makes writes wait for their acknowledgement. It is called on the host of the engine, and for a
	// shared store on all of l.Hosts. It may already take the snapshot.
	//
	// The hold ends with release, which the caller must call once, or after limit even if this process
	// is killed. release returns nil only if the hold has lasted until then.
	Hold(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, limit time.Duration) (release func() error,
		err error)
	// SnapshotHeld is Snapshot while all hosts hold the volume. It may call fixed when later writes no
	// longer change the snapshot.
	SnapshotHeld(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, fixed func()) error
}

// runHold does this host's part in a held snapshot whose job another host executes.
func (a *Agent) runHold(e *entry) {
	as, _ := a.current(e)
	if as == nil || as.Hold == nil || as.Hold.Number == e.held {
		return
	}
	e.held = as.Hold.Number
	if err := a.heldSnapshot(a.ctx, as, as.Hold); err != nil && a.ctx.Err() == nil {
		a.reportPhase(as.ID, as.Hold, volumes.PhaseHold, structs.Errorf(structs.KindOf(err), "%s", err))
	}
}

func (a *Agent) reportPhase(id structs.VolumeID, j *volumes.Job, p volumes.Phase, err *structs.Error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queue(volumes.Outcome{VolumeID: id, Job: j.Number, Phase: p, Error: err})
}

// heldSnapshot goes through the phases of a job. Its errors are not retryable: a second attempt could
// take the snapshot after another volume's hold has ended.
func (a *Agent) heldSnapshot(ctx context.Context, as *volumes.Assignment, j *volumes.Job) error {
	err := a.followPhases(ctx, as, j)
	if slices.Contains(retryable, structs.KindOf(err)) {
		return structs.Errorf(structs.KindInternal, "%s", err)
	}
	return err
}

func (a *Agent) followPhases(ctx context.Context, as *volumes.Assignment, j *volumes.Job) error {
	s, ok := a.stores[as.Store].Store.(Holder)
	if !ok {
		return structs.Errorf(structs.KindNotSupported, "the store %q cannot hold writes", as.Store)
	}
	if j.Phase != volumes.PhaseHold || slices.Contains(j.Reported, a.cfg.HostID) {
		return errors.New("the agent was restarted during the group snapshot")
	}
	var snapshotting sync.WaitGroup
	defer snapshotting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	holding, end := context.WithTimeout(ctx, volumes.HoldLimit)
	defer end()
	// Hold is not cancelled, because a store that is interrupted lets guests wait for longer.
	release, err := s.Hold(a.ctx, &as.Layout, j.SnapshotID, volumes.HoldLimit)
	if err != nil {
		return err
	}
	release = sync.OnceValue(release)
	defer func() { _ = release() }()
	if err := a.passPhase(holding, as, j, volumes.PhaseHold); err != nil {
		return err
	}
	result, fixed := make(chan error, 1), make(chan struct{})
	snapshotting.Go(func() {
		fix := sync.OnceFunc(func() { close(fixed) })
		if as.Job == nil {
			fix()
		} else if err := s.SnapshotHeld(ctx, &as.Layout, j.SnapshotID, fix); err != nil {
			result <- err
			return
		}
		fix()
		result <- nil
	})
	select {
	case <-fixed:
	case <-holding.Done():
		return errHoldLimit
	case err := <-result:
		if result <- err; err != nil {
			return err
		}
	}
	if err := a.passPhase(holding, as, j, volumes.PhaseFix); err != nil {
		return err
	}
	if err := release(); err != nil {
		return err
	}
	if as.Job == nil {
		a.reportPhase(as.ID, j, volumes.PhaseRelease, nil)
		return nil
	}
	confirming, stop := context.WithTimeout(ctx, volumes.HoldLimit)
	defer stop()
	if err := a.passPhase(confirming, as, j, volumes.PhaseRelease); err != nil {
		return err
	}
	return <-result
}

var errHoldLimit = errors.New("the hosts of the group's volumes have not all done their part within " +
	volumes.HoldLimit.String() + "; is one down, busy or not upgraded?")

// passPhase reports that this host has done a phase, and waits until all have.
func (a *Agent) passPhase(ctx context.Context, held *volumes.Assignment, j *volumes.Job, p volumes.Phase) error {
	a.reportPhase(held.ID, j, p, nil)
	withdrawn := false
	if a.awaitAssignment(ctx, held.ID, held.Store, func(as *volumes.Assignment) bool {
		now := as.Job
		if now == nil {
			now = as.Hold
		}
		withdrawn = now == nil || now.Number != j.Number
		return withdrawn || now.Phase != p
	}) == nil {
		return errHoldLimit
	}
	if withdrawn {
		return errors.New("the group snapshot has failed on another host")
	}
	return nil
}
