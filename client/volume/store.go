// Package volume keeps the volumes of a host. The Agent follows the assignments from the servers and
// calls a Store for everything that touches data.
package volume

import (
	"context"
	"errors"
	"net"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Store keeps the data of volumes. Ids and generations are in the cluster's state before a call.
//
// Every method may be repeated with the same arguments, also by a new process after a crash at any
// point, and then finishes the work or finds it done. Errors have a kind: KindConflict for a
// generation lower than one that the store has seen, KindNoCapacity for a full disk, KindNotFound
// for missing data, KindUnavailable if another attempt may succeed. After a timeout the result is
// unknown.
//
// Methods may be called concurrently, also for one volume, but only one of Create, Grow, Snapshot,
// DeleteSnapshot and Revert runs for a volume at a time. These are called on the host of the
// volume's engine, and take effect on all copies that are in sync.
type Store interface {
	// Info returns what the store can do and how full it is.
	Info(ctx context.Context) (*volumes.StoreInfo, error)
	// Create makes the volume with the data of from. The rest reads as zeros, unless it is encrypted.
	Create(ctx context.Context, l *volumes.Layout, from Source) error
	// Delete stops this host's processes of the volume and removes the data that this host has,
	// with all snapshots. If the host is in l.Hosts and has no copy in l, only the data is removed. A
	// missing volume is success. The data in a shared store is removed only if l.Engine is this host.
	Delete(ctx context.Context, l *volumes.Layout) error
	// Grow makes the volume at least sizeGiB large. When it returns, connected disks have that size.
	Grow(ctx context.Context, l *volumes.Layout, sizeGiB int64) error
	// Size returns the size of the volume in GiB. It is called on the host of the volume's engine.
	Size(ctx context.Context, l *volumes.Layout) (int64, error)
	// Snapshot records the data as of one point in the order of writes. Guests continue to run.
	Snapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error
	// DeleteSnapshot removes a snapshot. Volumes that were made from it keep their data. A missing
	// snapshot is success.
	DeleteSnapshot(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error
	// Revert gives a volume that no guest uses the data of its newest snapshot. After KindNotFound and
	// KindInvalid the volume is unchanged.
	Revert(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) error
	// Connect makes the volume usable on this host, which is the engine's or one of l.Hosts. It sets
	// the ID and the kind of the result. The result stays the same for all generations, and stays
	// usable until Disconnect, even while the agent is not running. It is called again with each
	// new layout.
	Connect(ctx context.Context, l *volumes.Layout) (*driver.Volume, error)
	// Disconnect ends Connect. A volume that is not connected is success.
	Disconnect(ctx context.Context, l *volumes.Layout) error
	// Fence returns nil when no writer with a lower generation can have a write acknowledged any
	// more. Connect does not return before that either.
	Fence(ctx context.Context, l *volumes.Layout) error
	// Export gives this host read access to a snapshot, or with "" to the volume as of one moment.
	// It is called on the host of the volume's engine. The caller must call release.
	Export(ctx context.Context, l *volumes.Layout, id structs.SnapshotID) (disk *driver.Volume, release func(),
		err error)
	// List returns the volumes of which this host has data or processes.
	List(ctx context.Context) ([]Found, error)
}

// Replicator is a Store whose volumes need work on several hosts.
type Replicator interface {
	Store
	// Follow tells the store the newest layout of a volume in which this host is, or just was,
	// involved. It does not block. The store then fences its copy, starts, replaces or stops its
	// engine, and rebuilds stale copies.
	Follow(l *volumes.Layout)
	// Serve handles a connection that the store of another host has opened with Cluster.Dial, and
	// closes it. The identity of the peer is verified; everything that it sends is not.
	Serve(ctx context.Context, peer structs.HostID, conn net.Conn)
	// Close stops the store's goroutines. Processes that serve guests continue.
	Close()
}

// Tracker is a Store that notes which parts of a volume are written, so that a backup need not read the rest.
type Tracker interface {
	// ExportChanges is Export of the volume as of one moment, which it names mark. If it knows, it says
	// where the data may differ from that of the moment named since. It may forget older moments.
	ExportChanges(ctx context.Context, l *volumes.Layout, since, mark string) (disk *driver.Volume,
		changes *Changes, release func(), err error)
}

// Shortcutter is a Store whose fastest data paths lack abilities of a plain NBD export: it lends files to the
// hypervisor, or hides holes from it.
type Shortcutter interface {
	// Offer names the instance whose hypervisor may have the files of a volume, or with "" none. It does not block, and
	// takes effect with the next Follow.
	Offer(id structs.VolumeID, borrower structs.InstanceID)
	// KeepPlain takes the files back, and keeps them until release is called. With holes the export also reports holes.
	// After an error the store goes on trying, and the caller must still call release.
	KeepPlain(ctx context.Context, l *volumes.Layout, holes bool) (release func(), err error)
	// Path says whether the files of an offered volume are lent.
	Path(id structs.VolumeID) volumes.Path
}

// ErrStillLent says that a hypervisor has not given the files of a volume back.
var ErrStillLent = errors.New("its guest has not given the files back")

// Changes are the parts of a disk that may have changed. A nil *Changes stands for all of it.
type Changes struct {
	Extents []Extent // sorted and disjoint
}

// Extent is a range of bytes.
type Extent struct{ Offset, Length int64 }

// Cluster connects a Replicator to the servers and to other hosts.
type Cluster interface {
	// Layout returns the present layout of a volume in which this host is involved, or that is the
	// source of one. Other volumes are KindNotFound.
	Layout(ctx context.Context, id structs.VolumeID) (*volumes.Layout, error)
	// MayRead returns nil if the peer has the job to create a volume from the data of this one.
	MayRead(ctx context.Context, peer structs.HostID, id structs.VolumeID) error
	// ChangeCopies commits a change and returns the new layout; see volumes.Layout.Change.
	ChangeCopies(ctx context.Context, c *volumes.CopyChange) (*volumes.Layout, error)
	// Dial opens an encrypted connection to the store with the same name on another host. It has no
	// deadlines; it ends with ctx, and when either agent ends.
	Dial(ctx context.Context, host structs.HostID) (net.Conn, error)
}

// Source is the data of a new volume. The zero value is none.
type Source struct {
	// Image is a file on this host. It is written through the encryption, if the volume has one.
	Image *File
	// Volume is a volume in a store with the same name, on any host. Its data is copied as it is,
	// from Snapshot, or with "" as of one moment. It is not larger than the new volume.
	Volume   *volumes.Layout
	Snapshot structs.SnapshotID
	// Passphrase is the key of an encrypted volume. Never log it.
	Passphrase []byte
}

// File is a disk image.
type File struct {
	Path   string
	Format string // raw or qcow2
}

// Found is a volume of which a store has something.
type Found struct {
	ID         structs.VolumeID
	SizeGiB    int64 // 0 if the host has no copy
	Generation uint64
}
