package fake

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Hold implements volume.Holder.
func (s *Store) Hold(_ context.Context, l *volumes.Layout, _ structs.SnapshotID, _ time.Duration) (func() error,
	error) {
	return func() error { return nil }, s.record(l, 0)
}

// SnapshotHeld implements volume.Holder.
func (s *Store) SnapshotHeld(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, _ func()) error {
	return s.Snapshot(ctx, l, id)
}
