package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// onEngine runs a method that changes all copies.
func (s *Store) onEngine(ctx context.Context, l *volumes.Layout,
	method func(context.Context, *vol, *volumes.Layout) error) error {
	return s.call(ctx, l, func(ctx context.Context, v *vol) error {
		return v.asEngine(ctx, func(ctx context.Context, l *volumes.Layout) error { return method(ctx, v, l) })
	})
}

// changeMembers sends a request to all members while the engine is stopped, unless done is true for
// all of them. done also gets the status of the first one.
func (v *vol) changeMembers(ctx context.Context, l *volumes.Layout, r request,
	done func(status, first *response) bool) error {
	statuses, _, err := v.survey(ctx, l)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(statuses, func(s *response) bool { return !done(s, statuses[0]) }) {
		return v.converge(ctx, l)
	}
	return v.paused(ctx, l, func() error {
		_, err := v.askMembers(ctx, l, r)
		return err
	})
}

// Grow implements volume.Store.
func (s *Store) Grow(ctx context.Context, l *volumes.Layout, sizeGiB int64) error {
	if err := checkSize(sizeGiB); err != nil {
		return err
	}
	return s.call(ctx, l, func(ctx context.Context, v *vol) error {
		err := v.asEngine(ctx, func(ctx context.Context, now *volumes.Layout) error {
			l = now
			return v.changeMembers(ctx, l, request{Op: opGrow, SizeGiB: sizeGiB},
				func(status, _ *response) bool { return status.Size/gib >= sizeGiB })
		})
		// The front is free again, because the forwarders call back.
		for host := range v.run.get().Gateways {
			if err == nil {
				_, err = v.ask(ctx, l, host, request{Op: opReattach})
			}
		}
		return err
	})
}

func checkSize(sizeGiB int64) error {
	if sizeGiB < 1 || sizeGiB >= maxSizeGiB {
		return structs.Errorf(structs.KindInvalid, "invalid size %d GiB (want 1 to %d)", sizeGiB, maxSizeGiB-1)
	}
	return nil
}

// token returns the token of a snapshot in a status, or "".
func (r *response) token(id structs.SnapshotID) string {
	if i := slices.IndexFunc(r.Layers, func(l layerInfo) bool { return l.Snapshot == id }); i >= 0 && id != "" {
		return r.Layers[i].Token
	}
	return ""
}

// Snapshot implements volume.Store. If an earlier attempt has reached only some copies, all take the
// snapshot anew.
func (s *Store) Snapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	return s.onEngine(ctx, l, func(ctx context.Context, v *vol, l *volumes.Layout) error {
		return v.changeMembers(ctx, l, request{Op: opFreeze, Token: randomName(), Snapshot: id},
			func(status, first *response) bool {
				return first.token(id) != "" && status.token(id) == first.token(id)
			})
	})
}

// DeleteSnapshot implements volume.Store. Each copy frees the space in the background.
func (s *Store) DeleteSnapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	return s.onEngine(ctx, l, func(ctx context.Context, v *vol, l *volumes.Layout) error {
		_, err := v.askMembers(ctx, l, request{Op: opForget, Snapshot: id})
		return err
	})
}

// Size implements volume.Store.
func (s *Store) Size(ctx context.Context, l *volumes.Layout) (sizeGiB int64, err error) {
	err = s.onEngine(ctx, l, func(ctx context.Context, v *vol, l *volumes.Layout) error {
		statuses, _, err := v.survey(ctx, l)
		if err == nil {
			sizeGiB = statuses[0].Size / gib
		}
		return err
	})
	return sizeGiB, err
}

// Revert implements volume.Store.
func (s *Store) Revert(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	return s.onEngine(ctx, l, func(ctx context.Context, v *vol, l *volumes.Layout) error {
		statuses, _, err := v.survey(ctx, l)
		if err != nil {
			return err
		}
		if err := v.checkNewest(statuses[0], id); err != nil {
			return err
		}
		return v.paused(ctx, l, func() error { return v.revertMembers(ctx, l, id) })
	})
}

func (v *vol) checkNewest(status *response, id structs.SnapshotID) error {
	if status.token(id) == "" {
		return v.noSnapshot(id)
	}
	for _, l := range slices.Backward(status.Layers) {
		if l.Snapshot == id {
			break
		}
		if l.Snapshot != "" {
			return structs.Errorf(structs.KindInvalid, "snapshot %s is not the newest of volume %s, but %s", id, v.id,
				l.Snapshot)
		}
	}
	return nil
}

