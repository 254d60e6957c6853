package local

import (
	"context"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/unmanaged"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

var _ volume.Manager = (*Store)(nil)

// Unmanaged implements volume.Manager.
func (s *Store) Unmanaged(context.Context, string) ([]volumes.Manageable, error) {
	found, err := unmanaged.In(s.cfg.Dir).List()
	return found, volume.Classify(err)
}

// Manage implements volume.Manager. It copies the file, and removes it when all copies are complete.
func (s *Store) Manage(ctx context.Context, l *volumes.Layout, name string) error {
	folder := unmanaged.In(s.cfg.Dir)
	file, err := folder.File(name, l.SizeGiB)
	if structs.IsKind(err, structs.KindNotFound) {
		if _, sizeErr := s.Size(ctx, l); !structs.IsKind(sizeErr, structs.KindNotFound) {
			return sizeErr // an earlier attempt has removed the file
		}
	}
	if err != nil {
		return err
	}
	if err := s.Create(ctx, l, volume.Source{Image: file}); err != nil {
		return err
	}
	if err := s.step(); err != nil {
		return volume.Classify(err)
	}
	return volume.Classify(folder.Remove(name))
}

// Unmanage implements volume.Manager. It copies the volume to a qcow2 file.
func (s *Store) Unmanage(ctx context.Context, l *volumes.Layout) error {
	if err := volume.CheckNoSnapshots(ctx, s, l); err != nil {
		return err
	}
	disk, release, err := s.Export(ctx, l, "")
	if err != nil {
		return err
	}
	defer release()
	return s.call(ctx, l, func(ctx context.Context, v *vol) error {
		dir, remove, err := v.tempDir()
		if err != nil {
			return err
		}
		defer remove()
		path := filepath.Join(dir, "unmanaged")
		if err := s.checkSpace(0); err != nil {
			return err
		}
		err = diskspace.Guard(ctx, dir, func(ctx context.Context) error {
			return qemuimg.Read(ctx, disk, path, "qcow2")
		})
		if err != nil {
			return volume.Classify(err)
		}
		if err := s.step(); err != nil {
			return err
		}
		return unmanaged.In(s.cfg.Dir).Add(path, volume.UnmanagedName(l.ID)+".qcow2")
	})
}

// Snapshots implements volume.Manager. They have the size of the volume, which is at least their own.
func (s *Store) Snapshots(ctx context.Context, l *volumes.Layout) (found []volumes.Manageable, err error) {
	err = s.onEngine(ctx, l, func(ctx context.Context, v *vol, l *volumes.Layout) error {
		statuses, _, err := v.survey(ctx, l)
		if err != nil {
			return err
		}
		for _, layer := range statuses[0].Layers {
			if layer.Snapshot != "" {
				found = append(found, volumes.Manageable{Name: string(layer.Snapshot), SizeGiB: l.SizeGiB})
			}
		}
		return nil
	})
	return found, err
}
