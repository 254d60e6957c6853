package volume

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	// copyTimeout limits a job that copies data, which takes hours for a large volume. jobTimeout limits
	// the others.
	copyTimeout = 12 * time.Hour
	jobTimeout  = 30 * time.Minute
	// savedTimeout is that of backups of instances. Such a job ends much sooner if it makes no progress.
	savedTimeout = 7 * 24 * time.Hour
	// retryFor is how long a job is tried again after its first failure.
	retryFor = time.Minute
)

// Copier moves data between image files and the disks of a store. A Store that has no real data
// implements it. For other stores the agent uses qemu-img.
type Copier interface {
	// Formats returns the formats of the files that Write takes.
	Formats() []string
	Write(ctx context.Context, from File, to *driver.Volume) error
	Read(ctx context.Context, from *driver.Volume, to File) error
	// Copy writes all of a disk to one of another store, and flushes that.
	Copy(ctx context.Context, from, to *driver.Volume) error
}

type qemuCopier struct{}

func (qemuCopier) Formats() []string { return []string{"qcow2", "raw"} }

func (qemuCopier) Write(ctx context.Context, from File, to *driver.Volume) error {
	return qemuimg.Write(ctx, from.Path, from.Format, to)
}

func (qemuCopier) Read(ctx context.Context, from *driver.Volume, to File) error {
	return qemuimg.Read(ctx, from, to.Path, to.Format)
}

func (qemuCopier) Copy(ctx context.Context, from, to *driver.Volume) error {
	source, err := qemuimg.DiskOf(from)
	if err != nil {
		return err
	}
	target, err := qemuimg.DiskOf(to)
	if err != nil {
		return err
	}
	return qemuimg.Copy(ctx, source, target, false) // an earlier attempt may have written other data
}

func copierOf(s Store) Copier {
	if c, ok := s.(Copier); ok {
		return c
	}
	return qemuCopier{}
}

// hasData is false for a store that only simulates its volumes.
func hasData(s Store) bool { return copierOf(s) == Copier(qemuCopier{}) }

// runJob executes the job of a volume's assignment, if it has one, and reports its outcome. A job that
// the cluster has withdrawn is cancelled and not reported.
func (a *Agent) runJob(e *entry) {
	a.mu.Lock()
	as := e.assignment
	if as == nil || as.Job == nil || e.hasDone(as) {
		a.mu.Unlock()
		return
	}
	timeout := jobTimeout
	if as.Job.Copies() {
		timeout = copyTimeout
	}
	if as.Job.Saved != nil {
		timeout = savedTimeout
	}
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	e.job, e.cancel = as.Job.Number, cancel
	a.mu.Unlock()

	o := volumes.Outcome{VolumeID: as.ID, Job: as.Job.Number}
	err := a.retryJob(ctx, e, &o)
	a.mu.Lock()
	e.job, e.cancel = 0, nil
	a.mu.Unlock()
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	if err != nil {
		a.cfg.Logger.Warn("volume job failed", "job", as.Job.Kind, "volume_id", as.ID, "error", err)
		if o.Error = structs.Errorf(structs.KindOf(err), "%s", err); ctx.Err() != nil {
			o.Error.Kind = structs.KindTimeout
		}
	}
	a.finish(e, o)
}

// retryable has the kinds of errors after which a job is tried again. A conflict means that a newer
// layout is on its way.
var retryable = []structs.Kind{structs.KindUnavailable, structs.KindTimeout, structs.KindConflict}

// retryJob makes attempts at a job, each with the newest layout. It writes a result to o.
func (a *Agent) retryJob(ctx context.Context, e *entry, o *volumes.Outcome) error {
	var firstFailure time.Time
	backoff := wait.Backoff{Min: minPause, Max: maxPause}
	for {
		as, _ := a.current(e)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := a.attempt(ctx, e, as, o)
		if !slices.Contains(retryable, structs.KindOf(err)) {
			return err
		}
		if firstFailure.IsZero() {
			firstFailure = time.Now()
		} else if time.Since(firstFailure) > retryFor {
			return err
		}
		backoff.Sleep(ctx)
	}
}

