// Package fake is the volume store of hosts with the fake driver. It keeps no data, and forgets its
// volumes with its process; a volume that it does not know is one that an earlier process has made.
package fake

import (
	"context"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	// sizeGiB is the size that the store reports.
	sizeGiB = 1 << 20
	// rebuildPause is the time between two attempts to reach the host of a stale copy.
	rebuildPause = time.Second
)

// Store implements volume.Replicator.
type Store struct {
	// Shared, if set before the first call, makes the store simulate the shared storage with this id.
	Shared string

	host    structs.HostID
	cluster volume.Cluster
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu         sync.Mutex
	found      map[structs.VolumeID]volume.Found
	named      map[name]int64                       // sizes in GiB
	rebuilding map[structs.VolumeID]*volumes.Layout // the newest layout of each volume with a goroutine
}

// New returns an empty store.
func New(host structs.HostID, cluster volume.Cluster) *Store {
	s := &Store{host: host, cluster: cluster, found: map[structs.VolumeID]volume.Found{},
		named: map[name]int64{}, rebuilding: map[structs.VolumeID]*volumes.Layout{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Info implements volume.Store.
func (s *Store) Info(context.Context) (*volumes.StoreInfo, error) {
	return &volumes.StoreInfo{Kind: "fake", TotalGiB: sizeGiB, FreeGiB: sizeGiB, Replicates: s.Shared == "",
		Shared: s.Shared}, nil
}

// record refuses an old generation, and otherwise stores the layout's with at least the given size.
func (s *Store) record(l *volumes.Layout, sizeGiB int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.found[l.ID]
	if l.Generation < f.Generation {
		return structs.Errorf(structs.KindConflict, "volume %s is at generation %d, not %d", l.ID, f.Generation,
			l.Generation)
	}
	s.found[l.ID] = volume.Found{ID: l.ID, SizeGiB: max(f.SizeGiB, sizeGiB), Generation: l.Generation}
	return nil
}

// Create implements volume.Store.
func (s *Store) Create(_ context.Context, l *volumes.Layout, _ volume.Source) error {
	return s.record(l, l.SizeGiB)
}

// Size implements volume.Store.
func (s *Store) Size(_ context.Context, l *volumes.Layout) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.found[l.ID].SizeGiB, l.SizeGiB), nil
}

// Delete implements volume.Store.
func (s *Store) Delete(_ context.Context, l *volumes.Layout) error {
	if err := s.record(l, 0); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.found, l.ID)
	maps.DeleteFunc(s.named, func(n name, _ int64) bool { return n.volume == l.ID })
	return nil
}

// Grow implements volume.Store.
func (s *Store) Grow(_ context.Context, l *volumes.Layout, sizeGiB int64) error {
	return s.record(l, sizeGiB)
}

// Snapshot implements volume.Store.
func (s *Store) Snapshot(_ context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	s.note(name{l.ID, string(id)}, l.SizeGiB)
	return s.record(l, 0)
}

// DeleteSnapshot implements volume.Store.
func (s *Store) DeleteSnapshot(_ context.Context, l *volumes.Layout, id structs.SnapshotID) error {
	s.note(name{l.ID, string(id)}, 0)
	return s.record(l, 0)
}

// Revert implements volume.Store.
func (s *Store) Revert(_ context.Context, l *volumes.Layout, _ structs.SnapshotID) error {
	return s.record(l, 0)
}

// Connect implements volume.Store. Nothing listens at the address of the result.
func (s *Store) Connect(_ context.Context, l *volumes.Layout) (*driver.Volume, error) {
	if err := s.record(l, 0); err != nil {
		return nil, err
	}
	id := string(l.ID)
	return &driver.Volume{ID: id, NBD: &driver.NBDVolume{Address: "localhost:10809", Export: id}}, nil
}

// Disconnect implements volume.Store.
func (*Store) Disconnect(context.Context, *volumes.Layout) error { return nil }

// Fence implements volume.Store.
func (s *Store) Fence(_ context.Context, l *volumes.Layout) error { return s.record(l, 0) }

// Export implements volume.Store.
func (s *Store) Export(ctx context.Context, l *volumes.Layout, _ structs.SnapshotID) (*driver.Volume, func(), error) {
	disk, err := s.Connect(ctx, l)
	return disk, func() {}, err
}

// List implements volume.Store.
func (s *Store) List(context.Context) ([]volume.Found, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.found)), nil
}

// Formats implements volume.Copier.
func (*Store) Formats() []string { return []string{imagecache.FormatNone} }

// Write implements volume.Copier.
func (*Store) Write(context.Context, volume.File, *driver.Volume) error { return nil }

// Read implements volume.Copier. The file has the id of the volume, whatever its format.
func (*Store) Read(_ context.Context, from *driver.Volume, to volume.File) error {
	return os.WriteFile(to.Path, []byte(from.ID), 0o600)
}

// Copy implements volume.Copier.
func (*Store) Copy(context.Context, *driver.Volume, *driver.Volume) error { return nil }

// Follow implements volume.Replicator. A stale copy is in sync as soon as its host answers.
func (s *Store) Follow(l *volumes.Layout) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.found[l.ID]; l.CopyOn(s.host) != nil && l.Generation >= f.Generation {
		s.found[l.ID] = volume.Found{ID: l.ID, SizeGiB: max(f.SizeGiB, l.SizeGiB), Generation: l.Generation}
	}
	running := s.rebuilding[l.ID] != nil
	if running || s.mustRebuild(l) {
		s.rebuilding[l.ID] = l
	}
	if !running && s.mustRebuild(l) {
		s.wg.Go(func() { s.rebuild(l.ID) })
	}
}

func (s *Store) mustRebuild(l *volumes.Layout) bool {
	return l.Engine == s.host && len(l.InSync()) < len(l.Copies) && s.ctx.Err() == nil
}

func (s *Store) rebuild(id structs.VolumeID) {
	for l := s.nextRebuild(id); l != nil; l = s.nextRebuild(id) {
		for _, c := range l.Copies {
			if c.Stale && s.answers(c.HostID) {
				_, err := s.cluster.ChangeCopies(s.ctx, &volumes.CopyChange{VolumeID: id, Generation: l.Generation,
					Rebuilt: c.HostID})
				if structs.IsKind(err, structs.KindNotFound) || structs.IsKind(err, structs.KindConflict) {
					s.giveUp(l)
				}
			}
		}
		select {
		case <-time.After(rebuildPause):
		case <-s.ctx.Done():
		}
	}
}

// giveUp ends the rebuild for a layout that the cluster has refused. No newer one may follow, as for a
// deleted volume, and each attempt costs a log entry.
func (s *Store) giveUp(l *volumes.Layout) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rebuilding[l.ID] == l {
		s.rebuilding[l.ID] = &volumes.Layout{}
	}
}

// nextRebuild returns the layout of a volume that still has a stale copy, or nil.
func (s *Store) nextRebuild(id structs.VolumeID) *volumes.Layout {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mustRebuild(s.rebuilding[id]) {
		delete(s.rebuilding, id)
	}
	return s.rebuilding[id]
}

func (s *Store) answers(host structs.HostID) bool {
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	conn, err := s.cluster.Dial(ctx, host)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

// Serve implements volume.Replicator. It answers with one byte.
func (*Store) Serve(_ context.Context, _ structs.HostID, conn net.Conn) {
	_, _ = conn.Write([]byte{0})
	conn.Close()
}

// Close implements volume.Replicator.
func (s *Store) Close() {
	s.cancel()
	s.wg.Wait()
}
