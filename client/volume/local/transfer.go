package local

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// stallTimeout is how long a transfer may make no progress.
func (s *Store) stallTimeout() time.Duration { return 3 * s.cfg.CopyTimeout }

// holdLayers keeps new merges from beginning until release is called.
func (v *vol) holdLayers() (release func()) {
	v.readers.Add(1)
	return func() {
		v.lastRead.Store(time.Now().UnixNano())
		v.readers.Add(-1)
		v.mergeWorker.wake()
	}
}

// read returns the frozen layers up to a snapshot, or with "" all of them. With freeze they include
// every write that was acknowledged before the call. They are not merged until done is called.
func (v *vol) read(ctx context.Context, id structs.SnapshotID, freeze bool) (_ []layer, done func(), err error) {
	release := v.holdLayers()
	defer func() {
		if err != nil {
			release()
		}
	}()
	err = v.withLock(ctx, func() error {
		v.stopMerge()
		v.mergeRounds = 0
		if top := v.state.get().Top; top != "" {
			freeze = freeze && (v.isLent() || !isEmpty(v.path(top))) // a guest caches the tables
			return nil
		}
		return v.noData()
	})
	if err == nil && freeze {
		token := randomName()
		err = v.interrupt(ctx, func() error { return v.freeze(ctx, token, "") })
	}
	if err != nil {
		return nil, nil, err
	}
	s := v.state.get()
	if id == "" {
		return s.Frozen, release, nil
	}
	if i := s.find(id); i >= 0 {
		return s.Frozen[:i+1], release, nil
	}
	return nil, nil, v.noSnapshot(id)
}

// sendLayers answers a read with the files that the reader lacks.
func (v *vol) sendLayers(ctx context.Context, r *request, conn io.WriteCloser) error {
	if !r.Subclusters {
		return structs.Errorf(structs.KindNotSupported,
			"the reading host runs a release that is too old: install %s there first", fsm.PreviousRelease)
	}
	layers, done, err := v.read(ctx, r.Snapshot, r.Freeze)
	if err != nil {
		return err
	}
	defer done()
	answer := &response{}
	if answer.Size, err = v.size(); err != nil {
		return err
	}
	var files []*os.File
	known := knownLayers(layers, r.Have)
	for i, l := range layers {
		info := layerInfo{Token: l.Token, Snapshot: l.Snapshot}
		if i >= known {
			path := v.path(l.File)
			info.Raw, info.Sparse = isRaw(path), true
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }()
			if info.Length, err = f.Seek(0, io.SeekEnd); err != nil {
				return err
			}
			files, info.Allocated = append(files, f), diskspace.Allocated(path)
		}
		answer.Layers = append(answer.Layers, info)
	}
	watchdog := time.AfterFunc(v.store.stallTimeout(), func() { _ = conn.Close() })
	defer watchdog.Stop()
	err = send(conn, answer)
	for _, f := range files {
		sendRange := func(offset, length int64) (err error) {
			for data := io.NewSectionReader(f, offset, length); length > 0 && err == nil; length -= clusterSize {
				watchdog.Reset(v.store.stallTimeout())
				_, err = io.CopyN(conn, data, min(length, clusterSize))
			}
			return err
		}
		if err == nil {
			err = sendSparse(conn, f, sendRange)
		}
	}
	if err != nil {
		_ = conn.Close() // an answer would be taken for data
	}
	return nil
}

// knownLayers returns how many of the lowest layers a reader does not need: it has the data as of
// the last of them, and of each snapshot among them.
func knownLayers(layers []layer, have []string) (count int) {
	for i, l := range layers {
		if slices.Contains(have, l.Token) {
			count = i + 1
		} else if l.Snapshot != "" {
			break
		}
	}
	return count
}

// download receives the files of a read.
type download struct {
	store    *Store
	data     io.Reader
	size     int64 // of the disk
	rate     int64 // bytes per second; 0 is no limit
	watchdog *time.Timer
	began    time.Time
	received int64
}

// download sends a read to a host and calls f with its answer.
func (s *Store) download(ctx context.Context, host structs.HostID, r *request,
	f func(*response, *download) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog := time.AfterFunc(s.stallTimeout(), cancel)
	defer watchdog.Stop()
	r.Op = opRead
	r.Raw, r.Subclusters = true, true
	return s.exchange(ctx, host, r, func(answer *response, data io.Reader) error {
		if err := checkSize(answer.Size / gib); err != nil {
			return err
		}
		return f(answer, &download{store: s, data: data, size: answer.Size, watchdog: watchdog, began: time.Now()})
	})
}

