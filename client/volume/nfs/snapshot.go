package nfs

import (
	"cmp"
	"context"
	"math"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// forSnapshot returns the purpose of the drafts of a snapshot.
func forSnapshot(id structs.SnapshotID) string { return "snapshot-" + string(id) }

// Snapshot implements shared.Backend.
func (d *directory) Snapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, w shared.Writers) error {
	if _, err := d.find(l.ID, id); !structs.IsKind(err, structs.KindNotFound) {
		return err
	}
	data, err := d.find(l.ID, "")
	if err != nil {
		return err
	}
	return d.withDraft(l, forSnapshot(id), func(draft string) error {
		copied, err := d.freeze(ctx, data, draft, w)
		if qemuimg.IsLocked(err) {
			return structs.Errorf(structs.KindConflict, "another host has volume %s open: %w", l.ID, err)
		} else if err != nil {
			return err
		}
		if err := cmp.Or(atomicfile.Sync(string(copied)), atomicfile.Sync(draft), ctx.Err(), d.step()); err != nil {
			return err
		}
		// A directory that is not empty is never replaced, so the first engine to finish wins.
		// plain rename: Snapshot syncs the draft, and withDraft the directory
		return ignoreExisting(os.Rename(draft, filepath.Join(filepath.Dir(draft), snapshotPrefix+string(id))))
	})
}

// freeze puts the data of a volume as of one moment into a draft, and returns its image.
func (d *directory) freeze(ctx context.Context, data image, draft string, w shared.Writers) (image, error) {
	raw := image(filepath.Join(draft, rawFile))
	if err := os.WriteFile(string(raw), nil, 0o600); err != nil {
		return "", err
	}
	switch {
	case reflink(data, raw):
		return raw, nil
	case len(w.Remote) > 0:
		return "", structs.Errorf(structs.KindConflict, "host %s cannot copy the volume as of one moment, because it "+
			"is in use on %v and the file system has no reflinks: detach it there first", d.cfg.HostID, w.Remote)
	case w.Local == "":
		return raw, d.copy(ctx, data, raw)
	}
	// A backup writes the holes of its source as zeros, which would fill a raw file.
	qcow2 := image(filepath.Join(draft, qcow2File))
	if err := d.checkSpace(string(data)); err != nil {
		return "", err
	}
	// plain rename: Snapshot syncs the draft, and withDraft the directory
	if err := os.Rename(string(raw), string(qcow2)); err != nil {
		return "", err
	}
	size, err := data.size()
	if err == nil {
		err = qcow2.format(ctx, size)
	}
	if err != nil {
		return "", err
	}
	return qcow2, w.Local.Backup(ctx, shared.RootNode, qcow2.disk().Node, w.Fixed)
}

// format makes the image an empty qcow2 file. qemu-img reads a new header again, and would resize a file that another
// host has named there meanwhile. So it works on this host's own disk.
func (i image) format(ctx context.Context, size int64) error {
	dir, err := os.MkdirTemp("", "kilonova-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	own := filepath.Join(dir, qcow2File)
	if err := qemuimg.Create(ctx, own, size); err != nil {
		return err
	}
	tables, err := os.ReadFile(own)
	if err != nil {
		return err
	}
	return os.WriteFile(string(i), tables, 0o600)
}

// DeleteSnapshot implements shared.Backend.
func (d *directory) DeleteSnapshot(_ context.Context, id structs.VolumeID, snapshot structs.SnapshotID) error {
	if err := d.discardDrafts(id, forSnapshot(snapshot), math.MaxUint64); err != nil {
		return err
	}
	return d.discard(d.volumeDir(id), snapshotPrefix+string(snapshot))
}
