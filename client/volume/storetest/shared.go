package storetest

import (
	"errors"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// Shared describes stores that share their storage.
type Shared struct {
	// OpenFull returns stores whose storage has no room.
	OpenFull Open
	// CannotEvict says that Fence fails while a host that was left out still runs its daemon.
	CannotEvict bool
	// OneWriterSnapshots says that a snapshot is refused while another host has the volume connected.
	OneWriterSnapshots bool
	// KeepsSnapshots says that the snapshots of an unmanaged volume stay with its data.
	KeepsSnapshots bool
}

var sharedTests = map[string]func(*suite){
	"two hosts": (*suite).twoHosts, "killed daemon": (*suite).killedDaemon, "return": (*suite).hostReturns,
	"busy guest": (*suite).busyGuest, "hold on two hosts": (*suite).holdOnTwoHosts,
	"delete": (*suite).deleteShared, "wrong storage": (*suite).wrongStorage, "full storage": (*suite).fullStorage,

	"move in create": (*suite).moveInCreate, "move in snapshot": (*suite).moveInSnapshot,
	"move in revert": (*suite).moveInRevert, "move in connect": (*suite).moveInConnect,
}

// other returns the host that has no guest at first.
func (s *suite) other() structs.HostID { return s.Copies[1] }

// daemon returns the daemon through which a host uses a volume.
func (s *suite) daemon(host structs.HostID, v *Volume) qsd.Daemon {
	_, runDir := s.cluster.Dirs(host)
	return qsd.Daemon(filepath.Join(runDir, string(v.ID)))
}

// expectRefusedFence checks that the guest's host, whose agent is stopped, cannot be fenced. It then
// starts that agent, which must let go although no server tells it to.
func (s *suite) expectRefusedFence(v *Volume) {
	for _, m := range []Method{Fence, Connect, Delete} {
		err := v.Try("", m)
		s.expectKind(structs.KindUnavailable, err)
		require.ErrorContains(s, err, "host "+string(s.Guest))
	}
	s.cluster.Isolate(s.Guest, true)
	s.cluster.Start(s.Guest)
	v.Must("", Fence)
}

func (s *suite) twoHosts() {
	v := s.create(volume.Source{})
	first := v.Attach(s.Guest)
	s.fill(first, 1)
	old := v.Layout()
	v.Use(s.Guest, s.other())
	second := v.Connect(s.other())
	require.NoError(s, Fence(s.Context(), s.cluster.Store(s.Guest), old), "the layout from before the host has joined")
	s.fill(second, 0, 2)
	s.expect(first, 1, 2)
	s.fill(first, 3)
	s.expect(second, 3, 2)

	v.Must("", Grow(2)) // both hosts replace their daemons, and one may have to try again
	v.Must("", Grow(2))
	require.EqualValues(s, 2*gib, s.size(first))
	require.EqualValues(s, 2*gib, s.size(second))
	if s.Shared.OneWriterSnapshots {
		s.expectKind(structs.KindConflict, v.Try("", Snapshot("both")))
	} else {
		s.twice(v, "", Snapshot("both"))
		s.fill(second, 0, 4)
		s.expectExport(v, "both", 3, 2)
	}

	// The host that stays keeps its daemon, and so its guest's connection.
	conn, err := nbd.Dial(s.Context(), second.NBD.Socket, second.NBD.Export)
	require.NoError(s, err)
	defer conn.Close()
	v.Use(s.other())
	require.Equal(s, second, v.Connect(s.other()))
	require.Error(s, writeZeros(s.Context(), first))
	require.NoError(s, conn.Write(make([]byte, BlockSize), BlockSize))
	s.expect(second, 3, 0)
}

func (s *suite) killedDaemon() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	kill := func() {
		p := s.daemon(s.Guest, v).Process()
		require.NoError(s, errors.Join(p.Kill(), p.Release()))
	}
	s.fill(disk, 1)
	kill()
	s.fill(disk, 0, 2)

	// The next agent needs no layout to do the same.
	s.cluster.Stop(s.Guest)
	kill()
	s.cluster.Start(s.Guest)
	s.expect(disk, 1, 2)
}

// hostReturns gives a volume back to a host that has missed its eviction.
func (s *suite) hostReturns() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	s.fill(v.Attach(s.other()), 1)
	v.Detach(s.other())
	require.Equal(s, disk, v.Attach(s.Guest))
	s.fill(disk, 0, 2)
	s.expect(disk, 1, 2)
}

func (s *suite) deleteShared() {
	v := s.create(volume.Source{Image: s.imageFile(1)})
	v.Must("", Snapshot("kept"))
	v.Attach(s.Guest)
	require.NotNil(s, s.found(s.Guest, v))
	bare := &volumes.Layout{ID: v.ID, Generation: v.Layout().Generation}
	require.NoError(s, Delete(s.Context(), s.cluster.Store(s.Guest), bare))
	require.False(s, s.daemon(s.Guest, v).Running())
	s.expect(v.Attach(s.other()), 1)

	v.Abandon()
	s.twice(v, "", Delete)
	s.expectKind(structs.KindNotFound, v.Try("", Connect))
	s.expectKind(structs.KindNotFound, v.Try("", Export("kept")))
}

func (s *suite) wrongStorage() {
	v := s.create(volume.Source{Image: s.imageFile(1)})
	v.Must("", Snapshot("kept"))
	v.Attach(s.Guest)
	wrong, store := v.Layout(), s.cluster.Store(s.Guest)
	wrong.Shared = "other"
	for _, m := range []Method{Create(volume.Source{}), Grow(2), Snapshot("new"), DeleteSnapshot("kept"),
		Revert("kept"), Export(""), Connect, Fence, Delete} {
		err := m(s.Context(), store, wrong)
		s.expectKind(structs.KindUnavailable, err)
		require.ErrorContains(s, err, "is it mounted")
	}
	s.expectKind(structs.KindUnavailable, s.cluster.Place(s.Guest).Try("", Create(volume.Source{Volume: wrong})))
	require.NoError(s, Disconnect(s.Context(), store, wrong))
	require.False(s, s.daemon(s.Guest, v).Running())
	s.expectExport(v, "kept", 1)
}

func (s *suite) fullStorage() {
	full := NewCluster(s, s.Shared.OpenFull, s.Guest)
	info, err := full.Store(s.Guest).Info(s.Context())
	require.NoError(s, err)
	require.Zero(s, info.FreeGiB)
	v := full.Place(s.Guest)
	s.expectKind(structs.KindNoCapacity, v.Try("", Create(volume.Source{Image: s.imageFile(1)})))
	s.expectKind(structs.KindNotFound, v.Try("", Connect))
}

// busyGuest writes with QEMU's own client while a snapshot is taken and the daemon is replaced twice.
// No write may fail or get lost, and the snapshot must have the blocks up to one point in their order.
func (s *suite) busyGuest() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	stop := s.startWriter(disk)
	v.Must("", Snapshot("busy"))
	require.NoError(s, s.daemon(s.Guest, v).Kill())
	v.Must("", Grow(2))
	v.Must("", Grow(3))
	count := stop()
	require.Equal(s, count, s.writtenBlocks(disk, count))
	snapshot, release := v.Export("busy")
	defer release()
	require.Positive(s, s.writtenBlocks(snapshot, count))
}
