package storetest

import (
	"bytes"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

const gib = 1 << 30

// Config describes the store to test and where its volumes are.
type Config struct {
	Open Open
	// Copies are the hosts of the data, and Guest is the host that uses it. With shared
	// storage, Copies are two hosts that may get the engine, and Guest is the first of them.
	Copies []structs.HostID
	Guest  structs.HostID
	// EngineAtGuest runs the engine of a single copy on Guest, in place of a gateway and a forwarder.
	EngineAtGuest bool
	// NoData is for a store that keeps nothing beyond its process. Other stores must return NBD disks
	// on unix sockets.
	NoData bool
	// FirstStep and Stride select the steps at which a store crashes. The default is every step.
	FirstStep, Stride int
	// Shared is set for stores that share their storage.
	Shared *Shared
}

// suite is one test with its own cluster.
type suite struct {
	*testing.T
	Config
	cluster *Cluster
}

// Run tests that a store keeps the contract of volume.Store.
func Run(t *testing.T, cfg Config) {
	cfg.FirstStep, cfg.Stride = max(cfg.FirstStep, 1), max(cfg.Stride, 1)
	tests := map[string]func(*suite){
		"attach": (*suite).attach, "image": (*suite).image, "encryption": (*suite).encryption,
		"snapshots": (*suite).snapshots, "grow": (*suite).grow, "clone": (*suite).clone,
		"generations": (*suite).generations, "fence": (*suite).fence,

		"crash in create": (*suite).crashInCreate, "crash in connect": (*suite).crashInConnect,
		"crash in snapshot": (*suite).crashInSnapshot, "crash in revert": (*suite).crashInRevert,
		"hold": (*suite).hold, "crash in hold": (*suite).crashInHold,
		"manage": (*suite).manage, "crash in manage": (*suite).crashInManage,
		"crash in grow": (*suite).crashInGrow, "crash in export": (*suite).crashInExport,
	}
	if cfg.Shared != nil {
		maps.Copy(tests, sharedTests)
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &suite{T: t, Config: cfg}
			s.cluster = NewCluster(t, cfg.Open, s.hosts()...)
			s.cluster.EngineAtGuest = cfg.EngineAtGuest
			test(s)
		})
	}
}

func (s *suite) hosts() []structs.HostID {
	return slices.Compact(slices.Sorted(slices.Values(append([]structs.HostID{s.Guest}, s.Copies...))))
}

func (s *suite) twice(v *Volume, host structs.HostID, m Method) {
	s.Helper()
	require.NoError(s, v.Try(host, m))
	require.NoError(s, v.Try(host, m))
}

func (s *suite) create(from volume.Source) *Volume {
	s.Helper()
	v := s.cluster.Place(s.Copies...)
	s.twice(v, "", Create(from))
	return v
}

// fill writes values to the first blocks of a disk, and skips those with 0.
func (s *suite) fill(disk *driver.Volume, values ...byte) {
	s.Helper()
	for i, value := range values {
		if value != 0 && !s.NoData {
			Fill(s, disk, int64(i)*BlockSize, value)
		}
	}
}

// expect checks the first blocks of a disk.
func (s *suite) expect(disk *driver.Volume, values ...byte) {
	s.Helper()
	require.NoError(s, disk.Validate())
	for i, value := range values {
		if !s.NoData {
			Expect(s, disk, int64(i)*BlockSize, value)
		}
	}
}

func (s *suite) expectExport(v *Volume, id structs.SnapshotID, values ...byte) {
	s.Helper()
	disk, release := v.Export(id)
	defer release()
	s.expect(disk, values...)
}

// expectLastCopy leaves the volume with only its last copy that is in sync, and checks that one.
// Shared data is checked on the last host.
func (s *suite) expectLastCopy(v *Volume, id structs.SnapshotID, values ...byte) {
	s.Helper()
	v.Update(func(l *volumes.Layout) {
		l.Use()
		hosts := l.InSync()
		if s.Shared != nil {
			hosts = s.Copies
		}
		l.TakeOver(hosts[len(hosts)-1], 1)
	})
	s.expectExport(v, id, values...)
}

func (s *suite) size(disk *driver.Volume) (size int64) {
	WithDisk(s, disk, func(c *nbd.Conn) error {
		size = c.Size
		return nil
	})
	return size
}

func (s *suite) found(host structs.HostID, v *Volume) *volume.Found {
	list, err := s.cluster.Store(host).List(s.Context())
	require.NoError(s, err)
	if i := slices.IndexFunc(list, func(f volume.Found) bool { return f.ID == v.ID }); i >= 0 {
		return &list[i]
	}
	return nil
}

// expectSize checks the size of the first copy, or of shared data.
func (s *suite) expectSize(v *Volume, sizeGiB int64) {
	s.Helper()
	if s.Shared == nil {
		require.Equal(s, sizeGiB, s.found(v.Layout().InSync()[0], v).SizeGiB)
		return
	}
	disk, release := v.Export("")
	defer release()
	require.Equal(s, sizeGiB*gib, s.size(disk))
}

