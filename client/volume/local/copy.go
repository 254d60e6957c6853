package local

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// engineHasCopy reports whether an engine on this host has the files open, or a guest in its place.
func (v *vol) engineHasCopy() bool {
	e := v.run.get().Engine
	return v.isLent() || (e != nil && len(e.Plan.Files) > 0 && v.daemon(engineDaemon).Running())
}

// withLock calls f with the files locked. Daemons may have them open.
func (v *vol) withLock(ctx context.Context, f func() error) error {
	if err := v.files.lock(ctx); err != nil {
		return err
	}
	defer v.files.unlock()
	return f()
}

var errEngineHasCopy = errors.New("the engine has the copy open")

// withClosedFiles calls f while no process has the top layer open. It interrupts a replica for that,
// but not an engine.
func (v *vol) withClosedFiles(ctx context.Context, r *request, f func() error) error {
	return v.withLock(ctx, func() error {
		if v.engineHasCopy() {
			return errEngineHasCopy
		}
		if err := v.admit(r); err != nil {
			return err
		}
		v.stopMerge()
		if err := v.kill(replicaDaemon); err != nil {
			return err
		}
		defer v.copyWorker.wake()
		err := f()
		_ = v.ensureReplica(context.WithoutCancel(ctx)) // the worker tries again
		return err
	})
}

// interrupt is withClosedFiles that also interrupts an engine. The caller does not hold the front.
func (v *vol) interrupt(ctx context.Context, f func() error) error {
	if err := v.awaitOldEngine(ctx); err != nil {
		return err
	}
	if err := v.withClosedFiles(ctx, nil, f); !errors.Is(err, errEngineHasCopy) {
		return err
	}
	return v.asEngine(ctx, func(ctx context.Context, l *volumes.Layout) error {
		return v.paused(ctx, l, func() error { return v.withClosedFiles(ctx, nil, f) })
	})
}

