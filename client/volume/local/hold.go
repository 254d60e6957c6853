package local

import (
	"context"
	"errors"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var _ volume.Holder = (*Store)(nil)

// Hold implements volume.Holder. It takes the snapshot, and starts the next engine behind a barrier. All
// writers reach the engine through its socket, and the front stays locked, so nothing replaces that.
func (s *Store) Hold(ctx context.Context, l *volumes.Layout, id structs.SnapshotID,
	limit time.Duration) (release func() error, err error) {
	err = s.call(ctx, l, func(ctx context.Context, v *vol) error {
		if err := v.front.lock(ctx); err != nil {
			return err
		}
		if !v.retain() {
			v.front.unlock()
			return structs.Errorf(structs.KindUnavailable, "the volume store is closed")
		}
		barrier, err := v.snapshotBehindBarrier(ctx, id, limit)
		release = func() error {
			defer v.release()
			defer v.frontWorker.wake()
			defer v.front.unlock()
			if barrier == nil {
				return nil
			}
			return barrier.Open()
		}
		if err != nil {
			_ = release()
		}
		return err
	})
	return release, err
}

// snapshotBehindBarrier needs the front. The barrier is nil for a volume without users; the caller must open any
// other, also after an error.
func (v *vol) snapshotBehindBarrier(ctx context.Context, id structs.SnapshotID,
	limit time.Duration) (barrier *qsd.Barrier, err error) {
	l, epoch := v.current()
	if l == nil {
		return nil, v.noData()
	}
	if l.Engine != v.host {
		return nil, v.notEngine(l)
	}
	ctx, cancel := within(ctx, epoch)
	defer cancel()
	if err := v.converge(ctx, l); err != nil {
		return nil, err
	}
	err = v.paused(ctx, l, func() error {
		_, err := v.askMembers(ctx, l, request{Op: opFreeze, Token: randomName(), Snapshot: id})
		if err != nil || v.listener == nil {
			return err
		}
		barrier = qsd.NewBarrier(v.socket())
		queue := v.takeListener()
		v.listener, err = v.listenForUsers(barrier.Behind)
		return errors.Join(err, barrier.Close(queue, limit))
	})
	if err != nil && barrier != nil {
		v.closeListener() // the next engine must not rely on the barrier for its name
	}
	return barrier, err
}

// SnapshotHeld implements volume.Holder. Hold has taken the snapshot.
func (*Store) SnapshotHeld(context.Context, *volumes.Layout, structs.SnapshotID, func()) error {
	return nil
}
