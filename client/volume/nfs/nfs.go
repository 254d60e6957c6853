// Package nfs is the volume store for a directory that all hosts have mounted: NFS, CephFS, Gluster,
// or any other file system whose fcntl locks hold across hosts.
//
//	kilonova-id                    identifies the storage
//	volumes/ID/data                the volume, a sparse raw file
//	volumes/ID/snapshot.ID/        has data, or data.qcow2 if it was copied while in use
//	volumes/ID/generation.N        records of package shared
//	volumes/ID/claim.RANDOM
//	volumes/ID/draft.*, trash.*    directories that are being written or removed
//	unmanaged.d/                   files that can become volumes
//
// A file system cannot shut a host out. Instead each daemon holds a lock on its claim, and fencing
// waits until that lock is free: because the daemon has ended, or the file server has given its host
// up. A host that finds itself left out of the newest generation ends its daemon.
//
// NFS caches names and attributes, but checks them when a file or directory is opened. So the store
// opens a directory before it looks for a name that another host may have changed. It never changes
// the owner of a file, so it works with root_squash.
package nfs

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	gib = 1 << 30

	pollInterval = 2 * time.Second

	idFile     = "kilonova-id"
	volumesDir = "volumes"
)

// Config configures a store.
type Config struct {
	// Dir is the shared directory. It must exist, and all hosts must write to it as the same user.
	Dir string
	// ReserveGiB is the free space below which the store accepts no new volume and copies no snapshot, if
	// that is more than the file system's own reserve.
	ReserveGiB int64

	// RunDir is described at shared.Config.
	RunDir string
	HostID structs.HostID
	Logger hclog.Logger
}

// New returns a store, which the caller must close. It does not touch Dir.
func New(cfg Config) (*shared.Store, error) {
	return newStore(&directory{cfg: cfg, poll: pollInterval, step: func() error { return nil }})
}

func newStore(d *directory) (store *shared.Store, err error) {
	if d.cfg.Dir == "" {
		return nil, structs.Errorf(structs.KindInvalid, "a volume store of kind nfs needs a directory")
	}
	if d.cfg.Dir, err = filepath.Abs(d.cfg.Dir); err != nil {
		return nil, err
	}
	return shared.New(d, shared.Config{RunDir: d.cfg.RunDir, HostID: d.cfg.HostID, Logger: d.cfg.Logger,
		PollInterval: d.poll, PollAlways: true, Step: d.step})
}

// directory implements shared.Backend and shared.Replacer.
type directory struct {
	cfg  Config
	poll time.Duration
	step func() error // called before each change
	// identified is set once the id was read. A directory that loses its id was unmounted, and must not
	// get a new one.
	identified atomic.Bool
}

var _ shared.Replacer = (*directory)(nil)

// Identify implements shared.Backend.
func (d *directory) Identify(context.Context) (string, error) {
	revalidate(d.cfg.Dir)
	text, err := os.ReadFile(filepath.Join(d.cfg.Dir, idFile))
	if err != nil {
		return "", structs.Errorf(structs.KindUnavailable, "cannot identify the storage (is it mounted?): %w", err)
	}
	id := string(bytes.TrimSpace(text))
	if id == "" {
		return "", structs.Errorf(structs.KindUnavailable, "the file %s in %s is empty", idFile, d.cfg.Dir)
	}
	d.identified.Store(true)
	return id, checkMount(d.cfg.Dir)
}

// Info implements shared.Backend.
func (d *directory) Info(ctx context.Context) (*volumes.StoreInfo, error) {
	id, err := d.Identify(ctx)
	if errors.Is(err, fs.ErrNotExist) && !d.identified.Load() {
		if err := d.prepare(); err != nil {
			return nil, structs.Errorf(structs.KindUnavailable, "cannot prepare the storage (is it mounted, and "+
				"writable for the user to whom the server maps this host's agent?): %w", err)
		}
		id, err = d.Identify(ctx)
	}
	if err != nil {
		return nil, err
	}
	total, free, err := diskspace.Of(d.cfg.Dir)
	if err != nil {
		return nil, err
	}
	reserve := diskspace.ReserveOr(total, d.cfg.ReserveGiB*gib)
	return &volumes.StoreInfo{Kind: "nfs", Shared: id, TotalGiB: total / gib, FreeGiB: max(free-reserve, 0) / gib}, nil
}

// prepare gives the directory an id, unless another host is faster.
func (d *directory) prepare() error {
	if err := ignoreExisting(os.Mkdir(filepath.Join(d.cfg.Dir, volumesDir), 0o700)); err != nil {
		return err
	}
	return ignoreExisting(publish(filepath.Join(d.cfg.Dir, idFile), rand.Text()+"\n"))
}

// checkSpace returns KindNoCapacity unless a copy of a file fits beside the reserve.
func (d *directory) checkSpace(path string) error {
	space, err := diskspace.Measure(d.cfg.Dir)
	if err != nil {
		return err
	}
	if err := space.Check(diskspace.Allocated(path), d.cfg.ReserveGiB*gib); err != nil {
		return structs.Errorf(structs.KindNoCapacity, "%s has only its reserve left: %w", d.cfg.Dir, err)
	}
	return nil
}