func (s *suite) expectKind(kind structs.Kind, err error) {
	s.Helper()
	require.True(s, structs.IsKind(err, kind), "want the kind %q, got %v", kind, err)
}

// imageFile returns a raw image whose first blocks have values.
func (s *suite) imageFile(values ...byte) *volume.File {
	var data []byte
	for _, value := range values {
		data = append(data, bytes.Repeat([]byte{value}, BlockSize)...)
	}
	f := &volume.File{Path: filepath.Join(s.TempDir(), "image"), Format: "raw"}
	require.NoError(s, os.WriteFile(f.Path, data, 0o600))
	return f
}

func (s *suite) attach() {
	info, err := s.cluster.Store(s.Copies[0]).Info(s.Context())
	require.NoError(s, err)
	require.True(s, info.Kind != "" && info.TotalGiB > 0 && info.FreeGiB <= info.TotalGiB, "%+v", info)

	v := s.create(volume.Source{})
	if s.Shared == nil {
		require.Equal(s, &volume.Found{ID: v.ID, SizeGiB: 1, Generation: 2}, s.found(s.Copies[0], v))
	}
	disk := v.Attach(s.Guest)
	require.Equal(s, string(v.ID), disk.ID)
	s.fill(disk, 1, 0, 2)
	require.Equal(s, disk, v.Connect(s.Guest))
	s.twice(v, "", Create(volume.Source{}))

	for _, host := range s.hosts() {
		s.cluster.Stop(host)
	}
	s.fill(disk, 3)
	s.expect(disk, 3, 0, 2)
	for _, host := range s.hosts() {
		s.cluster.Start(host)
	}
	v.Update(func(l *volumes.Layout) { l.Generation++ })
	require.Equal(s, disk, v.Connect(s.Guest))
	s.expect(disk, 3, 0, 2)

	v.Use()
	s.twice(v, s.Guest, Disconnect)
	if s.Shared == nil {
		require.Len(s, v.Layout().InSync(), len(s.Copies))
	}
	s.expect(v.Attach(s.Guest), 3, 0, 2)
	v.Detach(s.Guest)
	s.expectLastCopy(v, "", 3, 0, 2)

	v.Abandon()
	for _, host := range s.hosts() {
		s.twice(v, host, Delete)
		require.Nil(s, s.found(host, v))
	}
}

func (s *suite) image() {
	v := s.create(volume.Source{Image: s.imageFile(1, 0, 2)})
	// The host of the engine can write to a volume that no guest uses.
	disk := v.Connect(s.Copies[0])
	s.expect(disk, 1, 0, 2, 0)
	s.fill(disk, 3)
	s.twice(v, "", Disconnect)
	s.expectLastCopy(v, "", 3, 0, 2, 0)
}

func (s *suite) encryption() {
	passphrase := []byte("0123456789abcdef")
	image := s.imageFile(1, 2)
	v := s.cluster.Place(s.Copies...)
	v.Update(func(l *volumes.Layout) { l.Encrypted = true })
	s.twice(v, "", Create(volume.Source{Image: image, Passphrase: passphrase}))
	disk := v.Attach(s.Guest)
	if s.NoData {
		return
	}
	s.twice(v, "", Grow(2))
	disk.Encryption = &driver.VolumeEncryption{Format: "luks", Passphrase: passphrase}
	decrypted, err := qemuimg.DiskOf(disk)
	require.NoError(s, err)
	size, err := qemuimg.Size(s.Context(), decrypted)
	require.NoError(s, err)
	require.EqualValues(s, 2*gib, size)

	// Only the image is compared, because decrypting all of the volume takes long.
	decrypted.Node = qemuimg.Node{"driver": "raw", "size": 2 * BlockSize, "file": decrypted.Node}
	result := s.imageFile(0, 0)
	target, err := qemuimg.Image(result.Path, result.Format)
	require.NoError(s, err)
	require.NoError(s, qemuimg.Copy(s.Context(), decrypted, target, false))
	want, _ := os.ReadFile(image.Path)
	got, _ := os.ReadFile(result.Path)
	require.Equal(s, want, got)
}

func (s *suite) snapshots() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	s.fill(disk, 1, 1, 1)
	s.twice(v, "", Snapshot("first"))
	s.fill(disk, 0, 2, 2)
	s.twice(v, "", Snapshot("first"))
	s.twice(v, "", Snapshot("second"))
	s.fill(disk, 0, 0, 3)
	s.expectExport(v, "first", 1, 1, 1)

	moment, release := v.Export("")
	defer release()
	s.fill(disk, 4)
	s.twice(v, "", DeleteSnapshot("first"))
	s.expect(moment, 1, 2, 3)
	release()
	s.expectExport(v, "second", 1, 2, 2)
	s.expect(disk, 4, 2, 3)
	if !s.NoData {
		s.expectKind(structs.KindNotFound, v.Try("", Export("first")))
		s.expectKind(structs.KindNotFound, v.Try("", Revert("first")))
	}

	v.Detach(s.Guest)
	s.twice(v, "", Revert("second"))
	s.expectExport(v, "", 1, 2, 2)
	s.expectLastCopy(v, "second", 1, 2, 2)
	s.twice(v, "", DeleteSnapshot("second"))
	s.expectExport(v, "", 1, 2, 2)
}

