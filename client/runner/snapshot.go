package runner

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const snapshotPrefix = "snapshot-"

// snapshotFile returns the path of the operation's snapshot, which exists until it is uploaded.
func (j *job) snapshotFile() string {
	return filepath.Join(j.r.cfg.Scratch, snapshotPrefix+string(j.work.Operation.ID))
}

// snapshotFormat returns qcow2 if the driver supports it, because such a file has only the used
// parts of the disk. Otherwise it returns raw.
func (j *job) snapshotFormat() string {
	j.r.mu.Lock()
	defer j.r.mu.Unlock()
	if slices.Contains(j.r.formats, "qcow2") {
		return "qcow2"
	}
	return "raw"
}

// stepSnapshot has the driver write the root disk to the snapshot file.
func stepSnapshot(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := os.MkdirAll(j.r.cfg.Scratch, 0o700); err != nil {
		return j.power(ctx), err
	}
	if _, err := os.Stat(j.snapshotFile()); err == nil { // made by an earlier attempt
		return j.power(ctx), nil
	}
	err := j.r.cfg.Driver.Snapshot(ctx, &driver.SnapshotRequest{InstanceRef: *j.ref(), Path: j.snapshotFile(),
		Format: j.snapshotFormat(), Quiesce: j.work.Instance.MustQuiesce()})
	if err != nil {
		_ = os.Remove(j.snapshotFile())
	}
	return j.power(ctx), err
}

// snapshotSize returns the bytes of the disk in the snapshot file. That is the flavor's size, unless
// the flavor has none or the disk is larger.
func (j *job) snapshotSize() int64 {
	size := j.work.Instance.Flavor.RootGiB << 30
	f, err := os.Open(j.snapshotFile())
	if err != nil {
		return size
	}
	defer func() { _ = f.Close() }()
	var header struct { // of qcow2
		Magic [4]byte
		_     [20]byte
		Size  int64
	}
	if j.snapshotFormat() == "raw" {
		header.Size, _ = f.Seek(0, io.SeekEnd)
	} else if binary.Read(f, binary.BigEndian, &header) != nil || string(header.Magic[:]) != "QFI\xfb" {
		return size
	}
	return max(size, header.Size)
}

// stepUpload uploads the snapshot file. It removes the file after success and after an error that
// is not retried.
func stepUpload(ctx context.Context, j *job) (instances.PowerState, error) {
	err := j.r.cfg.Upload(ctx, j.work.Operation.Args.NewImageID, j.snapshotFormat(), j.snapshotFile(),
		j.snapshotSize())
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
