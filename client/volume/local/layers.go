package local

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/internal/aio"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// The functions of this file that change layers need the lock files, and no daemon on the copy. Each
// takes effect with one write of the state.

const (
	clusterSize = 64 << 10 // the default of qcow2, and the unit of bitmaps and transfers
	// tableSlice is how much of a qcow2 table is read and written at a time, in place of a whole cluster.
	tableSlice  = 4096
	layerSuffix = ".qcow2"
	tempPrefix  = "tmp-"
)

func isLayer(path string) bool { return isRaw(path) || filepath.Ext(path) == layerSuffix }

func (v *vol) path(file string) string { return filepath.Join(v.dir, file) }

func (v *vol) pathsOf(layers []layer) []string {
	var paths []string
	for _, l := range layers {
		paths = append(paths, v.path(l.File))
	}
	return paths
}

// paths returns the files of the copy, the top one last, or nil if it is not complete.
func (v *vol) paths() []string {
	s := v.state.get()
	if s.Top == "" {
		return nil
	}
	return append(v.pathsOf(s.Frozen), v.path(s.Top))
}

// chain returns the node for layers, the top one last. The lower files are not locked, because
// a merge writes to them; see beginMerge.
func (s *Store) chain(paths []string) node { return s.chainNamed(paths, paths) }

// chainNamed is chain for a process that opens the layers by other names.
func (s *Store) chainNamed(paths, names []string) node {
	var top node
	for i, path := range paths {
		file := node{"driver": "file", "filename": names[i], "cache": node{"direct": s.directIO()}, "discard": "unmap"}
		if s.nativeAIO() {
			file["aio"] = "native"
		}
		if i < len(paths)-1 {
			file["locking"] = "off"
		}
		if isRaw(path) {
			top = node{"driver": "raw", "file": file, "discard": "unmap"}
		} else {
			top = node{"driver": "qcow2", "file": file, "backing": top, "l2-cache-entry-size": tableSlice}
		}
	}
	return top
}

// nativeAIO reports whether a process that opens layers should use Linux's own asynchronous I/O.
func (s *Store) nativeAIO() bool { return s.directIO() && aio.HasRoom(os.DirFS("/")) }

func readHeader(path string) (*qemuimg.Header, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, missingLayer(err)
	}
	defer func() { _ = f.Close() }()
	return qemuimg.ReadHeader(f)
}

func missingLayer(cause error) error {
	return structs.Errorf(structs.KindNotFound, "a layer is missing: %w", cause)
}

func virtualSize(path string) (int64, error) {
	if isRaw(path) {
		info, err := os.Stat(path)
		if err != nil {
			return 0, missingLayer(err)
		}
		return info.Size(), nil
	}
	h, err := readHeader(path)
	if err != nil {
		return 0, err
	}
	return h.Size, nil
}

// size returns the bytes of the copy's disk: whole GiB, and the LUKS header if it has one.
func (v *vol) size() (int64, error) {
	top := v.state.get().Top
	if top == "" {
		return 0, v.noData()
	}
	return virtualSize(v.path(top))
}

// isEmpty reports whether a layer is known to have no data of its own.
func isEmpty(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	if isRaw(path) {
		data, err := nextData(f, 0)
		return err == nil && data.Length == 0
	}
	h, err := qemuimg.ReadHeader(f)
	if err != nil {
		return false
	}
	table, err := io.ReadAll(io.NewSectionReader(f, h.TableOffset, 8*int64(h.TableEntries)))
	return err == nil && !slices.ContainsFunc(table, func(b byte) bool { return b != 0 })
}

// tempName returns a name for a directory that the next Store removes if this one does not.
func (s *Store) tempName() string { return tempPrefix + s.instance + randomName() }

// tempDir makes a directory beside the layers.
func (v *vol) tempDir() (dir string, remove func(), err error) {
	release := v.state.hold()
	dir = v.path(v.store.tempName())
	remove = func() {
		_ = os.RemoveAll(dir)
		release()
		_ = v.tidy() // the worker of the copy tries again
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		remove()
		return "", nil, err
	}
	return dir, remove, nil
}

func (s *Store) isAbandoned(name string) bool {
	return strings.HasPrefix(name, tempPrefix) && !strings.HasPrefix(name, tempPrefix+s.instance)
}