func (a *Agent) attempt(ctx context.Context, e *entry, as *volumes.Assignment, o *volumes.Outcome) error {
	s, err := a.store(as.Store)
	if err != nil {
		return err
	}
	j, l := as.Job, &as.Layout
	if j.Copies() {
		select {
		case a.copying <- struct{}{}:
			defer func() { <-a.copying }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	switch j.Kind {
	case volumes.JobCreate, volumes.JobCreateFromChain:
		return a.create(ctx, s, e, as)
	case volumes.JobCreateFromSaved:
		return a.createFromSaved(ctx, s, e, as)
	case volumes.JobSave:
		return a.save(ctx, s, as)
	case volumes.JobDelete:
		return s.Delete(ctx, l)
	case volumes.JobGrow:
		return s.Grow(ctx, l, j.SizeGiB)
	case volumes.JobMeasure:
		o.SizeGiB, err = s.Size(ctx, l)
		return err
	case volumes.JobSnapshot:
		return s.Snapshot(ctx, l, j.SnapshotID)
	case volumes.JobHeldSnapshot:
		return a.heldSnapshot(ctx, as, j)
	case volumes.JobManage, volumes.JobUnmanage, volumes.JobManageSnapshot:
		return a.manage(ctx, as)
	case volumes.JobDeleteSnapshot:
		return s.DeleteSnapshot(ctx, l, j.SnapshotID)
	case volumes.JobRevert:
		if err = s.Revert(ctx, l, j.SnapshotID); structs.IsKind(err, structs.KindNotFound) {
			return structs.Errorf(structs.KindInvalid, "%w", err) // which says that the volume is unchanged
		}
		return err
	case volumes.JobReimage, volumes.JobRestore, volumes.JobRestoreChain:
		return a.overwrite(ctx, s, e, as)
	case volumes.JobUpload, volumes.JobBackup:
		return a.upload(ctx, s, as)
	case volumes.JobMove:
		return a.move(ctx, as)
	}
	return structs.Errorf(structs.KindNotSupported, "this host cannot %s: upgrade it", j.Kind)
}

func (a *Agent) create(ctx context.Context, s Store, e *entry, as *volumes.Assignment) error {
	j, from := as.Job, Source{Volume: as.Source, Snapshot: as.Job.SnapshotID, Passphrase: as.Passphrase}
	if j.SourceID != "" && as.Source == nil {
		return structs.Errorf(structs.KindInvalid, "volume %s was deleted before it was copied", j.SourceID)
	}
	if j.ImageID != "" && j.BackupID == "" {
		file, release, err := a.fetch(ctx, s, as.Image)
		if err != nil {
			return err
		}
		defer release()
		from.Image = &file
	}
	if err := s.Create(ctx, &as.Layout, from); err != nil || j.BackupID == "" {
		return err
	}
	return a.overwrite(ctx, s, e, as)
}

// fetch returns an image as a file that a store can take. img is nil if it was deleted.
func (a *Agent) fetch(ctx context.Context, s Store, img *images.Image) (File, func(), error) {
	if img == nil {
		return File{}, nil, structs.Errorf(structs.KindInvalid, "the image was deleted before the host fetched it")
	}
	file, release, err := a.cfg.Image(ctx, img, copierOf(s).Formats())
	if err != nil || file == nil {
		return File{}, release, err
	}
	return File{file.Path, file.Format}, release, nil
}

// overwrite writes the image of a job to a volume that no guest uses. A backup has the volume's bytes
// as they were, so it is not encrypted again.
func (a *Agent) overwrite(ctx context.Context, s Store, e *entry, as *volumes.Assignment) error {
	return whileConnected(ctx, s, e, as, func(disk *driver.Volume) error {
		if as.Job.BackupID == "" {
			disk = encrypted(disk, as)
		}
		return a.write(ctx, s, disk, as.Image, as.Increments...)
	})
}

// whileConnected calls use with the disk of a volume that no guest uses.
func whileConnected(ctx context.Context, s Store, e *entry, as *volumes.Assignment,
	use func(*driver.Volume) error) error {
	e.connection.Lock()
	defer e.connection.Unlock()
	e.idle = false
	disk, err := s.Connect(ctx, &as.Layout)
	if err != nil {
		return err
	}
	if err := use(disk); err != nil {
		return err // the next pass disconnects
	}
	return s.Disconnect(ctx, &as.Layout)
}

// write writes an image to a disk, and then the increments of a backup.
func (a *Agent) write(ctx context.Context, s Store, to *driver.Volume, img *images.Image,
	increments ...*images.Image) error {
	file, release, err := a.fetch(ctx, s, img)
	if err != nil {
		return err
	}
	defer release()
	if err := copierOf(s).Write(ctx, file, to); err != nil || len(increments) == 0 || !hasData(s) {
		return err
	}
	return a.applyIncrements(ctx, file, increments, to)
}

// Reimage writes an image to a volume of a guest that is powered off.
func (a *Agent) Reimage(ctx context.Context, d *volumes.GuestDisk, img *images.Image) error {
	disk, err := a.Disk(ctx, d)
	if err != nil {
		return err
	}
	return a.write(ctx, a.stores[d.Store].Store, disk, img)
}

// upload copies a volume or snapshot to the image of a job.
func (a *Agent) upload(ctx context.Context, s Store, as *volumes.Assignment) error {
	switch {
	case as.Image == nil || as.Image.Status == images.ImageDeleted:
		return structs.Errorf(structs.KindInvalid, "image %s was deleted before its data was uploaded", as.Job.ImageID)
	case as.Image.HasData(): // by an earlier attempt
		return nil
	case as.Backup != nil && hasData(s):
		return a.backUp(ctx, s, as)
	}
	f, err := a.scratch(as.Image.ID)
	if err != nil {
		return err
	}
	defer discard(f)
	file := File{f.Name(), as.Image.DiskFormat}
	disk, release, err := s.Export(ctx, &as.Layout, as.Job.SnapshotID)
	if err != nil {
		return err
	}
	err = a.fillScratch(ctx, func(ctx context.Context) error { return copierOf(s).Read(ctx, disk, file) })
	release()
	if err != nil {
		return err
	}
	return a.cfg.Upload(ctx, as.Image.ID, file.Format, file.Path, as.SizeGiB<<30)
}

// scratch returns an empty file for the data of an image. The caller must discard it.
func (a *Agent) scratch(id structs.ImageID) (*os.File, error) {
	if err := os.MkdirAll(a.cfg.Scratch, 0o700); err != nil {
		return nil, err
	}
	// The prefix makes the runner remove the file if this process is killed.
	return os.OpenFile(filepath.Join(a.cfg.Scratch, "snapshot-"+string(id)), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
}

// fillScratch runs work that writes to files of scratch. It is KindNoCapacity if they reach the disk's reserve.
func (a *Agent) fillScratch(ctx context.Context, work func(context.Context) error) error {
	err := diskspace.Guard(ctx, a.cfg.Scratch, work)
	if full, ok := errors.AsType[*diskspace.FullError](err); ok {
		return structs.Errorf(structs.KindNoCapacity, "the host has no room for a copy of the volume: %w", full)
	}
	return err
}

func discard(f *os.File) {
	_ = f.Close()
	_ = os.Remove(f.Name())
}
