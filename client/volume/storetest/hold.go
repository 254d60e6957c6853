package storetest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// holdOn holds the writes of a volume on a host, or with "" on that of its engine.
func (s *suite) holdOn(v *Volume, host structs.HostID, id structs.SnapshotID,
	limit time.Duration) (release func() error) {
	s.Helper()
	v.Must(host, func(ctx context.Context, store volume.Store, l *volumes.Layout) (err error) {
		release, err = store.(volume.Holder).Hold(ctx, l, id, limit)
		return err
	})
	return release
}

func snapshotHeld(id structs.SnapshotID) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error {
		return s.(volume.Holder).SnapshotHeld(ctx, l, id, func() {})
	}
}

// heldWriter connects to a disk. The function that it returns requires that no write is acknowledged, on that
// connection or a new one.
func (s *suite) heldWriter(disk *driver.Volume) (requireHeld func()) {
	ctx, cancel := context.WithCancel(s.Context())
	old, err := nbd.Dial(ctx, disk.NBD.Socket, disk.NBD.Export)
	require.NoError(s, err)
	return func() {
		defer old.Close()
		defer time.AfterFunc(500*time.Millisecond, cancel).Stop()
		defer cancel()
		require.Error(s, old.Write(make([]byte, BlockSize), gib/2))
		fresh, cancel := context.WithTimeout(s.Context(), 500*time.Millisecond)
		defer cancel()
		conn, err := nbd.Dial(fresh, disk.NBD.Socket, disk.NBD.Export)
		if err == nil {
			defer conn.Close()
			err = conn.Write(make([]byte, BlockSize), gib/2)
		}
		require.Error(s, err)
	}
}

func (s *suite) hold() {
	v := s.create(volume.Source{})
	require.NoError(s, s.holdOn(v, "", "idle", timeout)())
	if s.NoData {
		return
	}
	disk := v.Attach(s.Guest)
	s.fill(disk, 1)
	requireHeld := s.heldWriter(disk)
	release := s.holdOn(v, "", "held", timeout)
	v.Must("", snapshotHeld("held"))
	requireHeld()
	require.NoError(s, release())
	s.fill(disk, 2)
	s.expectExport(v, "held", 1)

	// Nothing but the limit ends this hold, and a guest that reconnects loses no write.
	stop := s.startWriter(disk)
	release = s.holdOn(v, "", "expired", 300*time.Millisecond)
	count := stop()
	Fill(s, disk, BlockSize, 3)
	require.ErrorContains(s, release(), "not held to the end")
	require.Equal(s, count, s.writtenBlocks(disk, count))
}

func (s *suite) holdOnTwoHosts() {
	v := s.create(volume.Source{})
	v.Use(s.Guest, s.other())
	v.Connect(s.Guest)
	far := v.Connect(s.other())
	s.fill(far, 1)
	requireHeld := s.heldWriter(far)
	first, second := s.holdOn(v, s.Guest, "held", timeout), s.holdOn(v, s.other(), "held", timeout)
	requireHeld()
	if !s.Shared.OneWriterSnapshots {
		v.Must("", snapshotHeld("held"))
	}
	require.NoError(s, errors.Join(first(), second()))
	s.fill(far, 2)
	if !s.Shared.OneWriterSnapshots {
		s.expectExport(v, "held", 1)
	}
}

func (s *suite) crashInHold() {
	v := s.create(volume.Source{})
	disk := v.Attach(s.Guest)
	s.eachStep(func(n byte, crash crasher) {
		id := structs.SnapshotID(fmt.Sprint(n))
		s.fill(disk, n)
		crash(v, "", func(ctx context.Context, store volume.Store, l *volumes.Layout) error {
			release, err := store.(volume.Holder).Hold(ctx, l, id, timeout)
			if err != nil {
				return err
			}
			return errors.Join(snapshotHeld(id)(ctx, store, l), release())
		}, func() { s.fill(disk, 0, n) })
		s.fill(disk, 255)
		s.expectExport(v, id, n)
		v.Must("", DeleteSnapshot(id))
	})
}
