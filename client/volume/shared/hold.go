package shared

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var _ volume.Holder = (*Store)(nil)

// Hold implements volume.Holder. It closes a barrier before the daemon, and disconnects its guests. The daemon
// keeps running, because the storage needs it for a snapshot.
func (s *Store) Hold(ctx context.Context, l *volumes.Layout, _ structs.SnapshotID,
	limit time.Duration) (func() error, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := volume.CheckID(l.ID); err != nil {
		return nil, err
	}
	if c, err := s.connection(l.ID); c == nil {
		return func() error {
			if c, err := s.connection(l.ID); c == nil {
				return err
			}
			return errors.New("the volume was connected during the group snapshot")
		}, volume.Classify(err)
	}
	// The probe fails at the barrier of an earlier agent, which must not be taken for the daemon.
	if err := s.bounded(ctx, func(context.Context) error { return s.probe(l.ID) }); err != nil {
		return nil, err
	}
	barrier, err := s.closeBarrier(ctx, l.ID, limit)
	if err != nil {
		return nil, volume.Classify(err)
	}
	return func() error {
		ctx, cancel := context.WithTimeout(s.ctx, cancelTimeout)
		defer cancel()
		unlock, err := s.connecting.lock(ctx, l.ID)
		if err == nil {
			defer unlock()
		}
		return cmp.Or(barrier.Open(), err)
	}, nil
}

func (s *Store) closeBarrier(ctx context.Context, id structs.VolumeID, limit time.Duration) (*qsd.Barrier, error) {
	unlock, err := s.connecting.lock(ctx, id)
	if err != nil {
		return nil, err
	}
	defer unlock()
	socket := s.socket(string(id))
	barrier := qsd.NewBarrier(socket)
	if err := s.cfg.Step(); err != nil {
		return nil, err
	}
	// plain rename: a socket does not outlast a loss of power
	if err := os.Rename(socket, barrier.Behind); err != nil {
		return nil, err
	}
	queue, err := qsd.Listen(socket, s.guestUID)
	if err == nil {
		err = cmp.Or(barrier.Close(queue, limit), s.cfg.Step())
	}
	if err == nil {
		err = s.daemon(string(id)).DropClients(ctx, exportOptions("export"+rand.Text(), id, true))
	}
	if err != nil {
		_ = barrier.Open()
		return nil, err
	}
	return barrier, nil
}

// SnapshotHeld implements volume.Holder.
func (s *Store) SnapshotHeld(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, fixed func()) error {
	return s.snapshotJob(ctx, l, id, func(ctx context.Context) error {
		if _, err := s.fence(ctx, l); err != nil {
			return err
		}
		return s.snapshot(ctx, l, id, fixed)
	})
}