// next writes the next file into dir, sparse, and returns its path. It refuses a file that is not a plain
// layer of the disk, and erases the name of its backing file. Only the lowest layer may be raw.
func (d *download) next(ctx context.Context, info layerInfo, dir string, lowest bool) (path string, err error) {
	if info.Length <= 0 || info.Length > 2*d.size || info.Raw && (info.Length > d.size || !lowest) {
		return "", fmt.Errorf("invalid layer of %d bytes for a disk of %d", info.Length, d.size)
	}
	if err := d.store.checkSpace(info.Allocated); err != nil {
		return "", err
	}
	if path = filepath.Join(dir, randomName()+layerSuffix); info.Raw {
		path = filepath.Join(dir, randomName()+rawSuffix)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return "", err
	}
	if info.Raw || info.Sparse {
		err = d.receiveSparse(ctx, f, info.Length)
	} else {
		err = d.receive(ctx, f, volume.Extent{Length: info.Length})
	}
	if err == nil {
		err = f.Truncate(info.Length)
	}
	if err == nil && !info.Raw {
		err = checkLayer(f, d.size)
	}
	return path, errors.Join(err, f.Close())
}

// receive writes the next bytes to an extent of f, except for zeros.
func (d *download) receive(ctx context.Context, f *os.File, e volume.Extent) error {
	size := min(clusterSize, e.Length)
	buffer, zeros := make([]byte, size), make([]byte, size)
	for done := int64(0); done < e.Length; done += size {
		chunk := buffer[:min(size, e.Length-done)]
		if _, err := io.ReadFull(d.data, chunk); err != nil {
			return err
		}
		if !bytes.Equal(chunk, zeros[:len(chunk)]) {
			if _, err := f.WriteAt(chunk, e.Offset+done); err != nil {
				return err
			}
		}
		if err := d.pace(ctx, f, int64(len(chunk))); err != nil {
			return err
		}
	}
	return nil
}

// pace follows each cluster. It keeps the rate, and bounds the data in the page cache and on the disk.
func (d *download) pace(ctx context.Context, f *os.File, length int64) error {
	d.received += length
	d.watchdog.Reset(d.store.stallTimeout())
	if d.received%(64*mib) < length {
		if err := errors.Join(f.Sync(), d.store.checkSpace(0)); err != nil {
			return err
		}
	}
	if d.rate == 0 {
		return nil
	}
	due := d.began.Add(time.Duration(float64(d.received) / float64(d.rate) * float64(time.Second)))
	wait.Sleep(ctx, time.Until(due))
	return ctx.Err()
}

// pull makes this host's copy, which is stale or new, equal to the present data of another one. With
// r.Last it also gets a top layer. An interrupted pull keeps the layers that it has received.
func (v *vol) pull(ctx context.Context, r *request, answer *response) error {
	l, epoch := v.current()
	ctx, cancel := within(ctx, epoch)
	defer cancel()
	if r.Limited {
		if err := v.store.pulls.lock(ctx); err != nil {
			return err
		}
		defer v.store.pulls.unlock()
	}
	if err := v.pulling.lock(ctx); err != nil {
		return err
	}
	defer v.pulling.unlock()
	defer v.state.hold()()
	err := v.withClosedFiles(ctx, r, func() error {
		if l == nil || !slices.Contains(l.InSync(), r.From) || r.From == v.host ||
			slices.Contains(l.InSync(), v.host) && v.state.get().Top != "" {
			return structs.Errorf(structs.KindConflict, "host %s may not replace its copy of volume %s by that of %s",
				v.host, v.id, r.From)
		}
		return v.endReplica()
	})
	if err != nil {
		return err
	}
	// The source freezes a layer only when the earlier ones have arrived, so that attempts that fail
	// do not lengthen its chain.
	for _, freeze := range []bool{false, true} {
		if err := v.pullLayers(ctx, r, freeze, answer); err != nil {
			return err
		}
	}
	if !r.Last {
		return nil
	}
	return v.withLock(ctx, func() error {
		if err := v.underlay(ctx, answer.Size); err != nil {
			return err
		}
		return v.newTop(ctx, answer.Size, len(v.state.get().Frozen) == 0, func(*state) {})
	})
}

