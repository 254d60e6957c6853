package ceph

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// inspections limits the images that are inspected at once.
const inspections = 8

// lockFeatures need one writer. They are in the order in which they can be disabled.
var lockFeatures = []string{"journaling", "object-map", "exclusive-lock"}

type imageInfo struct {
	Size     int64
	Features []string
	Parent   *struct{}
	// Mirroring is set for an image that is mirrored.
	Mirroring *struct{ State string }
}

// foreign reports whether rbd reads a name as that of an image or snapshot, which is no draft.
func foreign(name string) bool {
	return name != "" && !strings.ContainsAny(name, "/@") && !strings.HasPrefix(name, "draft.")
}

// inspect returns an image, and why it cannot become a volume, or "".
func (p *pool) inspect(ctx context.Context, name string) (info imageInfo, unsafe string, err error) {
	if err := p.query(ctx, &info, "rbd", "info", p.spec(name)); err != nil {
		return info, "", err
	}
	snapshots, err := p.snapshotsOf(ctx, p.spec(name))
	if err != nil {
		return info, "", err
	}
	clients, err := p.watchers(ctx, name)
	switch {
	case slices.ContainsFunc(snapshots, func(s snapshotInfo) bool { return s.Protected == "true" }):
		unsafe = "it has a protected snapshot, with which it could not be deleted"
	case len(clients) > 0:
		unsafe = "volume in use"
	case info.Parent != nil:
		unsafe = "it is a clone: flatten it first"
	case info.Mirroring != nil && info.Mirroring.State != "disabled":
		unsafe = "it is mirrored"
	case info.Size == 0:
		unsafe = "it is empty"
	}
	return info, unsafe, err
}

// Unmanaged implements shared.Adopter. It returns all images, also those of volumes. An image whose name is
// an id may be a volume that the cluster is deleting, or has lost by a restore.
func (p *pool) Unmanaged(ctx context.Context, only string) ([]volumes.Manageable, error) {
	names, err := p.images(ctx)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !foreign(name) || only != "" && name != only })
	found := make([]volumes.Manageable, len(names))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(inspections)
	for i, name := range names {
		if uuids.Valid(name) && only == "" { // inspecting all volumes would take too long
			found[i] = volumes.Manageable{Name: name, Unsafe: "not inspected, because it is named as a volume"}
			continue
		}
		group.Go(func() error {
			info, unsafe, err := p.inspect(ctx, name)
			if err == nil {
				found[i] = volumes.Manageable{Name: name, SizeGiB: volume.WholeGiB(info.Size), Unsafe: unsafe}
			}
			return ignoreMissing(err)
		})
	}
	err = group.Wait()
	return slices.DeleteFunc(found, func(m volumes.Manageable) bool { return m.Name == "" }), err
}

// Manage implements shared.Adopter. It renames the image last.
func (p *pool) Manage(ctx context.Context, l *volumes.Layout, name string) error {
	if _, err := p.Size(ctx, l.ID, ""); !structs.IsKind(err, structs.KindNotFound) {
		return err
	}
	if !foreign(name) {
		return structs.Errorf(structs.KindInvalid, "invalid name %q (want that of an image in the pool)", name)
	}
	info, unsafe, err := p.inspect(ctx, name)
	if volume.WholeGiB(info.Size) > l.SizeGiB {
		unsafe = "it has grown"
	}
	if err != nil || unsafe != "" {
		return cmp.Or(err, error(structs.Errorf(structs.KindInvalid, "cannot manage the image %q: %s", name, unsafe)))
	}
	for _, feature := range lockFeatures {
		if slices.Contains(info.Features, feature) {
			if err := p.change(ctx, "rbd", "feature", "disable", p.spec(name), feature); err != nil {
				return err
			}
		}
	}
	if err := p.removeRecords(ctx, name); err != nil {
		return err
	}
	if err := p.grow(ctx, name, l.SizeGiB*gib); err != nil {
		return err
	}
	return p.change(ctx, "rbd", "rename", p.spec(name), p.specOf(l.ID, ""))
}

func (p *pool) removeRecords(ctx context.Context, image string) error {
	records, err := p.records(ctx, image)
	for name := range records {
		err = errors.Join(err, p.removeRecord(ctx, image, name))
	}
	return err
}

// Unmanage implements shared.Adopter. It renames the image, which keeps its snapshots.
func (p *pool) Unmanage(ctx context.Context, id structs.VolumeID) error {
	name := volume.UnmanagedName(id)
	if _, err := p.Size(ctx, id, ""); err == nil {
		if err := p.change(ctx, "rbd", "rename", p.specOf(id, ""), p.spec(name)); err != nil {
			return err
		}
	} else if ignoreMissing(err) != nil {
		return err
	}
	return p.removeRecords(ctx, name)
}

type snapshotInfo struct {
	Name      string
	Size      int64
	Protected string
}

func (p *pool) snapshotsOf(ctx context.Context, spec string) (snapshots []snapshotInfo, err error) {
	err = p.query(ctx, &snapshots, "rbd", "snap", "ls", spec)
	return snapshots, err
}

// Snapshots implements shared.Adopter.
func (p *pool) Snapshots(ctx context.Context, id structs.VolumeID) (found []volumes.Manageable, err error) {
	snapshots, err := p.snapshotsOf(ctx, p.specOf(id, ""))
	for _, s := range snapshots {
		m := volumes.Manageable{Name: s.Name, SizeGiB: volume.WholeGiB(s.Size)}
		switch {
		case !foreign(s.Name):
			continue
		case s.Protected == "true":
			m.Unsafe = "it is protected"
		case s.Size%gib != 0:
			m.Unsafe = "its size is no whole number of GiB"
		}
		found = append(found, m)
	}
	return found, err
}

// RenameSnapshot implements shared.Renamer.
func (p *pool) RenameSnapshot(ctx context.Context, id structs.VolumeID, name string, to structs.SnapshotID) error {
	if _, err := p.Size(ctx, id, to); !structs.IsKind(err, structs.KindNotFound) {
		return err
	}
	if !foreign(name) {
		return structs.Errorf(structs.KindInvalid, "invalid name %q (want that of a snapshot)", name)
	}
	return p.change(ctx, "rbd", "snap", "rename", p.specOf(id, structs.SnapshotID(name)), p.specOf(id, to))
}
