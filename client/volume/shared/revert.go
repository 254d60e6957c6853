package shared

import (
	"context"
	"errors"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Revert implements volume.Store. It accepts any snapshot of the volume, and keeps the volume's size.
func (s *Store) Revert(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	return s.snapshotJob(ctx, l, id, func(ctx context.Context) error {
		r, err := s.fence(ctx, l)
		if err != nil {
			return err
		}
		if hosts := r.otherHosts(s.cfg.HostID, anyClaim); len(hosts) > 0 {
			return structs.Errorf(structs.KindConflict, "volume %s is still connected on the hosts %v", l.ID, hosts)
		}
		snapshotSize, err := s.backend.Size(ctx, l.ID, id)
		if err != nil {
			return err
		}
		size, err := s.backend.Size(ctx, l.ID, "")
		if err != nil {
			return err
		}
		c := Content{Size: size, Source: l.ID, Snapshot: id}
		if replacer, ok := s.backend.(Replacer); ok {
			return s.replace(ctx, l, replacer, c)
		}
		if err := s.connect(ctx, l, r); err != nil {
			return err
		}
		return errors.Join(s.overwrite(ctx, c, snapshotSize), s.disconnect(ctx, l))
	})
}

func (s *Store) replace(ctx context.Context, l *volumes.Layout, replacer Replacer, c Content) error {
	// A daemon would keep the old data open.
	if err := s.disconnect(ctx, l); err != nil {
		return err
	}
	// A newer engine records its generation and then calls CancelReplace. So either the check or the
	// rest of Replace fails.
	return replacer.Replace(ctx, l, c, func() error {
		_, err := s.current(ctx, l)
		return err
	})
}

// overwrite copies a snapshot to its connected volume, and zeroes what the volume has grown since.
func (s *Store) overwrite(ctx context.Context, c Content, snapshotSize int64) error {
	snapshot, err := s.backend.Disk(ctx, c.Source, c.Snapshot)
	if err != nil {
		return err
	}
	target, err := qemuimg.DiskOf(s.disk(c.Source))
	if err != nil {
		return err
	}
	if err := qemuimg.Copy(ctx, snapshot, target, false); err != nil || snapshotSize >= c.Size {
		return err
	}
	zeros := qemuimg.Node{"driver": "null-co", "read-zeroes": true, "size": c.Size - snapshotSize}
	target.Node["offset"] = snapshotSize
	return qemuimg.Copy(ctx, qemuimg.Disk{Node: zeros}, target, false)
}