func (v *vol) pullLayers(ctx context.Context, r *request, freeze bool, result *response) error {
	read := &request{Volume: v.id, Generation: r.Generation, Freeze: freeze}
	for _, l := range v.state.get().Frozen {
		read.Have = append(read.Have, l.Token)
	}
	dir, remove, err := v.tempDir()
	if err != nil {
		return err
	}
	defer remove()
	return v.store.download(ctx, r.From, read, func(answer *response, d *download) error {
		if r.Limited {
			d.rate = v.store.cfg.RebuildRate
		}
		known := slices.IndexFunc(answer.Layers, func(l layerInfo) bool { return l.Length != 0 })
		if known < 0 {
			known = len(answer.Layers)
		}
		if err := v.withLock(ctx, func() error { return v.keepLayers(answer.Layers[:known]) }); err != nil {
			return err
		}
		if err := v.store.checkSpace(0); err != nil {
			return err
		}
		for i, info := range answer.Layers[known:] {
			path, err := d.next(ctx, info, dir, known+i == 0)
			if err != nil {
				return err
			}
			if err := v.withLock(ctx, func() error { return v.appendLayer(path, info) }); err != nil {
				return err
			}
		}
		result.Size, result.Pulled, result.Took = answer.Size, result.Pulled+d.received, result.Took+time.Since(d.began)
		return nil
	})
}

// keepLayers drops all above the last of the source's layers, and takes over their names.
func (v *vol) keepLayers(source []layerInfo) error {
	names := map[string]structs.SnapshotID{}
	count := 0
	for _, info := range source {
		names[info.Token] = info.Snapshot
		count = 1 + slices.IndexFunc(v.state.get().Frozen, func(l layer) bool { return l.Token == info.Token })
	}
	if count == 0 && len(source) > 0 {
		return errors.New("the source has left out a layer that this host lacks")
	}
	return v.updateLayers(func(s *state) {
		s.Frozen, s.Top, s.OpenBy = s.Frozen[:count], "", ""
		s.voidMarks()
		for i := range s.Frozen {
			s.Frozen[i].Snapshot = names[s.Frozen[i].Token]
		}
	})
}

func (v *vol) appendLayer(path string, info layerInfo) error {
	file, err := v.install(path)
	if err != nil {
		return err
	}
	return v.updateLayers(func(s *state) {
		s.Frozen = append(s.Frozen, layer{File: file, Token: info.Token, Snapshot: info.Snapshot})
	})
}

// obtain returns files with a snapshot of the source, or with "" its present data. The source is this
// volume or another one, on any host. The files do not change until done is called.
func (v *vol) obtain(ctx context.Context, source *volumes.Layout, id structs.SnapshotID) (paths []string, done func(),
	err error) {
	dir, remove, err := v.tempDir()
	if err != nil {
		return nil, nil, err
	}
	var size int64
	release := func() {}
	if slices.Contains(source.InSync(), v.host) {
		paths, size, release, err = v.store.readOwn(ctx, source, id)
	} else {
		paths, size, err = v.store.readOthers(ctx, source, id, dir)
	}
	if err != nil {
		remove()
		return nil, nil, err
	}
	done = func() {
		release()
		remove()
	}
	if id == "" { // the volume may have no layers, or have grown since the last one
		top, err := createLayer(ctx, dir, size, false)
		if err != nil {
			done()
			return nil, nil, err
		}
		paths = append(paths, top)
	}
	return paths, done, nil
}

func (s *Store) readOwn(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) (paths []string, size int64,
	done func(), err error) {
	err = s.call(ctx, l, func(ctx context.Context, v *vol) (err error) {
		if size, err = v.size(); err != nil {
			return err
		}
		var layers []layer
		layers, done, err = v.read(ctx, id, id == "")
		paths = v.pathsOf(layers)
		return err
	})
	return paths, size, done, err
}

// readOthers downloads layers into dir from the first copy that can send them.
func (s *Store) readOthers(ctx context.Context, l *volumes.Layout, id structs.SnapshotID, dir string) (paths []string,
	size int64, err error) {
	err = structs.Errorf(structs.KindNotFound, "volume %s has no copy", l.ID)
	for _, host := range l.InSync() {
		for _, path := range paths {
			_ = os.Remove(path)
		}
		paths = nil
		r := &request{Volume: l.ID, Generation: l.Generation, Snapshot: id, Freeze: id == ""}
		err = s.download(ctx, host, r, func(answer *response, d *download) (err error) {
			size = answer.Size
			for _, info := range answer.Layers {
				path, err := d.next(ctx, info, dir, len(paths) == 0)
				if paths = append(paths, path); err != nil {
					return err
				}
			}
			if id != "" && len(paths) == 0 {
				return fmt.Errorf("host %s has sent no layer of snapshot %s", host, id)
			}
			return nil
		})
		if err == nil {
			break
		}
	}
	return paths, size, err
}
