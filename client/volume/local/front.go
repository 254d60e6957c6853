package local

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Connect implements volume.Store.
func (s *Store) Connect(ctx context.Context, l *volumes.Layout) (disk *driver.Volume, err error) {
	err = s.call(ctx, l, func(ctx context.Context, v *vol) error {
		return v.withFront(ctx, func(ctx context.Context, now *volumes.Layout) error {
			reason := useGuest
			if !slices.Contains(l.Hosts, v.host) {
				reason = useJob
			}
			if !v.mayUse(now, reason) {
				return structs.Errorf(structs.KindConflict, "host %s may not use volume %s", v.host, v.id)
			}
			before := v.run.get().Use
			if err := v.updateRun(func(r *runState) { r.Use = reason }); err != nil {
				return err
			}
			err := v.converge(ctx, now)
			if before == "" && structs.IsKind(err, structs.KindNotFound) {
				return errors.Join(err, v.updateRun(func(r *runState) { r.Use = "" }))
			}
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return qsd.Disk(l.ID, s.socket(string(l.ID))), nil
}

func (v *vol) mayUse(l *volumes.Layout, reason use) bool {
	return slices.Contains(l.Hosts, v.host) || reason == useJob && l.Engine == v.host
}

// Disconnect implements volume.Store.
func (s *Store) Disconnect(ctx context.Context, l *volumes.Layout) error {
	return s.call(ctx, l, func(ctx context.Context, v *vol) error {
		return v.withFront(ctx, func(ctx context.Context, l *volumes.Layout) error {
			if err := v.updateRun(func(r *runState) { r.Use = "" }); err != nil {
				return err
			}
			return v.converge(ctx, l)
		})
	})
}

// Fence implements volume.Store.
func (s *Store) Fence(ctx context.Context, l *volumes.Layout) error {
	return s.call(ctx, l, func(ctx context.Context, v *vol) error { return v.withFront(ctx, v.fence) })
}

// fence cuts off guests of hosts that have left, and engines of lower generations. Such an engine
// writes to every copy that is in sync now, so one copy that refuses it is enough.
func (v *vol) fence(ctx context.Context, l *volumes.Layout) error {
	if l.Engine != v.host {
		if _, err := v.ask(ctx, l, l.Engine, request{Op: opFence}); err != nil {
			return err
		}
		return errors.Join(v.converge(ctx, l), v.recordGeneration())
	}
	if err := v.converge(ctx, l); err != nil {
		return err
	}
	err := v.noData()
	for _, host := range v.members(l) {
		if _, err = v.askRepeatedly(ctx, l, host, request{Op: opStatus}); err == nil {
			break
		}
	}
	return err
}

// converge runs the engine, forwarder and gateways that the layout and the users need, and no others.
// The caller holds the front.
func (v *vol) converge(ctx context.Context, l *volumes.Layout) error {
	if err := v.dismissUsers(l); err != nil {
		return err
	}
	switch {
	case v.run.get().Loan == nil:
		return v.runDaemons(ctx, l)
	case v.keepsLoan(l):
		return nil
	}
	return v.takeBack(ctx, l)
}

// runDaemons is converge for a volume whose files no guest has.
func (v *vol) runDaemons(ctx context.Context, l *volumes.Layout) error {
	r := v.run.get()
	if l.Engine == v.host && r.inUse() {
		if err := v.ensureEngine(ctx, l); err != nil {
			return err
		}
		return v.ensureGateways(ctx)
	}
	if _, err := v.stopEngine(ctx, l); err != nil {
		return err
	}
	if r.Use != "" {
		return errors.Join(v.ensureForwarder(ctx, l), v.closeMembers(ctx, l))
	}
	return v.rest(ctx, l)
}

// dismissUsers forgets the users that the layout no longer allows, and ends their gateways.
func (v *vol) dismissUsers(l *volumes.Layout) error {
	left := func(host structs.HostID, _ endpoint) bool {
		return l.Engine != v.host || !slices.Contains(l.Hosts, host)
	}
	for host, e := range v.run.get().Gateways {
		if left(host, e) {
			if err := v.kill(gatewayDaemon(host)); err != nil {
				return err
			}
		}
	}
	return v.updateRun(func(r *runState) {
		maps.DeleteFunc(r.Gateways, left)
		if !v.mayUse(l, r.Use) {
			r.Use = ""
		}
	})
}

// rest removes the front of a volume that has no users here, after its engine has stopped.
func (v *vol) rest(ctx context.Context, l *volumes.Layout) error {
	if s := v.run.get().Forwarder; s != nil {
		if err := v.kill(forwarderDaemon); err != nil {
			return err
		}
		// If this fails, the gateway ends when this host leaves the layout.
		limited, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout/4)
		defer cancel()
		_, _ = v.ask(limited, l, s.Peer, request{Op: opDetach, Session: s.Endpoint.id()})
	}
	v.closeListener()
	if err := removeFile(v.socket()); err != nil {
		return err
	}
	if err := v.updateRun(func(r *runState) { r.Forwarder, r.Served, r.Unflushed = nil, false, false }); err != nil {
		return err
	}
	if err := v.closeMembers(ctx, l); err != nil {
		return err
	}
	return v.tidy()
}

func removeFile(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// holdSocket puts a new listener in the place of the guests' socket. A guest whose daemon ends then
// waits in its queue for the next one; a refused guest would pause for seconds before it tries again.
func (v *vol) holdSocket() error {
	err := v.updateRun(func(r *runState) { r.Listening = false })
	// A check would wait in that queue, too, and keep the worker from starting the next daemon.
	v.mu.Lock()
	v.endCheck()
	v.mu.Unlock()
	if err == nil && v.listener == nil {
		v.listener, err = v.listenForUsers(v.socket())
	}
	return err
}

// listenForUsers returns a socket for the guests and the gateways.
func (v *vol) listenForUsers(path string) (*os.File, error) {
	return qsd.ListenAfter(path, v.store.guestUID, func(socket string) error {
		if err := share(socket, v.daemonUser(), groupWrites); err != nil {
			return err
		}
		return v.closeGate(socket)
	})
}

// listens reports whether the engine or the forwarder accepts guests.
func (v *vol) listens(daemon string) bool { return v.run.get().Listening && v.daemon(daemon).Running() }

func (v *vol) takeListener() *os.File {
	listener := v.listener
	v.listener = nil
	return listener
}

func (v *vol) closeListener() {
	v.openGate()
	if listener := v.takeListener(); listener != nil {
		_ = listener.Close()
	}
}

// tendFront converges, reports a rebuilt copy, lends the files, and checks that the data path answers.
func (v *vol) tendFront(ctx context.Context) (again bool, err error) {
	err = v.withFront(ctx, func(ctx context.Context, l *volumes.Layout) error {
		if err := v.converge(ctx, l); err != nil || l.Engine != v.host {
			return err
		}
		if host := v.joining(l); host != "" {
			return v.reportRebuilt(ctx, l, host)
		}
		if copyMayLeave(l) {
			return v.changeCopies(ctx, l, &volumes.CopyChange{})
		}
		again, err = v.checkIdle(ctx, l)
		return errors.Join(err, v.dropNoise(), v.lendIfDue(ctx, l))
	})
	if l, _ := v.current(); l == nil { // not yet known, or deleted
		return false, nil
	}
	err = errors.Join(err, v.checkDataPath(ctx))
	r := v.run.get()
	return again || r.inUse() || len(r.Opened) > 0, err
}

// checkDataPath reads through the daemon of the guests' socket if it depends on other hosts, and
// repairs what does not answer. The reading ends with the generation and with the daemon.
func (v *vol) checkDataPath(ctx context.Context) error {
	v.mu.Lock()
	checking, cancel := within(ctx, v.epoch)
	v.endCheck = cancel
	v.mu.Unlock()
	defer cancel()
	switch r := v.run.get(); {
	case !r.Listening:
	case r.Engine != nil && r.Engine.Plan.Generation != 0:
		if failed := v.probeMembers(checking, r.Engine); len(failed) > 0 {
			return v.withFront(ctx, func(ctx context.Context, l *volumes.Layout) error {
				return v.repairEngine(ctx, l, r.Engine, failed)
			})
		}
	case r.Forwarder != nil:
		limited, cancel := context.WithTimeout(checking, v.store.cfg.CopyTimeout/4)
		defer cancel()
		if v.probe(limited, string(v.id)) != nil && checking.Err() == nil {
			return v.withForwarder(ctx, true) // the host of the gateway may have rebooted
		}
	}
	return nil
}

// copyMayLeave reports whether a copy is leaving although no rebuild is left to remove it.
func copyMayLeave(l *volumes.Layout) bool {
	staying := slices.DeleteFunc(slices.Clone(l.Copies), func(c volumes.Copy) bool { return c.Leaving })
	return len(staying) > 0 && len(staying) < len(l.Copies) &&
		!slices.ContainsFunc(staying, func(c volumes.Copy) bool { return c.Stale })
}

// checkIdle surveys the copies of an unused volume whose last engine has not closed them. It gives
// an engine on another host some time to do so, and reports whether it is still waiting.
func (v *vol) checkIdle(ctx context.Context, l *volumes.Layout) (waiting bool, err error) {
	if v.run.get().inUse() || v.state.get().OpenBy == "" || len(v.members(l)) < 2 {
		v.openSince = time.Time{}
		return false, nil
	}
	if v.openSince.IsZero() {
		v.openSince = time.Now()
	}
	if time.Since(v.openSince) < v.store.cfg.CopyTimeout {
		return true, nil
	}
	_, _, err = v.survey(ctx, l)
	return false, err
}
