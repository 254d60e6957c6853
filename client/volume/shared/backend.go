package shared

import (
	"context"
	"os"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Backend is a kind of storage. Its methods may be repeated after a crash at any point, and may run on
// two hosts at once. They may block beyond their context while the storage does not answer. Sizes are
// in bytes, and a snapshot id of "" stands for the volume itself.
type Backend interface {
	Adopter

	// Info describes the storage, and prepares it if this is its first use.
	Info(ctx context.Context) (*volumes.StoreInfo, error)
	// Identify returns StoreInfo.Shared and changes nothing. The result is also valid if the error
	// is sharedfs.ErrUnsafe.
	Identify(ctx context.Context) (string, error)

	// Size returns KindNotFound for a missing volume or snapshot.
	Size(ctx context.Context, id structs.VolumeID, snapshot structs.SnapshotID) (int64, error)
	// Disk returns how QEMU opens a volume or snapshot.
	Disk(ctx context.Context, id structs.VolumeID, snapshot structs.SnapshotID) (qemuimg.Disk, error)

	// Records returns the records of a volume by name, with all that any host has added before the call.
	Records(ctx context.Context, id structs.VolumeID) (map[string]string, error)
	// AddRecord adds a record atomically.
	AddRecord(ctx context.Context, id structs.VolumeID, name, value string) error
	// RemoveRecord removes a record. A missing one is success.
	RemoveRecord(ctx context.Context, id structs.VolumeID, name string) error
	// Claim calls start, which runs a daemon that inherits the files, and adds the record of its claim.
	// It returns the record's name: ClaimPrefix, followed by an id by which Evict finds the daemon.
	Claim(ctx context.Context, id structs.VolumeID, value string, start func(...*os.File) error) (string, error)
	// Evict returns nil when the daemon of a claim can no longer write.
	Evict(ctx context.Context, id structs.VolumeID, c Claim) error

	// Create makes a volume, which appears only when it is complete. If another host is faster, that
	// host's volume stays. Create removes what attempts of the same or a lower generation have left.
	Create(ctx context.Context, l *volumes.Layout, c Content) error
	// Grow enlarges a volume. It never shrinks one.
	Grow(ctx context.Context, id structs.VolumeID, size int64) error
	// Snapshot takes a snapshot unless it exists.
	Snapshot(ctx context.Context, l *volumes.Layout, snapshot structs.SnapshotID, w Writers) error
	// DeleteSnapshot removes a snapshot. A missing snapshot or volume is success.
	DeleteSnapshot(ctx context.Context, id structs.VolumeID, snapshot structs.SnapshotID) error
	// Delete removes whatever exists of a volume, with its snapshots and records.
	Delete(ctx context.Context, id structs.VolumeID) error
}

// Replacer is a Backend that can exchange the data of a volume at once. The volumes of other backends
// are reverted by writing through a daemon, which can be fenced.
type Replacer interface {
	// Replace gives a volume a new content. It calls check after it has begun, and gives up if that fails.
	Replace(ctx context.Context, l *volumes.Layout, c Content, check func() error) error
	// CancelReplace makes the calls of Replace fail that have begun in a lower generation, on any host.
	CancelReplace(ctx context.Context, l *volumes.Layout) error
}

// Content is the data that a volume is to have.
type Content struct {
	Size int64
	// Source and Snapshot, if set, name the data with which the volume begins. The rest is zeros. The
	// volume does not depend on them afterwards.
	Source   structs.VolumeID
	Snapshot structs.SnapshotID
	// Fill, if set, writes to the disk before it becomes the volume.
	Fill func(qemuimg.Disk) error
}

// Writers are the daemons that have a volume open.
type Writers struct {
	// Local is the daemon on this host, or "". The volume is its node RootNode.
	Local qsd.Daemon
	// Remote are the other hosts with a daemon.
	Remote []structs.HostID
	// Fixed, unless nil, may be called when their writes no longer change the snapshot.
	Fixed func()
}

// RootNode is the name of the block node that a daemon exports.
const RootNode = "root"
