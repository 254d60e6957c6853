package local

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Create implements volume.Store. The host of the engine must have a copy; the others fetch theirs
// from it.
func (s *Store) Create(ctx context.Context, l *volumes.Layout, from volume.Source) error {
	if err := checkSize(l.SizeGiB); err != nil {
		return err
	}
	return s.call(ctx, l, func(ctx context.Context, v *vol) error {
		if l.Engine != v.host {
			return v.notEngine(l)
		}
		_, epoch := v.current()
		ctx, cancel := within(ctx, epoch)
		defer cancel()
		own := slices.Contains(l.InSync(), v.host)
		if own {
			if err := v.create(ctx, l, from); err != nil {
				return err
			}
		}
		defer v.holdLayers()() // a merge between two rounds of a transfer would make it begin again
		for _, host := range l.InSync() {
			_, err := v.askRepeatedly(ctx, l, host, request{Op: opStatus})
			if structs.IsKind(err, structs.KindNotFound) && own && host != v.host {
				err = v.transfer(ctx, l, host, false)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// create makes this host's copy unless it exists.
func (v *vol) create(ctx context.Context, l *volumes.Layout, from volume.Source) error {
	if err := v.pulling.lock(ctx); err != nil {
		return err
	}
	defer v.pulling.unlock()
	if v.state.get().Top != "" {
		return nil
	}
	if err := v.store.checkSpace(0); err != nil {
		return err
	}
	dir, remove, err := v.tempDir()
	if err != nil {
		return err
	}
	defer remove()
	path := filepath.Join(dir, "new")
	if from.Volume != nil {
		err = v.clone(ctx, path, l, from)
	} else {
		err = v.store.build(ctx, path, l, from)
	}
	if err != nil {
		return err
	}
	return v.withLock(ctx, func() error {
		top, err := v.install(path)
		if err != nil {
			return err
		}
		return v.updateLayers(func(s *state) { s.Frozen, s.Top = nil, top })
	})
}

// build makes a layer that is empty or has an image.
func (s *Store) build(ctx context.Context, path string, l *volumes.Layout, from volume.Source) (err error) {
	target := qemuimg.Disk{Node: s.chain([]string{path})}
	if l.Encrypted {
		err = s.createEncrypted(ctx, path, l.SizeGiB*gib, from.Passphrase)
		target = target.Decrypted(from.Passphrase)
	} else {
		err = qemuimg.Create(ctx, path, l.SizeGiB*gib)
	}
	if err != nil || from.Image == nil {
		return err
	}
	image, err := qemuimg.Image(from.Image.Path, from.Image.Format)
	if err != nil {
		return err
	}
	return qemuimg.Copy(ctx, image, target, !l.Encrypted)
}

func (s *Store) createEncrypted(ctx context.Context, path string, size int64, passphrase []byte) error {
	header, length, err := qemuimg.LUKSHeader(ctx, path+".luks", passphrase)
	if err != nil {
		return err
	}
	return s.flatten(ctx, header, path, length+size)
}

// flatten makes a layer of a size that begins with the data of source.
func (s *Store) flatten(ctx context.Context, source qemuimg.Disk, path string, size int64) error {
	if err := qemuimg.Create(ctx, path, size); err != nil {
		return err
	}
	return qemuimg.Copy(ctx, source, qemuimg.Disk{Node: s.chain([]string{path})}, true)
}

// clone makes a layer with the data of another volume, and shares no file with it.
func (v *vol) clone(ctx context.Context, path string, l *volumes.Layout, from volume.Source) error {
	// The copies of the source may have changed since the job was assigned.
	source, err := v.store.cfg.Cluster.Layout(ctx, from.Volume.ID)
	if err != nil {
		return err
	}
	paths, done, err := v.obtain(ctx, source, from.Snapshot)
	if structs.IsKind(err, structs.KindConflict) { // about the generation of the source
		return structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	if err != nil {
		return err
	}
	defer done()
	size, err := virtualSize(paths[len(paths)-1])
	if err != nil {
		return err
	}
	return v.store.flatten(ctx, qemuimg.Disk{Node: v.store.chain(paths)}, path, l.SizeGiB*gib+size%gib)
}