// awaitOldEngine returns when this host runs no engine that the layout has moved away. It does not
// take the front, whose holder may be waiting for the host that waits for this call.
func (v *vol) awaitOldEngine(ctx context.Context) error {
	for {
		if l, _ := v.current(); l == nil || l.Engine == v.host || (!v.isLent() && !v.daemon(engineDaemon).Running()) {
			return nil
		}
		v.frontWorker.wake()
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// admit is the last check of a request before it changes the copy. The caller holds a lock that
// orders it before later requests.
func (v *vol) admit(r *request) error {
	if r == nil {
		return nil
	}
	if g := v.generation(); r.Generation < g {
		return v.outdated(r.Generation, g)
	}
	if err := r.confirm(); err != nil {
		return err
	}
	return v.recordGeneration()
}

// execute does what the engine on host asks of this host's copy.
func (v *vol) execute(ctx context.Context, host structs.HostID, r *request) (*response, error) {
	if err := v.awaitOldEngine(ctx); err != nil {
		return nil, err
	}
	answer := &response{}
	change := func(f func() error) (*response, error) {
		return answer, v.withClosedFiles(ctx, r, func() error {
			if err := v.endReplica(); err != nil {
				return err
			}
			return f()
		})
	}
	switch r.Op {
	case opStatus:
		return answer, v.withLock(ctx, func() error { return v.status(r, answer) })
	case opOpen:
		return change(func() error { return v.open(ctx, host, r, answer) })
	case opClose:
		return answer, v.withLock(ctx, func() error { return v.closeCopy(host, r) })
	case opMark:
		return change(func() error { return v.updateState(func(s *state) { s.OpenBy, s.Boot = host, v.store.boot }) })
	case opFreeze:
		return change(func() error { return v.freeze(ctx, r.Token, r.Snapshot) })
	case opRevert:
		return change(func() error { return v.revert(ctx, r.Snapshot) })
	case opGrow:
		return change(func() error { return v.grow(ctx, r.SizeGiB) })
	case opForget:
		return answer, v.withLock(ctx, func() error { return v.forgetSnapshot(r) })
	case opPull:
		return answer, v.pull(ctx, r, answer)
	}
	return nil, structs.Errorf(structs.KindNotSupported, "unknown request %q", r.Op)
}

// status fences the copy and describes it.
func (v *vol) status(r *request, answer *response) (err error) {
	if err := errors.Join(v.fenceReplica(), v.admit(r)); err != nil {
		return err
	}
	if answer.Size, err = v.size(); err != nil {
		return err
	}
	s := v.state.get()
	answer.OpenBy, answer.Rebooted = s.OpenBy, s.OpenBy != "" && s.Boot != "" && s.Boot != v.store.boot
	for _, l := range s.Frozen {
		answer.Layers = append(answer.Layers, layerInfo{Token: l.Token, Snapshot: l.Snapshot})
	}
	return v.checkLowSpace()
}

// checkLowSpace returns an error if the copy should leave the writes to the others. QEMU would pass the error of
// a full disk on to the guest.
func (v *vol) checkLowSpace() error {
	l, _ := v.current()
	if l == nil || !slices.ContainsFunc(l.InSync(), func(h structs.HostID) bool { return h != v.host }) {
		return nil
	}
	if space, err := v.store.space(); err == nil && space.Exhausted(0) {
		return structs.Errorf(structs.KindNoCapacity, "the disk of %s on host %s is nearly full", v.store.cfg.Dir,
			v.host)
	}
	return nil
}

// open prepares the copy for a new engine. The engine of another host gets a replica.
func (v *vol) open(ctx context.Context, host structs.HostID, r *request, answer *response) (err error) {
	if answer.Size, err = v.size(); err != nil {
		return err
	}
	err = v.updateState(func(s *state) {
		if s.Boot = v.store.boot; r.Shared {
			s.OpenBy = host
		}
	})
	if err != nil || host == v.host {
		return err
	}
	e, listener, err := v.newEndpoint(r.Generation)
	if err != nil {
		return err
	}
	answer.Endpoint = e
	return v.startReplica(ctx, session{Peer: host, Generation: r.Generation, Endpoint: e}, listener)
}

func (v *vol) startReplica(ctx context.Context, s session, listener *os.File) error {
	defer func() { _ = listener.Close() }()
	if err := errors.Join(v.syncTop(), v.updateState((*state).voidMarks)); err != nil {
		return err
	}
	s.Files = v.paths()
	if err := v.updateRun(func(r *runState) { r.Replica = &s }); err != nil {
		return err
	}
	c := v.unprivilegedCommand(replicaDaemon)
	c.blockdev(rootNode, v.store.chainNamed(s.Files, c.grantLayers(s.Files)))
	c.serve(&s.Endpoint)
	c.export(s.Endpoint.Export, rootNode, accessTo(s.Files))
	return v.start(ctx, c, listener)
}

func (v *vol) endReplica() error {
	if err := v.kill(replicaDaemon); err != nil {
		return err
	}
	return v.updateRun(func(r *runState) { r.Replica = nil })
}

// fenceReplica ends the replica of an engine that has moved or has dropped this copy. An engine that
// stays keeps its replica until it opens the next one, so that its writes do not wait for an agent.
func (v *vol) fenceReplica() error {
	l, _ := v.current()
	s := v.run.get().Replica
	if l == nil || s == nil {
		return nil
	}
	if c := l.CopyOn(v.host); s.Peer == l.Engine && c != nil && (!c.Stale || s.Generation == l.Generation) {
		return nil
	}
	return v.endReplica()
}

// closeCopy ends what open began for host. It may come from an engine that has moved since.
func (v *vol) closeCopy(host structs.HostID, r *request) error {
	if err := r.confirm(); err != nil {
		return err
	}
	if s := v.run.get().Replica; s != nil && s.Peer == host {
		if err := v.endReplica(); err != nil {
			return err
		}
	}
	defer v.wake()
	if r.Settled && v.state.get().OpenBy == host {
		if err := v.settle(); err != nil {
			return err
		}
	}
	return v.tidy()
}

// settle records that the copy has all writes of its last engine, and no others.
func (v *vol) settle() error {
	if err := v.syncTop(); err != nil {
		return err
	}
	return v.updateState(func(s *state) { s.OpenBy = "" })
}

func (v *vol) forgetSnapshot(r *request) error {
	if err := v.admit(r); err != nil || v.state.get().Top == "" {
		return err
	}
	v.mergeRounds = 0
	defer v.mergeWorker.wake()
	return v.updateState(func(s *state) { s.forget(r.Snapshot) })
}

// tendCopy fences the copy, keeps its replica running, and removes what an earlier Store has left.
func (v *vol) tendCopy(ctx context.Context) (again bool, err error) {
	err = v.withLock(ctx, func() error {
		if l, _ := v.current(); l == nil {
			return nil
		}
		if err := errors.Join(v.fenceReplica(), v.recordGeneration()); err != nil {
			return err
		}
		return errors.Join(v.ensureReplica(ctx), v.removeGarbage(), v.tidy())
	})
	return v.run.get().Replica != nil, errors.Join(err, v.dropUnfinished(ctx))
}

// dropUnfinished removes the layers of a copy that was given up before it was complete. The agent removes a copy only
// if it sees that leave the layout, which it may have missed.
func (v *vol) dropUnfinished(ctx context.Context) error {
	l, _ := v.current()
	if s := v.state.get(); l == nil || l.CopyOn(v.host) != nil || s.Top != "" || len(s.Frozen) == 0 {
		return nil
	}
	return v.deleteCopy(ctx)
}

// ensureReplica restarts the replica with its address and key, so that the engine reconnects.
func (v *vol) ensureReplica(ctx context.Context) error {
	s := v.run.get().Replica
	if s == nil {
		return nil
	}
	if v.paths() == nil { // the disk was replaced; the engine will drop this copy
		return v.endReplica()
	}
	if err := v.checkLowSpace(); err != nil {
		return errors.Join(err, v.kill(replicaDaemon))
	}
	if v.daemon(replicaDaemon).Running() && slices.Equal(s.Files, v.paths()) {
		return nil
	}
	v.stopMerge()
	if err := v.kill(replicaDaemon); err != nil {
		return err
	}
	e := s.Endpoint
	listener, err := e.listen()
	if err != nil {
		return err
	}
	return v.startReplica(ctx, *s, listener)
}

// tidy ends the exports of an earlier Store, and removes the directories of a volume that has
// neither processes nor data.
func (v *vol) tidy() (err error) {
	entries, _ := os.ReadDir(v.runDir)
	for _, e := range entries {
		if v.store.isAbandoned(e.Name()) {
			err = errors.Join(err, v.endExport(e.Name()))
		}
	}
	if err != nil {
		return err
	}
	err = v.run.removeIf(v.store.step, runState.empty)
	return errors.Join(err, v.state.removeIf(v.store.step, func(s state) bool {
		entries, _ := os.ReadDir(v.dir)
		return s.Top == "" && (s.Joining == "" || s.JoiningAt < v.generation()) &&
			!slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != stateFile })
	}))
}
