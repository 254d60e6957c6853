package storetest

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// BlockSize is the size of the blocks of Fill and Expect.
const BlockSize = 4096

// timeout is long, because the machine may be busy.
const timeout = 2 * time.Minute

// Volume does for one volume what the servers and the agents would.
type Volume struct {
	ID      structs.VolumeID
	t       testing.TB
	cluster *Cluster
}

// Method is a call of a store.
type Method func(context.Context, volume.Store, *volumes.Layout) error

// Place records a volume of 1 GiB with copies on hosts, and its engine on the first. A volume in
// shared storage has no copies.
func (c *Cluster) Place(hosts ...structs.HostID) *Volume {
	l := volumes.Layout{ID: structs.VolumeID(uuid.New().String()), SizeGiB: 1, Generation: 2, Engine: hosts[0]}
	for _, host := range hosts {
		l.Copies = append(l.Copies, volumes.Copy{HostID: host})
	}
	if l.Shared = c.shared; l.Shared != "" {
		l.Copies = nil
	}
	c.Add(l)
	return &Volume{ID: l.ID, t: c.t, cluster: c}
}

// Layout returns the present layout.
func (v *Volume) Layout() *volumes.Layout { return v.cluster.Layout(v.ID) }

// Update changes the layout.
func (v *Volume) Update(change func(*volumes.Layout)) *volumes.Layout {
	return v.cluster.Update(v.ID, change)
}

// Try calls a method once, with the present layout. A host of "" is that of the engine.
func (v *Volume) Try(host structs.HostID, m Method) error {
	l := v.Layout()
	if host == "" {
		host = l.Engine
	}
	s := v.cluster.Store(host)
	if s == nil {
		return structs.Errorf(structs.KindUnavailable, "the agent of host %s is not running", host)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return m(ctx, s, l)
}

// Must calls a method until it succeeds, but fails the test if the error does not ask for that.
func (v *Volume) Must(host structs.HostID, m Method) {
	v.t.Helper()
	for began := time.Now(); ; <-time.After(20 * time.Millisecond) {
		generation := v.Layout().Generation
		err := v.Try(host, m)
		again := structs.IsKind(err, structs.KindUnavailable) || v.Layout().Generation != generation
		if err == nil || !again || time.Since(began) > timeout {
			require.NoError(v.t, err)
			return
		}
	}
}

// Use sets the hosts that may use the volume. One of them gets the engine of a shared volume.
func (v *Volume) Use(hosts ...structs.HostID) {
	v.Update(func(l *volumes.Layout) {
		l.Use(hosts...)
		if v.cluster.EngineAtGuest && len(hosts) == 1 && len(l.Copies) == 1 && l.Engine != hosts[0] {
			l.Engine = hosts[0]
			l.Generation++
		}
		if l.Shared != "" && len(hosts) > 0 && !slices.Contains(hosts, l.Engine) {
			l.TakeOver(hosts[0], 1)
		}
	})
}

// Abandon changes the layout to the one with which all hosts delete the volume.
func (v *Volume) Abandon() {
	v.Update(func(l *volumes.Layout) {
		last := volumes.Layout{ID: l.ID, Generation: l.Generation + 1, Shared: l.Shared}
		if l.Shared != "" {
			last.Engine = l.Engine
		}
		*l = last
	})
}

// Connect connects a host that may use the volume.
func (v *Volume) Connect(host structs.HostID) (disk *driver.Volume) {
	v.t.Helper()
	v.Must(host, func(ctx context.Context, s volume.Store, l *volumes.Layout) (err error) {
		disk, err = s.Connect(ctx, l)
		return err
	})
	return disk
}

// Attach makes a host the only user, and connects it.
func (v *Volume) Attach(host structs.HostID) *driver.Volume {
	v.t.Helper()
	v.Use(host)
	return v.Connect(host)
}

// Detach ends Attach.
func (v *Volume) Detach(host structs.HostID) {
	v.t.Helper()
	v.Use()
	v.Must(host, Disconnect)
}

// Export returns the disk of a snapshot, or with "" of the present data.
func (v *Volume) Export(id structs.SnapshotID) (disk *driver.Volume, release func()) {
	v.t.Helper()
	v.Must("", func(ctx context.Context, s volume.Store, l *volumes.Layout) (err error) {
		disk, release, err = s.Export(ctx, l, id)
		return err
	})
	return disk, release
}

// Create returns the call of Store.Create.
func Create(from volume.Source) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error { return s.Create(ctx, l, from) }
}

// Grow returns the call of Store.Grow.
func Grow(sizeGiB int64) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error { return s.Grow(ctx, l, sizeGiB) }
}

// Snapshot returns the call of Store.Snapshot.
func Snapshot(id structs.SnapshotID) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error { return s.Snapshot(ctx, l, id) }
}

// DeleteSnapshot returns the call of Store.DeleteSnapshot.
func DeleteSnapshot(id structs.SnapshotID) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error {
		return s.DeleteSnapshot(ctx, l, id)
	}
}

// Revert returns the call of Store.Revert.
func Revert(id structs.SnapshotID) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error { return s.Revert(ctx, l, id) }
}

// Export returns the call of Store.Export, followed by the release.
func Export(id structs.SnapshotID) Method {
	return func(ctx context.Context, s volume.Store, l *volumes.Layout) error {
		_, release, err := s.Export(ctx, l, id)
		if err == nil {
			release()
		}
		return err
	}
}

// Connect is the call of Store.Connect.
func Connect(ctx context.Context, s volume.Store, l *volumes.Layout) error {
	_, err := s.Connect(ctx, l)
	return err
}

// Disconnect is the call of Store.Disconnect.
func Disconnect(ctx context.Context, s volume.Store, l *volumes.Layout) error {
	return s.Disconnect(ctx, l)
}

// Fence is the call of Store.Fence.
func Fence(ctx context.Context, s volume.Store, l *volumes.Layout) error { return s.Fence(ctx, l) }

// Delete is the call of Store.Delete.
func Delete(ctx context.Context, s volume.Store, l *volumes.Layout) error { return s.Delete(ctx, l) }

// WithDisk calls f with a connection to an NBD disk. Like a guest, it connects again and repeats f if
// the connection is lost, and fails the test if the server answers with an error.
func WithDisk(t testing.TB, disk *driver.Volume, f func(*nbd.Conn) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for ; ; <-time.After(20 * time.Millisecond) {
		conn, err := nbd.Dial(ctx, disk.NBD.Socket, disk.NBD.Export)
		if err == nil {
			err = f(conn)
			conn.Close()
		}
		if _, answered := err.(nbd.Errno); err == nil || answered || ctx.Err() != nil {
			require.NoError(t, err)
			return
		}
	}
}

// Fill writes a block of one value.
func Fill(t testing.TB, disk *driver.Volume, offset int64, value byte) {
	t.Helper()
	WithDisk(t, disk, func(c *nbd.Conn) error { return c.Write(bytes.Repeat([]byte{value}, BlockSize), offset) })
}

// Expect checks that a block has one value.
func Expect(t testing.TB, disk *driver.Volume, offset int64, value byte) {
	t.Helper()
	block := make([]byte, BlockSize)
	WithDisk(t, disk, func(c *nbd.Conn) error { return c.Read(block, offset) })
	if bytes.Count(block, []byte{value}) != BlockSize {
		t.Fatalf("the block at %d begins with %v, want all bytes %d", offset, block[:4], value)
	}
}
