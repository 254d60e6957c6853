package ceph

import (
	"context"
	"errors"
	"fmt"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// features are those of new images. Deep copies and clones by other tools need layering.
const features = "--image-feature=layering"

// spec returns the name of an image for rbd.
func (p *pool) spec(image string) string { return p.cfg.Pool + "/" + image }

// specOf returns the name of a volume or snapshot for rbd.
func (p *pool) specOf(id structs.VolumeID, snapshot structs.SnapshotID) string {
	if snapshot == "" {
		return p.spec(string(id))
	}
	return p.spec(string(id)) + "@" + string(snapshot)
}

func sizeOption(size int64) string { return fmt.Sprintf("--size=%dB", size) }

// Size implements shared.Backend.
func (p *pool) Size(ctx context.Context, id structs.VolumeID, snapshot structs.SnapshotID) (int64, error) {
	return p.size(ctx, p.specOf(id, snapshot))
}

func (p *pool) size(ctx context.Context, spec string) (int64, error) {
	var info struct{ Size int64 }
	err := p.query(ctx, &info, "rbd", "info", spec)
	return info.Size, err
}

// Disk implements shared.Backend.
func (p *pool) Disk(_ context.Context, id structs.VolumeID, snapshot structs.SnapshotID) (qemuimg.Disk, error) {
	return p.disk(string(id), snapshot), nil
}

func (p *pool) disk(image string, snapshot structs.SnapshotID) qemuimg.Disk {
	rbd := qemuimg.Node{"driver": "rbd", "pool": p.cfg.Pool, "image": image, "user": p.cfg.User}
	if p.cfg.ConfigFile != "" {
		rbd["conf"] = p.cfg.ConfigFile
	}
	if snapshot != "" {
		rbd["snapshot"] = snapshot
	}
	return qemuimg.Disk{Node: qemuimg.Node{"driver": "raw", "file": rbd}, Env: p.env()}
}

// Create implements shared.Backend.
func (p *pool) Create(ctx context.Context, l *volumes.Layout, c shared.Content) error {
	draft := shared.NewDraft(string(l.ID), l.Generation)
	images, err := p.images(ctx)
	if err != nil {
		return err
	}
	earlier, err := draft.Supersedes(images)
	if err == nil {
		err = p.removeDrafts(ctx, earlier...)
	}
	if err != nil {
		return err
	}
	if err = p.build(ctx, draft.String(), c); err == nil {
		err = p.change(ctx, "rbd", "rename", p.spec(draft.String()), p.specOf(l.ID, ""))
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errExists):
		return p.removeDrafts(ctx, draft)
	case structs.IsKind(err, structs.KindNotFound) && c.Fill == nil: // the draft or its source was removed
		err = structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	_ = p.removeDrafts(ctx, draft) // or else the next attempt or Delete does
	return err
}

func (p *pool) images(ctx context.Context) (names []string, err error) {
	err = p.query(ctx, &names, "rbd", "ls", p.cfg.Pool)
	return names, err
}

// build makes an image with a content.
func (p *pool) build(ctx context.Context, image string, c shared.Content) (err error) {
	if c.Source != "" {
		err = p.copy(ctx, p.specOf(c.Source, c.Snapshot), image, c.Size)
	} else {
		err = p.change(ctx, "rbd", "create", features, sizeOption(c.Size), p.spec(image))
	}
	if err != nil || c.Fill == nil {
		return err
	}
	return c.Fill(p.disk(image, ""))
}

// copy makes an image of a size that begins with the data of a snapshot.
func (p *pool) copy(ctx context.Context, from, image string, size int64) error {
	if err := p.change(ctx, "rbd", "cp", "--no-progress", features, from, p.spec(image)); err != nil {
		return err
	}
	// The records of the source are copied as well, and would get its daemons fenced.
	if err := p.removeRecords(ctx, image); err != nil {
		return err
	}
	return p.grow(ctx, image, size)
}

// removeDrafts removes unfinished images, also while another host is writing to them.
func (p *pool) removeDrafts(ctx context.Context, drafts ...shared.Draft) error {
	for _, d := range drafts {
		writers, err := p.watchers(ctx, d.String())
		for _, address := range writers {
			err = errors.Join(err, p.blocklist(ctx, address, briefly))
		}
		if err := ignoreMissing(err); err != nil {
			return err
		}
		if err := p.remove(ctx, d.String()); err != nil {
			return err
		}
	}
	return nil
}

func (p *pool) remove(ctx context.Context, image string) error {
	return ignoreMissing(p.change(ctx, "rbd", "rm", "--no-progress", p.spec(image)))
}

// Grow implements shared.Backend.
func (p *pool) Grow(ctx context.Context, id structs.VolumeID, size int64) error {
	return p.grow(ctx, string(id), size)
}

func (p *pool) grow(ctx context.Context, image string, size int64) error {
	// rbd refuses the present size and smaller ones.
	if present, err := p.size(ctx, p.spec(image)); err != nil || present >= size {
		return err
	}
	return p.change(ctx, "rbd", "resize", "--no-progress", sizeOption(size), p.spec(image))
}

// Snapshot implements shared.Backend. Ceph itself tells all writers of the snapshot.
func (p *pool) Snapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, _ shared.Writers) error {
	err := p.change(ctx, "rbd", "snap", "create", "--no-progress", p.specOf(l.ID, id))
	if errors.Is(err, errExists) {
		return nil
	}
	return err
}

// DeleteSnapshot implements shared.Backend.
func (p *pool) DeleteSnapshot(ctx context.Context, id structs.VolumeID, snapshot structs.SnapshotID) error {
	return ignoreMissing(p.change(ctx, "rbd", "snap", "rm", "--no-progress", p.specOf(id, snapshot)))
}

// Delete implements shared.Backend. It fails while a client that is no daemon has the image open.
func (p *pool) Delete(ctx context.Context, id structs.VolumeID) error {
	images, err := p.images(ctx)
	if err != nil {
		return err
	}
	if err := p.removeDrafts(ctx, shared.Drafts(images, string(id))...); err != nil {
		return err
	}
	if err := ignoreMissing(p.change(ctx, "rbd", "snap", "purge", "--no-progress", p.specOf(id, ""))); err != nil {
		return err
	}
	return p.remove(ctx, string(id))
}
