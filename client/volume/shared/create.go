package shared

import (
	"context"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Create implements volume.Store.
func (s *Store) Create(ctx context.Context, l *volumes.Layout, from volume.Source) error {
	if err := checkSize(l.SizeGiB); err != nil {
		return err
	}
	return s.job(ctx, l, func(ctx context.Context) error {
		_, err := s.backend.Size(ctx, l.ID, "")
		if structs.IsKind(err, structs.KindNotFound) {
			err = s.create(ctx, l, from)
		}
		if err == nil {
			_, err = s.advance(ctx, l)
		}
		return err
	})
}

func (s *Store) create(ctx context.Context, l *volumes.Layout, from volume.Source) error {
	// Sparse volumes fit anywhere, but their guests would fail, and Ceph would block the copy.
	info, err := s.Info(ctx)
	switch {
	case err != nil:
		return err
	case info.FreeGiB == 0:
		return structs.Errorf(structs.KindNoCapacity, "the storage has less than 1 GiB free beside its reserve")
	case from.Volume != nil:
		return s.clone(ctx, l, from)
	case l.Encrypted:
		return s.createEncrypted(ctx, l, from)
	}
	return s.backend.Create(ctx, l, Content{Size: l.SizeGiB * gib, Fill: func(disk qemuimg.Disk) error {
		return writeImage(ctx, from.Image, disk)
	}})
}

func (s *Store) createEncrypted(ctx context.Context, l *volumes.Layout, from volume.Source) error {
	// The header is kept in the directory of a view, which is removed even after a crash.
	v := newView(l.ID)
	defer s.closeView(v)
	dir := string(s.daemon(v.name))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	header, length, err := qemuimg.LUKSHeader(ctx, filepath.Join(dir, "header"), from.Passphrase)
	if err != nil {
		return err
	}
	return s.backend.Create(ctx, l, Content{Size: length + l.SizeGiB*gib, Fill: func(disk qemuimg.Disk) error {
		if err := qemuimg.Copy(ctx, header, disk, true); err != nil {
			return err
		}
		return writeImage(ctx, from.Image, disk.Decrypted(from.Passphrase))
	}})
}

// writeImage writes an image, which may be nil, to a new disk.
func writeImage(ctx context.Context, file *volume.File, to qemuimg.Disk) error {
	if file == nil {
		return nil
	}
	image, err := qemuimg.UserImage(file.Path, file.Format)
	if err != nil {
		return err
	}
	return qemuimg.Copy(ctx, image, to, to.Passphrase == nil)
}

// clone copies another volume. This host need not be in its layout, which may be outdated.
func (s *Store) clone(ctx context.Context, l *volumes.Layout, from volume.Source) error {
	source := from.Volume
	if err := volume.CheckID(source.ID); err != nil {
		return err
	}
	if err := s.checkStorage(ctx, source); err != nil {
		return err
	}
	v, snapshot, err := s.openView(ctx, source, from.Snapshot)
	defer s.closeView(v)
	if err != nil {
		return err
	}
	size, err := s.backend.Size(ctx, source.ID, snapshot)
	if err != nil {
		return err
	}
	if size/gib > l.SizeGiB {
		return structs.Errorf(structs.KindInvalid, "the source has %d GiB, but the volume only %d", size/gib, l.SizeGiB)
	}
	return s.backend.Create(ctx, l, Content{Size: resized(size, l.SizeGiB), Source: source.ID, Snapshot: snapshot})
}
