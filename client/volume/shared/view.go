package shared

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"sync"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// view is temporary read access to a volume: a snapshot that exists only for the view, a daemon that
// exports a snapshot, or both. Its directory lets the next store remove them after a crash.
type view struct {
	volume structs.VolumeID
	name   string // the id of the volume, a dot and a random part
}

func newView(id structs.VolumeID) view { return view{volume: id, name: string(id) + "." + rand.Text()} }

// temporarySnapshot is the note of a view that has its own snapshot.
type temporarySnapshot struct {
	Layout volumes.Layout
	ID     structs.SnapshotID
}

// openView returns a view and the id of its snapshot, which with "" is taken now. The caller must
// close the view, also after an error.
func (s *Store) openView(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) (view, structs.SnapshotID,
	error) {
	v := newView(l.ID)
	if id != "" {
		return v, id, volume.CheckID(id)
	}
	id = structs.SnapshotID("temporary-" + rand.Text())
	if err := s.writeNote(v.name, temporarySnapshot{Layout: *l, ID: id}); err != nil {
		return v, id, err
	}
	return v, id, s.snapshot(ctx, l, id, nil)
}

// serveView starts the daemon of a view.
func (s *Store) serveView(ctx context.Context, v view, id structs.SnapshotID) error {
	if _, err := s.backend.Size(ctx, v.volume, id); err != nil {
		return err
	}
	disk, err := s.backend.Disk(ctx, v.volume, id)
	if err != nil {
		return err
	}
	d := s.daemon(v.name)
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	err = s.start(ctx, export{daemon: d, volume: v.volume, disk: disk, socket: s.socket(v.name), owner: -1})
	if err != nil {
		return err
	}
	return d.CheckHeaders(ctx)
}

// removeView makes one attempt to remove all parts of a view.
func (s *Store) removeView(v view) error {
	ctx, cancel := context.WithTimeout(s.ctx, repairTimeout)
	defer cancel()
	if _, err := s.stop(ctx, s.daemon(v.name)); err != nil {
		return err
	}
	snapshot, err := readNote[temporarySnapshot](s, v.name)
	if snapshot != nil {
		err = s.call(ctx, &snapshot.Layout, func(ctx context.Context) error {
			return s.backend.DeleteSnapshot(ctx, v.volume, snapshot.ID)
		})
	}
	if err != nil {
		return err
	}
	return s.removeDaemon(v.name)
}

// closeView removes a view. If that fails, it keeps trying in the background.
func (s *Store) closeView(v view) {
	if s.removeView(v) != nil {
		s.sweepView(v)
	}
}

// sweepView removes a view in the background.
func (s *Store) sweepView(v view) {
	s.spawn(func() {
		for err := s.removeView(v); err != nil && wait.Sleep(s.ctx, repairTimeout); err = s.removeView(v) {
			s.cfg.Logger.Warn("cannot remove a temporary snapshot, retrying", "volume_id", v.volume, "error", err)
		}
	})
}

// stopViews ends the daemons of a volume's views. Whoever has opened a view removes the rest.
func (s *Store) stopViews(ctx context.Context, id structs.VolumeID) error {
	_, views, err := s.scanRunDir()
	for _, v := range views {
		if v.volume == id {
			_, stopErr := s.stop(ctx, s.daemon(v.name))
			err = errors.Join(err, stopErr)
		}
	}
	return err
}

// Export implements volume.Store.
func (s *Store) Export(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) (*driver.Volume, func(), error) {
	var v view
	err := s.job(ctx, l, func(ctx context.Context) (err error) {
		if id == "" {
			_, err = s.fence(ctx, l)
		} else {
			_, err = s.advance(ctx, l)
		}
		if err != nil {
			return err
		}
		if v, id, err = s.openView(ctx, l, id); err == nil {
			err = s.serveView(ctx, v, id)
		}
		if err != nil {
			s.closeView(v)
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return qsd.Disk(l.ID, s.socket(v.name)), sync.OnceFunc(func() { s.closeView(v) }), nil
}
