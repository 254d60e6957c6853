package runner

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const snapshotPrefix = "snapshot-"

// snapshotFile returns the path of the operation's snapshot, which exists until it is uploaded.
func (j *job) snapshotFile() string {
	return filepath.Join(j.r.cfg.Scratch, snapshotPrefix+string(j.work.Operation.ID))
}

// snapshotFormat returns the first format that the driver supports. qcow2 comes before raw because such a
// file has only the used parts of the disk.
func (j *job) snapshotFormat() string {
	for _, format := range []string{"qcow2", "raw", "vhdx", "vhd", "vmdk", "vdi"} {
		if slices.Contains(j.r.capabilities().ImageFormats, format) {
			return format
		}
	}
	return "raw"
}

// stepAwaitSnapshots keeps a stopped guest off until the snapshots of its volumes are taken.
func stepAwaitSnapshots(ctx context.Context, j *job) (instances.PowerState, error) {
	for i := range j.work.Volumes {
		if !j.r.cfg.Volumes.AwaitJobs(ctx, &j.work.Volumes[i]) {
			return instances.PowerShutdown, ctx.Err()
		}
	}
	return instances.PowerShutdown, nil
}

// stepSnapshot has the driver write the root disk to the snapshot file.
func stepSnapshot(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := os.MkdirAll(j.r.cfg.Scratch, 0o700); err != nil {
		return j.power(ctx), err
	}
	if _, err := os.Stat(j.snapshotFile()); err == nil { // made by an earlier attempt
		return j.power(ctx), nil
	}
	if j.work.Instance.Encrypted() {
		if j.work.ImageKey == nil {
			return j.power(ctx), structs.Errorf(structs.KindNotFound, "image %s was deleted meanwhile",
				j.work.Operation.Args.NewImageID)
		}
		if err := j.supplySecrets(ctx, j.spec()); err != nil {
			return j.power(ctx), err
		}
	}
	err := diskspace.Guard(ctx, j.r.cfg.Scratch, func(ctx context.Context) error {
		return j.r.cfg.Driver.Snapshot(ctx, &driver.SnapshotRequest{InstanceRef: *j.ref(), Path: j.snapshotFile(),
			Format: j.snapshotFormat(), Quiesce: j.work.Instance.MustQuiesce(), Key: string(j.work.ImageKey)})
	})
	if err != nil {
		_ = os.Remove(j.snapshotFile())
	}
	return j.power(ctx), err
}

// snapshotSize returns the bytes of the disk in the snapshot file. That is the flavor's size, unless
// the flavor has none or the disk is larger.
func (j *job) snapshotSize() int64 {
	size := j.work.Instance.Flavor.RootGiB << 30
	info, length, err := j.inspectSnapshot()
	if j.snapshotFormat() == "raw" { // a guest can write any header to a raw disk
		return max(size, length)
	}
	if err != nil || info.Formats[0] != j.snapshotFormat() {
		return size
	}
	return max(size, info.VirtualSize)
}

// inspectSnapshot returns the header and the length of the snapshot file.
func (j *job) inspectSnapshot() (inspect.Info, int64, error) {
	f, err := os.Open(j.snapshotFile())
	if err != nil {
		return inspect.Info{}, 0, err
	}
	defer func() { _ = f.Close() }()
	length, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return inspect.Info{}, 0, err
	}
	info, err := inspect.Inspect(f, length)
	return info, length, err
}

// upload sends the snapshot file to the servers, unless the driver has ignored its key.
func (j *job) upload(ctx context.Context) error {
	if j.work.Instance.Encrypted() {
		info, _, err := j.inspectSnapshot()
		if err != nil {
			return err
		}
		if !info.Encrypted {
			return structs.Errorf(structs.KindNotSupported, "the driver has not encrypted the snapshot")
		}
	}
	return j.r.cfg.Upload(ctx, j.work.Operation.Args.NewImageID, j.snapshotFormat(), j.snapshotFile(),
		j.snapshotSize())
}

// stepUpload uploads the snapshot file. It removes the file after success and after an error that
// is not retried.
func stepUpload(ctx context.Context, j *job) (instances.PowerState, error) {
	err := j.upload(ctx)
	if err == nil {
		return j.power(ctx), os.Remove(j.snapshotFile())
	}
	if errors.Is(err, os.ErrNotExist) {
		err = structs.Errorf(structs.KindNotFound, "the snapshot file does not exist any more: %w", err)
	}
	if _, _, retryable := classify(err); !retryable {
		_ = os.Remove(j.snapshotFile())
	}
	return j.power(ctx), err
}

// scratchAge is the age at which SweepScratch removes a file. It is longer than the deadline of any
// step that uses one.
const scratchAge = 24 * time.Hour

// SweepScratch removes old snapshots and disks from the scratch directory. Files are left there if,
// for example, their instance was deleted during the upload.
func SweepScratch(dir string, now time.Time) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, e := range entries {
		info, err := e.Info()
		ours := func(prefix string) bool { return strings.HasPrefix(e.Name(), prefix) }
		if err != nil || !slices.ContainsFunc([]string{snapshotPrefix, movePrefix, frozenPrefix}, ours) ||
			now.Sub(info.ModTime()) < scratchAge {
			continue
		}
		errs = append(errs, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return errors.Join(errs...)
}
