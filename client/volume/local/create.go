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
	var path string
	if from.Volume != nil {
		path, err = v.clone(ctx, dir, l, from)
	} else {
		path, err = v.store.build(ctx, dir, l, from)
	}
	if err != nil {
		return err
	}
	return v.withLock(ctx, func() error {
		top, err := v.install(path)
		if err != nil {
			return err
		}
		return v.updateLayers(func(s *state) { s.Frozen, s.Top, s.Marks = nil, top, nil })
	})
}

// build makes a layer in dir that is empty or has an image, and returns its path.
func (s *Store) build(ctx context.Context, dir string, l *volumes.Layout, from volume.Source) (path string, err error) {
	if l.Encrypted {
		path, err = s.createEncrypted(ctx, dir, l.SizeGiB*gib, from.Passphrase)
	} else {
		path, err = createLayer(ctx, dir, l.SizeGiB*gib, true)
	}
	if err != nil || from.Image == nil {
		return path, err
	}
	image, err := qemuimg.UserImage(from.Image.Path, from.Image.Format)
	if err != nil {
		return "", err
	}
	target := qemuimg.Disk{Node: s.chain([]string{path})}
	if l.Encrypted {
		target = target.Decrypted(from.Passphrase)
	}
	return path, qemuimg.Copy(ctx, image, target, !l.Encrypted)
}

func (s *Store) createEncrypted(ctx context.Context, dir string, size int64, passphrase []byte) (string, error) {
	header, length, err := qemuimg.LUKSHeader(ctx, filepath.Join(dir, "luks"), passphrase)
	if err != nil {
		return "", err
	}
	return s.flatten(ctx, header, dir, length+size)
}

// flatten makes a layer of a size in dir that begins with the data of source, and returns its path.
func (s *Store) flatten(ctx context.Context, source qemuimg.Disk, dir string, size int64) (string, error) {
	path, err := createLayer(ctx, dir, size, true)
	if err != nil {
		return "", err
	}
	return path, s.fill(ctx, path, source)
}

// fill copies source into an empty layer.
func (s *Store) fill(ctx context.Context, path string, source qemuimg.Disk) error {
	return qemuimg.Copy(ctx, source, qemuimg.Disk{Node: s.chain([]string{path})}, true)
}

// clone makes a layer with the data of another volume, and shares no file with it.
func (v *vol) clone(ctx context.Context, dir string, l *volumes.Layout, from volume.Source) (string, error) {
	// The copies of the source may have changed since the job was assigned.
	source, err := v.store.cfg.Cluster.Layout(ctx, from.Volume.ID)
	if err != nil {
		return "", err
	}
	paths, done, err := v.obtain(ctx, source, from.Snapshot)
	if structs.IsKind(err, structs.KindConflict) { // about the generation of the source
		return "", structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	if err != nil {
		return "", err
	}
	defer done()
	size, err := virtualSize(paths[len(paths)-1])
	if err != nil {
		return "", err
	}
	return v.store.flatten(ctx, qemuimg.Disk{Node: v.store.chain(paths)}, dir, l.SizeGiB*gib+size%gib)
}
