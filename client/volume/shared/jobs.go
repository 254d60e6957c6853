package shared

import (
	"context"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxSizeGiB keeps sizes in bytes far from an overflow.
const maxSizeGiB = 1 << 30

func checkSize(sizeGiB int64) error {
	if sizeGiB < 1 || sizeGiB > maxSizeGiB {
		return structs.Errorf(structs.KindInvalid, "invalid size %d GiB (want 1 to %d)", sizeGiB, maxSizeGiB)
	}
	return nil
}

// resized returns the bytes of a disk with sizeGiB of data, and the LUKS header of a disk of size bytes.
func resized(size, sizeGiB int64) int64 { return sizeGiB*gib + size%gib }

// job is call for a method that only the host of the engine may run.
func (s *Store) job(ctx context.Context, l *volumes.Layout, method func(context.Context) error) error {
	if l.Engine != s.cfg.HostID {
		return structs.Errorf(structs.KindConflict, "the volume jobs of %s run on host %s", l.ID, l.Engine)
	}
	return s.call(ctx, l, method)
}

// snapshotJob is job for a method that names a snapshot.
func (s *Store) snapshotJob(ctx context.Context, l *volumes.Layout, id structs.SnapshotID,
	method func(context.Context) error) error {
	if err := volume.CheckID(id); err != nil {
		return err
	}
	return s.job(ctx, l, method)
}

// Size implements volume.Store.
func (s *Store) Size(ctx context.Context, l *volumes.Layout) (int64, error) {
	var size atomic.Int64 // the method may outlast the call
	err := s.job(ctx, l, func(ctx context.Context) error {
		bytes, err := s.backend.Size(ctx, l.ID, "")
		size.Store(bytes)
		return err
	})
	return size.Load() / gib, err
}

// Grow implements volume.Store. It does not fail for a host whose agent is not running: that host
// replaces its daemon when the agent is back.
func (s *Store) Grow(ctx context.Context, l *volumes.Layout, sizeGiB int64) error {
	if err := checkSize(sizeGiB); err != nil {
		return err
	}
	return s.job(ctx, l, func(ctx context.Context) error {
		if _, err := s.advance(ctx, l); err != nil {
			return err
		}
		size, err := s.backend.Size(ctx, l.ID, "")
		if err == nil && size/gib < sizeGiB {
			err = s.backend.Grow(ctx, l.ID, resized(size, sizeGiB))
		}
		if err != nil {
			return err
		}
		// An export cannot change its size, so each daemon must be replaced.
		if err := s.repair(ctx, l.ID, ""); err != nil {
			return err
		}
		return s.awaitGrowth(ctx, l, sizeGiB)
	})
}

// awaitGrowth gives the other connected hosts the time to notice a new size.
func (s *Store) awaitGrowth(ctx context.Context, l *volumes.Layout, sizeGiB int64) error {
	// A host that is replacing its daemon has no claim for a moment. Its guests wait for the new one.
	var behind []structs.HostID
	done, err := Await(ctx, s.cfg.PollInterval+answerTimeout, s.cfg.PollInterval/4, func() (bool, error) {
		r, err := s.records(ctx, l.ID)
		if err == nil {
			behind = r.otherHosts(s.cfg.HostID, func(c Claim) bool { return c.Size/gib < sizeGiB })
		}
		return len(behind) == 0, err
	})
	if !done && err == nil {
		s.cfg.Logger.Warn("hosts still show the old size of a volume", "volume_id", l.ID, "hosts", behind)
	}
	return err
}

// Snapshot implements volume.Store.
func (s *Store) Snapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	return s.SnapshotHeld(ctx, l, id, nil)
}

func (s *Store) snapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, fixed func()) error {
	unlock, err := s.snapshotting.lock(ctx, l.ID)
	if err != nil {
		return err
	}
	defer unlock()
	// Without its daemon the volume would look idle, and a copy would keep the next daemon from starting.
	if err := s.repair(ctx, l.ID, ""); err != nil {
		return err
	}
	r, err := s.records(ctx, l.ID)
	if err != nil {
		return err
	}
	w := Writers{Remote: r.otherHosts(s.cfg.HostID, anyClaim), Fixed: fixed}
	if d := s.daemon(string(l.ID)); d.Running() {
		w.Local = d
	}
	return s.backend.Snapshot(ctx, l, id, w)
}

// DeleteSnapshot implements volume.Store.
func (s *Store) DeleteSnapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	return s.snapshotJob(ctx, l, id, func(ctx context.Context) error {
		if _, err := s.advance(ctx, l); err != nil && !structs.IsKind(err, structs.KindNotFound) {
			return err
		}
		if err := s.backend.DeleteSnapshot(ctx, l.ID, id); err != nil {
			return err
		}
		return s.checkStorage(ctx, l) // nothing is found in a directory that was unmounted meanwhile
	})
}

// Delete implements volume.Store. It needs the storage only on the host of the engine.
func (s *Store) Delete(ctx context.Context, l *volumes.Layout) error {
	if l.Engine != s.cfg.HostID {
		return s.endProcesses(ctx, l)
	}
	return s.call(ctx, l, func(ctx context.Context) error {
		if err := s.endWriters(ctx, l); err != nil {
			return err
		}
		if err := s.backend.Delete(ctx, l.ID); err != nil {
			return err
		}
		return s.checkStorage(ctx, l) // nothing is found in a directory that was unmounted meanwhile
	})
}

// endWriters ends the daemons of all hosts for a volume, which may be missing.
func (s *Store) endWriters(ctx context.Context, l *volumes.Layout) error {
	r, err := s.advance(ctx, l)
	if err != nil && !structs.IsKind(err, structs.KindNotFound) {
		return err
	}
	if err := s.endProcesses(ctx, l); err != nil || r == nil {
		return err
	}
	return s.evictAll(ctx, l.ID)
}

func (s *Store) endProcesses(ctx context.Context, l *volumes.Layout) error {
	if err := s.Disconnect(ctx, l); err != nil {
		return err
	}
	return volume.Classify(s.stopViews(ctx, l.ID))
}

func (s *Store) evictAll(ctx context.Context, id structs.VolumeID) error {
	r, err := s.records(ctx, id)
	if err != nil {
		return err
	}
	return s.evict(ctx, id, r, anyClaim)
}