// install moves a finished file among the layers and returns its name. The write of the state that
// follows syncs the directory.
func (v *vol) install(path string) (string, error) {
	if err := errors.Join(os.Chmod(path, 0o600), atomicfile.Sync(path)); err != nil {
		return "", err
	}
	name := randomName() + filepath.Ext(path)
	// plain rename: the write of the state syncs the directory
	return name, os.Rename(path, v.path(name))
}

// updateLayers changes the state and deletes the files that it no longer names.
func (v *vol) updateLayers(change func(*state)) error {
	if err := v.updateState(change); err != nil {
		return err
	}
	return v.removeGarbage()
}

func (v *vol) removeGarbage() (err error) {
	s := v.state.get()
	entries, _ := os.ReadDir(v.dir)
	for _, e := range entries {
		name := e.Name()
		used := name == s.Top || slices.ContainsFunc(s.Frozen, func(l layer) bool { return l.File == name })
		// Without a state the files are kept: they may be all that is left of a damaged copy.
		if v.store.isAbandoned(name) || isLayer(name) && !used && s.Generation > 0 {
			err = errors.Join(err, os.RemoveAll(v.path(name)))
		}
	}
	return err
}

// newTop replaces the top layer by an empty one, after change has seen the old one.
func (v *vol) newTop(ctx context.Context, size int64, lowest bool, change func(*state)) error {
	if err := os.MkdirAll(v.dir, 0o700); err != nil {
		return err
	}
	path, err := createLayer(ctx, v.dir, size, lowest)
	if err != nil {
		return err
	}
	top, err := v.install(path)
	if err != nil {
		return err
	}
	return v.updateLayers(func(s *state) {
		change(s)
		s.Top = top
	})
}

// freeze ends the top layer. It replaces an older snapshot with the same id, which may be "".
func (v *vol) freeze(ctx context.Context, token string, id structs.SnapshotID) error {
	if slices.ContainsFunc(v.state.get().Frozen, func(l layer) bool { return l.Token == token }) {
		return nil
	}
	size, err := v.size()
	if err != nil {
		return err
	}
	return v.cover(ctx, size, token, id)
}

// cover freezes the top layer below a new one of a size.
func (v *vol) cover(ctx context.Context, size int64, token string, id structs.SnapshotID) error {
	if err := v.syncTop(); err != nil {
		return err
	}
	return v.newTop(ctx, size, false, func(s *state) {
		s.forget(id)
		s.Frozen = append(s.Frozen, layer{File: s.Top, Token: token, Snapshot: id})
	})
}

// forget takes the name from a snapshot's layer, which is then free to be merged.
func (s *state) forget(id structs.SnapshotID) {
	if i := s.find(id); i >= 0 {
		s.Frozen[i].Snapshot = ""
	}
}

func (s *state) find(id structs.SnapshotID) int {
	return slices.IndexFunc(s.Frozen, func(l layer) bool { return l.Snapshot == id })
}

func (v *vol) noSnapshot(id structs.SnapshotID) error {
	return structs.Errorf(structs.KindNotFound, "volume %s has no snapshot %s on host %s", v.id, id, v.host)
}

// revert drops the layers above a snapshot.
func (v *vol) revert(ctx context.Context, id structs.SnapshotID) error {
	s := v.state.get()
	i := s.find(id)
	if i < 0 || id == "" {
		return v.noSnapshot(id)
	}
	size, err := v.size()
	if err != nil {
		return err
	}
	return v.newTop(ctx, size, false, func(s *state) {
		s.Frozen = s.Frozen[:i+1]
		s.voidMarks()
	})
}

func (v *vol) grow(ctx context.Context, sizeGiB int64) error {
	size, err := v.size()
	if err != nil || size/gib >= sizeGiB {
		return err
	}
	if err := errors.Join(v.updateState((*state).voidMarks), v.store.step()); err != nil {
		return err
	}
	paths, size := v.paths(), sizeGiB*gib+size%gib
	if isRaw(paths[len(paths)-1]) && size >= rawLimit {
		return v.cover(ctx, size, randomName(), "")
	}
	if err := qemuimg.Grow(ctx, v.store.chain(paths), size); err != nil {
		return err
	}
	return atomicfile.Sync(paths[len(paths)-1])
}
