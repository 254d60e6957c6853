package local

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// The lowest layer is a sparse raw file where possible. A daemon keeps no tables of it in memory, so
// the writes that it has acknowledged outlive it without a flush.

const (
	rawSuffix = ".raw"
	// rawLimit is the size from which a disk is no raw file, because ext4 has no such files.
	rawLimit = 16 << 40
)

func isRaw(path string) bool { return filepath.Ext(path) == rawSuffix }

// accessTo returns how writes to a chain of layers are exported, if their writer ends with this host or
// learns that the host has lost power.
func accessTo(paths []string) access {
	if len(paths) == 1 && isRaw(paths[0]) {
		return forward
	}
	return durable
}

// createLayer makes an empty layer in dir and returns its path.
func createLayer(ctx context.Context, dir string, size int64, lowest bool) (string, error) {
	path := filepath.Join(dir, randomName()+layerSuffix)
	var err error
	if lowest && size < rawLimit {
		path = filepath.Join(dir, randomName()+rawSuffix)
		err = errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size))
	} else {
		err = qemuimg.CreateOverlay(ctx, path, size)
	}
	if err != nil {
		_ = os.Remove(path)
	}
	return path, err
}

// syncTop makes the writes to the top layer durable. A new daemon would not do that for a flush, since it
// has written nothing itself.
func (v *vol) syncTop() error {
	if top := v.state.get().Top; isRaw(top) {
		return atomicfile.Sync(v.path(top))
	}
	return nil
}

// underlay puts an empty raw layer below a lowest one that is not raw. The merges then move the data to it.
func (v *vol) underlay(ctx context.Context, size int64) error {
	frozen := v.state.get().Frozen
	if len(frozen) == 0 || isRaw(frozen[0].File) || size >= rawLimit {
		return nil
	}
	size, err := virtualSize(v.path(frozen[0].File))
	if err != nil {
		return err
	}
	path, err := createLayer(ctx, v.dir, size, true)
	if err != nil {
		return err
	}
	file, err := v.install(path)
	if err != nil {
		return err
	}
	lowest := layer{File: file, Token: randomName()}
	return v.updateLayers(func(s *state) { s.Frozen = slices.Insert(s.Frozen, 0, lowest) })
}
