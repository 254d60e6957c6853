package shared

import (
	"context"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Adopter is the part of a Backend by which data becomes a volume, and stops being one. Its methods are
// those of volume.Manager.
type Adopter interface {
	Unmanaged(ctx context.Context, name string) ([]volumes.Manageable, error)
	// Manage must also succeed if an earlier attempt has made the volume.
	Manage(ctx context.Context, l *volumes.Layout, name string) error
	// Unmanage is called when the volume has no daemon, or does not exist.
	Unmanage(ctx context.Context, id structs.VolumeID) error
	Snapshots(ctx context.Context, id structs.VolumeID) ([]volumes.Manageable, error)
}

// Renamer is a Backend in which other programs can take snapshots. These also stay with unmanaged data.
type Renamer interface {
	RenameSnapshot(ctx context.Context, id structs.VolumeID, name string, snapshot structs.SnapshotID) error
}

var (
	_ volume.Manager = (*Store)(nil)
	_ volume.Renamer = (*Store)(nil)
)

// collect is bounded for a method with a result, which may outlast the call.
func collect(run func(func(context.Context) error) error,
	list func(context.Context) ([]volumes.Manageable, error)) ([]volumes.Manageable, error) {
	var found []volumes.Manageable
	if err := run(func(ctx context.Context) (err error) {
		found, err = list(ctx)
		return err
	}); err != nil {
		return nil, err
	}
	return found, nil
}

// Unmanaged implements volume.Manager.
func (s *Store) Unmanaged(ctx context.Context, name string) ([]volumes.Manageable, error) {
	if _, err := ask(ctx, s, "identify", s.backend.Identify); err != nil {
		return nil, err
	}
	return collect(func(f func(context.Context) error) error { return s.bounded(ctx, f) },
		func(ctx context.Context) ([]volumes.Manageable, error) { return s.backend.Unmanaged(ctx, name) })
}

// Snapshots implements volume.Manager.
func (s *Store) Snapshots(ctx context.Context, l *volumes.Layout) ([]volumes.Manageable, error) {
	return collect(func(f func(context.Context) error) error { return s.call(ctx, l, f) },
		func(ctx context.Context) ([]volumes.Manageable, error) { return s.backend.Snapshots(ctx, l.ID) })
}

// Manage implements volume.Manager.
func (s *Store) Manage(ctx context.Context, l *volumes.Layout, name string) error {
	if err := checkSize(l.SizeGiB); err != nil {
		return err
	}
	return s.job(ctx, l, func(ctx context.Context) error {
		err := s.backend.Manage(ctx, l, name)
		if err == nil {
			_, err = s.advance(ctx, l)
		}
		return err
	})
}

// Unmanage implements volume.Manager.
func (s *Store) Unmanage(ctx context.Context, l *volumes.Layout) error {
	if _, keeps := s.backend.(Renamer); !keeps {
		if err := volume.CheckNoSnapshots(ctx, s, l); err != nil {
			return err
		}
	}
	return s.job(ctx, l, func(ctx context.Context) error {
		if err := s.endWriters(ctx, l); err != nil {
			return err
		}
		return s.backend.Unmanage(ctx, l.ID)
	})
}

// RenameSnapshot implements volume.Renamer.
func (s *Store) RenameSnapshot(ctx context.Context, l *volumes.Layout, name string, id structs.SnapshotID) error {
	r, ok := s.backend.(Renamer)
	if !ok {
		return structs.Errorf(structs.KindNotSupported, "the store cannot rename snapshots")
	}
	return s.snapshotJob(ctx, l, id, func(ctx context.Context) error { return r.RenameSnapshot(ctx, l.ID, name, id) })
}
