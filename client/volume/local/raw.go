package local

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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
		err = qemuimg.Create(ctx, path, size)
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

// sendRaw writes each extent of a file that has data, followed by that data, and then an empty extent.
func sendRaw(w io.Writer, f *os.File, send func(offset, length int64) error) error {
	for e := (volume.Extent{}); ; {
		var err error
		if e, err = nextData(f, e.Offset+e.Length); err != nil {
			return err
		}
		if err := binary.Write(w, binary.BigEndian, e); err != nil || e.Length == 0 {
			return err
		}
		if err := send(e.Offset, e.Length); err != nil {
			return err
		}
	}
}

// receiveRaw reads what sendRaw writes of a file of a size.
func (d *download) receiveRaw(ctx context.Context, f *os.File, size int64) error {
	for end := int64(0); ; {
		var e volume.Extent
		if err := binary.Read(d.data, binary.BigEndian, &e); err != nil || e.Length == 0 {
			return err
		}
		if e.Offset < end || e.Length < 0 || e.Length > size-e.Offset {
			return fmt.Errorf("invalid extent of %d bytes at %d in a layer of %d", e.Length, e.Offset, size)
		}
		if err := d.receive(ctx, f, e, nil); err != nil {
			return err
		}
		end = e.Offset + e.Length
	}
}

// openAsQcow2 returns a copy of a raw layer for a host whose program knows only qcow2. That host waits
// no longer than stallTimeout. The file has no name, and must be closed.
func (v *vol) openAsQcow2(ctx context.Context, raw string) (*os.File, error) {
	ctx, cancel := context.WithTimeout(ctx, v.store.stallTimeout()*2/3)
	defer cancel()
	size, err := virtualSize(raw)
	if err != nil {
		return nil, err
	}
	dir, remove, err := v.tempDir()
	if err != nil {
		return nil, err
	}
	defer remove()
	path, err := createLayer(ctx, dir, size, false)
	if err == nil {
		err = v.store.fill(ctx, path, qemuimg.Disk{Node: v.store.chain([]string{raw})})
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, structs.Errorf(structs.KindNotSupported,
			"volume %s is too large to convert it for a host with an older program: upgrade that host", v.id)
	}
	if err != nil {
		return nil, err
	}
	return os.Open(path)
}
