package nfs

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

const (
	rawFile   = "data"
	qcow2File = "data.qcow2"

	snapshotPrefix = "snapshot."
	// forData is the purpose of drafts that become the volume's data.
	forData = "data"
)

// volumeDir returns the directory of a volume, which may not exist.
func (d *directory) volumeDir(id structs.VolumeID) string {
	parent := filepath.Join(d.cfg.Dir, volumesDir)
	revalidate(parent)
	return filepath.Join(parent, string(id))
}

// image is a file with the data of a volume or snapshot. Its name tells its format, because a guest
// can make a raw file look like any other.
type image string

func (i image) isRaw() bool { return filepath.Base(string(i)) == rawFile }

func (i image) disk() qemuimg.Disk {
	// QEMU's own locks keep writers out during a copy. And if the file server has given them up, the NFS
	// client of Linux fails all further requests of the daemon.
	file := qemuimg.Node{"driver": "file", "filename": string(i), "locking": "on"}
	if i.isRaw() {
		return qemuimg.Disk{Node: qemuimg.Node{"driver": "raw", "file": file}}
	}
	// Any host can write the header.
	return qemuimg.Disk{Node: qemuimg.Node{"driver": "qcow2", "file": file, "backing": nil}}.Foreign(string(i))
}

func (i image) size() (int64, error) {
	f, err := os.Open(string(i))
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	if i.isRaw() {
		return f.Seek(0, io.SeekEnd)
	}
	header, err := qemuimg.ReadHeader(f)
	if err != nil {
		return 0, err
	}
	return header.Size, nil
}

// find returns the image of a volume or snapshot, or KindNotFound.
func (d *directory) find(id structs.VolumeID, snapshot structs.SnapshotID) (image, error) {
	dir := d.volumeDir(id)
	if snapshot != "" {
		revalidate(dir)
		dir = filepath.Join(dir, snapshotPrefix+string(snapshot))
	}
	names, err := list(dir)
	if err != nil {
		return "", err
	}
	switch {
	case slices.Contains(names, rawFile):
		return image(filepath.Join(dir, rawFile)), nil
	case snapshot != "" && slices.Contains(names, qcow2File): // the daemon of a volume would trust the header
		return image(filepath.Join(dir, qcow2File)), nil
	}
	return "", structs.Errorf(structs.KindNotFound, "there is no data in %s", dir)
}

// Size implements shared.Backend.
func (d *directory) Size(_ context.Context, id structs.VolumeID, snapshot structs.SnapshotID) (int64, error) {
	i, err := d.find(id, snapshot)
	if err != nil {
		return 0, err
	}
	return i.size()
}

// Disk implements shared.Backend.
func (d *directory) Disk(_ context.Context, id structs.VolumeID, snapshot structs.SnapshotID) (qemuimg.Disk, error) {
	i, err := d.find(id, snapshot)
	return i.disk(), err
}

// Create implements shared.Backend.
func (d *directory) Create(ctx context.Context, l *volumes.Layout, c shared.Content) error {
	dir := d.volumeDir(l.ID)
	if err := d.step(); err != nil {
		return err
	}
	if err := cmp.Or(ignoreExisting(os.Mkdir(dir, 0o700)), atomicfile.Sync(filepath.Dir(dir))); err != nil {
		return err
	}
	return d.withDraft(l, forData, func(draft string) error {
		return d.install(ctx, draft, c, func(from, to string) error { return ignoreExisting(os.Link(from, to)) })
	})
}

// Replace implements shared.Replacer.
func (d *directory) Replace(ctx context.Context, l *volumes.Layout, c shared.Content, check func() error) error {
	return d.withDraft(l, forData, func(draft string) error {
		if err := check(); err != nil {
			return err
		}
		// plain rename: install syncs the file, and withDraft the directory
		return d.install(ctx, draft, c, os.Rename)
	})
}

// CancelReplace implements shared.Replacer.
func (d *directory) CancelReplace(_ context.Context, l *volumes.Layout) error {
	return d.discardDrafts(l.ID, forData, l.Generation-1)
}

// install writes a content to a draft, and makes it the volume's data with move.
func (d *directory) install(ctx context.Context, draft string, c shared.Content,
	move func(from, to string) error) error {
	path := filepath.Join(draft, rawFile)
	if err := d.build(ctx, image(path), c); err != nil {
		return err
	}
	if err := cmp.Or(atomicfile.Sync(path), ctx.Err(), d.step()); err != nil {
		return err
	}
	return move(path, filepath.Join(filepath.Dir(draft), rawFile))
}

// build makes a raw image with a content.
func (d *directory) build(ctx context.Context, to image, c shared.Content) error {
	if err := os.WriteFile(string(to), nil, 0o600); err != nil {
		return err
	}
	if c.Source != "" {
		from, err := d.find(c.Source, c.Snapshot)
		if err == nil && !reflink(from, to) {
			err = d.copy(ctx, from, to)
		}
		if err != nil {
			return err
		}
	}
	if err := os.Truncate(string(to), c.Size); err != nil || c.Fill == nil {
		return err
	}
	return c.Fill(to.disk())
}

// copy makes a raw image a sparse copy of one that has no writer.
func (d *directory) copy(ctx context.Context, from, to image) error {
	size, err := from.size()
	if err := cmp.Or(err, d.checkSpace(string(from))); err != nil {
		return err
	}
	if err := os.Truncate(string(to), size); err != nil {
		return err
	}
	return qemuimg.Copy(ctx, from.disk(), to.disk(), true)
}

// Grow implements shared.Backend.
func (d *directory) Grow(_ context.Context, id structs.VolumeID, size int64) error {
	if err := d.step(); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(d.volumeDir(id), rawFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	// Without the lock, an old engine that stalls before Truncate could cut off later growth.
	if err := lock(f); err != nil {
		return err
	}
	if present, err := f.Seek(0, io.SeekEnd); err != nil || present >= size {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync())
}

// Delete implements shared.Backend.
func (d *directory) Delete(_ context.Context, id structs.VolumeID) error {
	// Drafts go first, so that none becomes the data afterwards. The records outlast the data.
	if err := d.discardDrafts(id, forData, math.MaxUint64); err != nil {
		return err
	}
	dir := d.volumeDir(id)
	for _, path := range []string{filepath.Join(dir, rawFile), dir} {
		if err := d.step(); err != nil {
			return err
		}
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return atomicfile.Sync(filepath.Dir(dir))
}
