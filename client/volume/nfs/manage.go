package nfs

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/client/volume/unmanaged"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

func (d *directory) folder() unmanaged.Folder {
	f := unmanaged.In(d.cfg.Dir)
	revalidate(d.cfg.Dir)
	revalidate(string(f))
	return f
}

// Unmanaged implements shared.Adopter.
func (d *directory) Unmanaged(context.Context, string) ([]volumes.Manageable, error) {
	return d.folder().List()
}

// Manage implements shared.Adopter. It moves a raw file, and converts a qcow2 file.
func (d *directory) Manage(ctx context.Context, l *volumes.Layout, name string) error {
	file, err := d.folder().File(name, l.SizeGiB)
	if _, missing := d.find(l.ID, ""); missing == nil {
		if err == nil && file.Format == "qcow2" {
			return d.folder().Remove(name)
		}
		return d.Grow(ctx, l.ID, l.SizeGiB*gib)
	}
	if err != nil {
		return err
	}
	if file.Format == "qcow2" {
		return d.convert(ctx, l, file)
	}
	dir := d.volumeDir(l.ID)
	if err := d.step(); err != nil {
		return err
	}
	if err := cmp.Or(ignoreExisting(os.Mkdir(dir, 0o700)), atomicfile.Sync(filepath.Dir(dir))); err != nil {
		return err
	}
	if err := atomicfile.Rename(file.Path, filepath.Join(dir, rawFile)); err != nil {
		return err
	}
	return d.Grow(ctx, l.ID, l.SizeGiB*gib)
}

func (d *directory) convert(ctx context.Context, l *volumes.Layout, file *volume.File) error {
	source, err := qemuimg.UserImage(file.Path, file.Format)
	if err := cmp.Or(err, d.checkSpace(file.Path)); err != nil {
		return err
	}
	err = d.Create(ctx, l, shared.Content{Size: l.SizeGiB * gib, Fill: func(to qemuimg.Disk) error {
		return qemuimg.Copy(ctx, source, to, true)
	}})
	if err := cmp.Or(err, d.step()); err != nil {
		return err
	}
	return d.folder().Remove(filepath.Base(file.Path))
}

// Unmanage implements shared.Adopter. It moves the volume's file.
func (d *directory) Unmanage(_ context.Context, id structs.VolumeID) error {
	name := volume.UnmanagedName(id) + ".raw"
	data, err := d.find(id, "")
	if err != nil {
		if _, moved := os.Stat(d.folder().Path(name)); moved == nil {
			return nil
		}
		return err
	}
	if err := d.step(); err != nil {
		return err
	}
	return d.folder().Add(string(data), name)
}

// Snapshots implements shared.Adopter.
func (d *directory) Snapshots(ctx context.Context, id structs.VolumeID) (found []volumes.Manageable, err error) {
	names, err := list(d.volumeDir(id))
	for _, name := range names {
		if name, ok := strings.CutPrefix(name, snapshotPrefix); ok {
			size, err := d.Size(ctx, id, structs.SnapshotID(name))
			if err == nil {
				found = append(found, volumes.Manageable{Name: name, SizeGiB: size / gib})
			} else if !structs.IsKind(err, structs.KindNotFound) {
				return nil, err
			}
		}
	}
	return found, err
}
