package fake

import (
	"context"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// name identifies a snapshot, or without a volume the data of an unmanaged one.
type name struct {
	volume structs.VolumeID
	name   string
}

// note records the size of what has a name, or with 0 that it is gone.
func (s *Store) note(n name, sizeGiB int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.named[n] = sizeGiB; sizeGiB == 0 {
		delete(s.named, n)
	}
}

func (s *Store) noted(id structs.VolumeID) (found []volumes.Manageable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, size := range s.named {
		if n.volume == id {
			found = append(found, volumes.Manageable{Name: n.name, SizeGiB: size})
		}
	}
	return found
}

// Unmanaged implements volume.Manager.
func (s *Store) Unmanaged(context.Context, string) ([]volumes.Manageable, error) {
	return s.noted(""), nil
}

// Snapshots implements volume.Manager.
func (s *Store) Snapshots(_ context.Context, l *volumes.Layout) ([]volumes.Manageable, error) {
	return s.noted(l.ID), nil
}

// Manage implements volume.Manager.
func (s *Store) Manage(_ context.Context, l *volumes.Layout, reference string) error {
	s.note(name{name: reference}, 0)
	return s.record(l, l.SizeGiB)
}

// Unmanage implements volume.Manager.
func (s *Store) Unmanage(ctx context.Context, l *volumes.Layout) error {
	if err := volume.CheckNoSnapshots(ctx, s, l); err != nil {
		return err
	}
	s.note(name{name: volume.UnmanagedName(l.ID)}, l.SizeGiB)
	return s.record(l, 0)
}