func (s *suite) grow() {
	v := s.create(volume.Source{})
	s.twice(v, "", Grow(2))
	disk := v.Attach(s.Guest)
	s.fill(disk, 1)
	s.twice(v, "", Snapshot("small"))
	s.twice(v, "", Grow(3))
	s.twice(v, "", Grow(2))
	s.twice(v, "", func(ctx context.Context, store volume.Store, l *volumes.Layout) error {
		sizeGiB, err := store.Size(ctx, l)
		require.EqualValues(s, 3, sizeGiB, err)
		return err
	})
	s.expectSize(v, 3)
	if s.NoData {
		return
	}
	require.EqualValues(s, 3*gib, s.size(disk))
	Fill(s, disk, 3*gib-BlockSize, 2)
	Expect(s, disk, 3*gib-BlockSize, 2)

	v.Detach(s.Guest)
	s.twice(v, "", Revert("small"))
	disk = v.Attach(s.Guest)
	s.expect(disk, 1)
	Expect(s, disk, 3*gib-BlockSize, 0)
}

func (s *suite) clone() {
	source := s.create(volume.Source{})
	disk := source.Attach(s.Guest)
	s.fill(disk, 1, 1)
	s.twice(source, "", Snapshot("old"))
	s.fill(disk, 0, 2)

	clones := map[structs.SnapshotID]*Volume{"old": s.cluster.Place(s.Copies...), "": s.cluster.Place(s.Guest)}
	for id, v := range clones {
		l := v.Update(func(l *volumes.Layout) { l.SizeGiB = 2 })
		s.cluster.AllowRead(l.Engine, source.ID)
		s.twice(v, "", Create(volume.Source{Volume: source.Layout(), Snapshot: id}))
		s.expectSize(v, 2)
	}
	s.fill(disk, 3, 3)
	s.twice(source, "", DeleteSnapshot("old"))
	source.Detach(s.Guest)
	for _, host := range s.Copies {
		s.twice(source, host, Delete)
	}
	s.expectLastCopy(clones["old"], "", 1, 1, 0)
	s.expectLastCopy(clones[""], "", 1, 2, 0)
}

func (s *suite) generations() {
	v := s.create(volume.Source{})
	v.Attach(s.Guest)
	s.twice(v, "", Snapshot("kept"))
	old := v.Layout()
	v.Update(func(l *volumes.Layout) { l.Generation++ })
	s.twice(v, "", Fence)
	disk := v.Connect(s.Guest)
	s.fill(disk, 1)

	refuses := func(host structs.HostID, m Method) {
		s.Helper()
		if !s.NoData {
			s.cluster.Isolate(host, true)
			defer s.cluster.Isolate(host, false)
			s.cluster.Restart(host)
		}
		s.expectKind(structs.KindConflict, m(context.Background(), s.cluster.Store(host), old))
	}
	for _, m := range []Method{Create(volume.Source{}), Grow(2), Snapshot("new"), DeleteSnapshot("kept"),
		Revert("kept"), Export(""), Fence, Delete} {
		refuses(old.Engine, m)
	}
	refuses(s.Guest, Connect)
	s.expect(disk, 1)
}

// fence takes the volume from a host that does not learn of it.
func (s *suite) fence() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	s.fill(disk, 1)
	if !slices.Equal(s.hosts(), []structs.HostID{s.Guest}) {
		s.cluster.Stop(s.Guest)
	}
	v.Update(func(l *volumes.Layout) {
		l.Use()
		l.TakeOver(s.Copies[len(s.Copies)-1], 1)
	})
	if s.Shared != nil && s.Shared.CannotEvict {
		s.expectRefusedFence(v)
	}
	s.twice(v, "", Fence)
	if s.NoData {
		return
	}
	refused := sync.OnceFunc(s.startRefusedWrite(disk))
	if v.Layout().Engine == s.Guest { // the new user gets the same socket, which a late attempt would reach
		refused()
	}
	// The old guest has as much time as the new user needs.
	next := v.Connect(v.Layout().Engine)
	s.fill(next, 0, 2)
	s.expectExport(v, "", 1, 2)
	refused()
}

// startRefusedWrite begins to write zeros to the first block of a disk. The function that it returns
// ends the attempt, and checks that it has not succeeded.
func (s *suite) startRefusedWrite(disk *driver.Volume) (check func()) {
	ctx, cancel := context.WithCancel(s.Context())
	result := make(chan error, 1)
	go func() { result <- writeZeros(ctx, disk) }()
	return func() {
		cancel()
		require.Error(s, <-result, "a write of the old generation was acknowledged")
	}
}

// writeZeros makes one attempt to write the first block of a disk.
func writeZeros(ctx context.Context, disk *driver.Volume) error {
	conn, err := nbd.Dial(ctx, disk.NBD.Socket, disk.NBD.Export)
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Write(make([]byte, BlockSize), 0)
}