// revertMembers marks the copies as open first. If it is interrupted, the next survey keeps only one.
func (v *vol) revertMembers(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	members := v.members(l)
	if err := v.updateRun(func(r *runState) { r.Opened, r.Settled, r.Served = members, false, false }); err != nil {
		return err
	}
	for _, o := range []op{opMark, opRevert} {
		if _, err := v.askMembers(ctx, l, request{Op: o, Snapshot: id}); err != nil {
			return err
		}
	}
	return v.updateRun(func(r *runState) { r.Settled = true })
}

// Export implements volume.Store. Layers are not merged until it is released.
func (s *Store) Export(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) (*driver.Volume, func(), error) {
	return s.export(ctx, l, func(ctx context.Context, v *vol) ([]string, func(), error) { return v.obtain(ctx, l, id) })
}

// export serves the layers that obtain returns.
func (s *Store) export(ctx context.Context, l *volumes.Layout,
	obtain func(context.Context, *vol) ([]string, func(), error)) (*driver.Volume, func(), error) {
	name := s.tempName()
	var end func()
	err := s.call(ctx, l, func(ctx context.Context, v *vol) error {
		paths, done, err := obtain(ctx, v)
		if err != nil {
			return err
		}
		release := v.run.hold()
		end = func() {
			if err := v.endExport(name); err != nil {
				v.log.Warn("cannot end an export", "error", err)
			}
			done()
			release()
			_ = v.tidy()
		}
		if err = v.startExport(ctx, name, paths); err != nil {
			end()
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return qsd.Disk(l.ID, s.socket(name)), sync.OnceFunc(end), nil
}

func (v *vol) startExport(ctx context.Context, name string, paths []string) error {
	c := v.command(name)
	if err := os.MkdirAll(string(c.daemon), 0o700); err != nil {
		return err
	}
	listener, err := qsd.Listen(v.store.socket(name), -1)
	if err != nil {
		return err
	}
	n := v.store.chain(paths)
	n["read-only"] = true
	c.blockdev(rootNode, n)
	c.serve(nil)
	c.export(string(v.id), rootNode, readOnly)
	return v.start(ctx, c, listener)
}

func (v *vol) endExport(name string) error {
	if err := removeFile(v.store.socket(name)); err != nil {
		return err
	}
	return v.kill(name)
}

// Delete implements volume.Store. If the layout has no copy on this host but still has a guest or the
// engine here, only the data is removed.
func (s *Store) Delete(ctx context.Context, l *volumes.Layout) error {
	return s.call(ctx, l, func(ctx context.Context, v *vol) error {
		if l.CopyOn(v.host) == nil && slices.Contains(l.Involved(), v.host) {
			return v.deleteCopy(ctx)
		}
		return v.deleteAll(ctx, l)
	})
}

func (v *vol) deleteCopy(ctx context.Context) error {
	if v.engineHasCopy() {
		if err := v.withFront(ctx, v.converge); err != nil {
			return err
		}
	}
	if err := v.pulling.lock(ctx); err != nil {
		return err
	}
	defer v.pulling.unlock()
	return v.withClosedFiles(ctx, nil, func() error {
		if l, _ := v.current(); l != nil && l.CopyOn(v.host) != nil {
			return structs.Errorf(structs.KindConflict, "host %s has a copy of volume %s again", v.host, v.id)
		}
		if err := v.endReplica(); err != nil {
			return err
		}
		if _, err := os.Stat(v.dir); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err := v.updateLayers(func(s *state) { s.Frozen, s.Top, s.OpenBy = nil, "", "" }); err != nil {
			return err
		}
		return v.tidy()
	})
}

func (v *vol) deleteAll(ctx context.Context, l *volumes.Layout) error {
	v.mu.Lock()
	if v.layout != nil && v.layout.Generation > l.Generation {
		defer v.mu.Unlock()
		return v.outdated(l.Generation, v.layout.Generation)
	}
	v.beginEpoch(nil)
	v.mu.Unlock()
	for _, lock := range []semaphore{v.front, v.pulling, v.files} {
		if err := lock.lock(ctx); err != nil {
			return err
		}
		defer lock.unlock()
	}
	if now, _ := v.current(); now != nil && now.Generation > l.Generation {
		return v.outdated(l.Generation, now.Generation)
	}
	v.stopMerge()
	v.closeListener()
	err := removeFile(v.socket())
	entries, _ := os.ReadDir(v.runDir)
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, v.endExport(e.Name())) // ends any kind of daemon
		}
	}
	if err != nil {
		return err
	}
	if err := v.run.remove(v.store.step); err != nil {
		return err
	}
	return v.state.remove(v.store.step)
}
