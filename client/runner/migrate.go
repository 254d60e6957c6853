package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// This file has the steps of operations with two hosts. The steps of the source and of the
// destination usually run in different processes, so they share only the operation's record and the
// exported files.

// Disks in transit are in scratch/move-INSTANCE/export-MIGRATION and import-MIGRATION. The
// instance's directory can be removed as a whole when its guest is destroyed, and the migration's
// id keeps the files of an earlier migration apart.
const (
	movePrefix   = "move-"
	manifestFile = "complete" // exists in the directory of an export once all of its files are written
)

func moveDir(scratch string, id structs.InstanceID) string {
	return filepath.Join(scratch, movePrefix+string(id))
}

// ExportDir returns the directory in which the source host of a migration puts the instance's disks
// for the destination to fetch.
func ExportDir(scratch string, id structs.InstanceID, m structs.MigrationID) string {
	return filepath.Join(moveDir(scratch, id), "export-"+string(m))
}

// Exported returns the files that a migration has exported, or an error of KindNotFound if the
// export does not exist or is incomplete.
func Exported(scratch string, id structs.InstanceID, m structs.MigrationID) ([]string, error) {
	for _, s := range []string{string(id), string(m)} {
		if s != filepath.Base(s) || s == ".." || s == "." {
			return nil, structs.Errorf(structs.KindInvalid, "invalid id %q (want a single path element)", s)
		}
	}
	dir := ExportDir(scratch, id, m)
	if _, err := os.Stat(filepath.Join(dir, manifestFile)); err != nil {
		return nil, structs.Errorf(structs.KindNotFound, "no disks are exported for migration %s", m)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, structs.Errorf(structs.KindInternal, "read the exported disks of migration %s: %w", m, err)
	}
	var files []string
	for _, e := range entries {
		if e.Type().IsRegular() && e.Name() != manifestFile {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files, nil
}

// RemoveMoved removes an export or import directory, and the instance's directory above it if that
// is empty then.
func RemoveMoved(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	_ = os.Remove(filepath.Dir(dir)) // fails if the other host of the migration is on the same agent
	return nil
}

func (j *job) exportDir() string {
	return ExportDir(j.r.cfg.Scratch, j.work.Instance.ID, j.work.Operation.MigrationID)
}

func (j *job) importDir() string {
	return filepath.Join(moveDir(j.r.cfg.Scratch, j.work.Instance.ID), "import-"+string(j.work.Operation.MigrationID))
}

// sameHost reports whether source and destination are one host.
func (j *job) sameHost() bool {
	return j.work.Operation.SourceID == j.work.Operation.DestID
}

// specOf returns the guest's specification with one of the migration's two flavors.
func (j *job) specOf(flavor *instances.Flavor) *driver.InstanceSpec {
	w, ins := j.work, *j.work.Instance
	ins.Flavor = *flavor
	w.Instance = &ins
	s := j.r.withPorts(SpecOf(w))
	s.InstanceRef, s.ConfigDrivePath, s.Volumes = *j.ref(), j.drive, j.volumes
	s.HostID = string(j.work.Operation.HostID)
	return s
}

func (j *job) migration() (*instances.Migration, error) {
	if j.work.Migration == nil {
		return nil, structs.Errorf(structs.KindInternal, "operation %s has no migration record", j.work.Operation.ID)
	}
	return j.work.Migration, nil
}

// stepExport has the driver write the guest's disks to the export directory. The manifest file is
// written last: without it the export is incomplete and is made again.
func stepExport(ctx context.Context, j *job) (instances.PowerState, error) {
	dir := j.exportDir()
	done := filepath.Join(dir, manifestFile)
	if _, err := os.Stat(done); err == nil || j.sameHost() {
		return instances.PowerShutdown, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return instances.PowerShutdown, err
	}
	if err := j.supplySecrets(ctx, j.spec()); err != nil {
		return j.power(ctx), err
	}
	err := diskspace.GuardFreeing(ctx, dir, func(ctx context.Context) error {
		_, err := j.r.cfg.Driver.ExportDisks(ctx, &driver.MigrateRequest{InstanceRef: *j.ref(), DiskDir: dir})
		return err
	})
	if err != nil {
		return j.power(ctx), err
	}
	return instances.PowerShutdown, os.WriteFile(done, nil, 0o600)
}

// stepImport fetches the disks from the source host and defines the guest with the migration's new
// flavor. It does not start the guest. On a resize within one host it only changes the flavor.
func stepImport(ctx context.Context, j *job) (instances.PowerState, error) {
	m, err := j.migration()
	if err != nil {
		return instances.PowerNoState, err
	}
	spec := j.specOf(&m.NewFlavor)
	if j.sameHost() {
		spec.OperationID = string(m.ID) // a revert is another operation, and must name this call
		return instances.PowerShutdown, j.r.cfg.Driver.Resize(ctx, spec)
	}
	dir := j.importDir()
	if j.imported(ctx) { // by an earlier attempt: the source may have removed its copy since
		return instances.PowerShutdown, RemoveMoved(dir)
	}
	export := instances.DisksRequest{HostID: m.SourceID, InstanceID: m.InstanceID, MigrationID: m.ID}
	if err := j.r.cfg.Fetch(ctx, j.work.Peer, export, dir); err != nil {
		return instances.PowerNoState, err
	}
	if err := j.r.cfg.Driver.ImportDisks(ctx, &driver.MigrateRequest{
		InstanceRef: *j.ref(), Spec: spec, DiskDir: dir}); err != nil {
		return instances.PowerNoState, err
	}
	export.Release = true
	if err := errors.Join(RemoveMoved(dir), j.r.cfg.Fetch(ctx, j.work.Peer, export, dir)); err != nil {
		// Not fatal: the end of the migration removes them, or SweepScratch does.
		j.r.cfg.Logger.Warn("transferred disks not removed", "migration_id", m.ID, "error", err)
	}
	return instances.PowerShutdown, nil
}

// imported reports whether the driver has already defined the guest for this operation.
func (j *job) imported(ctx context.Context) bool {
	st, err := j.r.cfg.Driver.Inspect(ctx, string(j.work.Instance.ID))
	return err == nil && st.OperationID == string(j.work.Operation.ID)
}

// stepBoot starts the guest on the destination, unless the instance was stopped before the
// migration.
func stepBoot(ctx context.Context, j *job) (instances.PowerState, error) {
	m, err := j.migration()
	if err != nil {
		return instances.PowerNoState, err
	}
	if m.PriorVM == instances.VMStopped {
		return instances.PowerShutdown, nil
	}
	if err := j.supplySecrets(ctx, j.specOf(&m.NewFlavor)); err != nil {
		return j.power(ctx), err
	}
	if err := j.r.cfg.Driver.Start(ctx, j.ref()); err != nil {
		return j.power(ctx), err
	}
	return instances.PowerRunning, nil
}

// stepDiscard removes the guest and its disks from the destination. On a resize within one host it
// restores the old flavor and the old disks instead.
func stepDiscard(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := RemoveMoved(j.importDir()); err != nil {
		return instances.PowerNoState, err
	}
	if !j.sameHost() {
		return stepDestroy(ctx, j)
	}
	m, err := j.migration()
	if err != nil {
		return instances.PowerNoState, err
	}
	spec := j.specOf(&m.OldFlavor)
	own := spec.OperationID + "/discard" // the driver ignores a second call with the same operation id
	spec.OperationID = own
	if err := j.r.cfg.Driver.Stop(ctx, &driver.StopRequest{InstanceRef: spec.InstanceRef}); err != nil {
		return j.power(ctx), err
	}
	spec.OperationID = string(m.ID)
	if err := j.r.cfg.Driver.RevertResize(ctx, spec); !errors.Is(err, driver.ErrNotSupported) {
		return instances.PowerShutdown, err
	}
	spec.OperationID, spec.RootGiB = own, max(spec.RootGiB, m.NewFlavor.LocalRootGiB()) // disks cannot shrink
	return instances.PowerShutdown, j.r.cfg.Driver.Resize(ctx, spec)
}

// stepReturn removes the export and starts the guest on the source again, unless the instance was
// stopped before the migration.
func stepReturn(ctx context.Context, j *job) (instances.PowerState, error) {
	if err := RemoveMoved(j.exportDir()); err != nil {
		return j.power(ctx), err
	}
	m, err := j.migration()
	if err != nil {
		return j.power(ctx), err
	}
	if m.PriorVM == instances.VMStopped && j.power(ctx) != instances.PowerRunning { // an operator may have started it
		return instances.PowerShutdown, nil
	}
	spec := j.specOf(&m.OldFlavor)
	if operation.Of(j.work.Operation.Kind).Reverts && j.hasOtherVolumes(ctx) {
		if err := j.r.cfg.Driver.Redefine(ctx, spec); err != nil {
			return j.power(ctx), err
		}
	}
	if err := j.supplySecrets(ctx, spec); err != nil {
		return j.power(ctx), err
	}
	return startOrRecover(ctx, j, spec)
}

// stepVerify succeeds if this host has the guest that remains after a resize. If the hypervisor has
// lost only its definition, the guest is defined again.
func stepVerify(ctx context.Context, j *job) (instances.PowerState, error) {
	m, err := j.migration()
	if err != nil {
		return instances.PowerNoState, err
	}
	st, err := j.r.cfg.Driver.Inspect(ctx, string(m.InstanceID))
	if errors.Is(err, driver.ErrNotFound) {
		flavor := &m.NewFlavor
		if j.work.Operation.HostID == m.SourceID {
			flavor = &m.OldFlavor
		}
		st, err = j.r.Recover(ctx, j.specOf(flavor), j.work)
	}
	if err != nil {
		return instances.PowerNoState, fmt.Errorf("the other guest was kept, because this one cannot be found: %w", err)
	}
	if st.Damage != "" {
		return instances.PowerNoState, structs.Errorf(structs.KindNotFound,
			"the other guest was kept, because this one is damaged: %s", st.Damage)
	}
	return instances.PowerState(st.Power), nil
}

// stepForget destroys the source's copy of the guest.
func stepForget(ctx context.Context, j *job) (instances.PowerState, error) {
	if !j.sameHost() {
		return stepDestroy(ctx, j)
	}
	err := j.r.cfg.Driver.ConfirmResize(ctx, j.ref())
	if err != nil && !errors.Is(err, driver.ErrNotSupported) && !errors.Is(err, driver.ErrNotFound) {
		return j.power(ctx), err
	}
	return j.power(ctx), RemoveMoved(j.exportDir())
}

// migrateRequest returns the argument of the driver's live migration methods.
func (j *job) migrateRequest() (*driver.MigrateRequest, error) {
	m, err := j.migration()
	if err != nil {
		return nil, err
	}
	op := j.work.Operation
	return &driver.MigrateRequest{InstanceRef: *j.ref(), Spec: j.specOf(&m.NewFlavor), Destination: m.DestAddr,
		BlockMigration: op.Args.BlockMigration,
		CheckData:      op.Data}, nil
}

// checkStep returns a step that asks the driver on one host whether a live migration is possible.
// The operation passes the driver's check data on to the other host.
func checkStep(call func(driver.Driver, context.Context,
	*driver.MigrateRequest) (*driver.MigrateCheck, error)) stepFunc {
	return func(ctx context.Context, j *job) (instances.PowerState, error) {
		req, err := j.migrateRequest()
		if err != nil {
			return instances.PowerNoState, err
		}
		if trust := j.r.cfg.TrustPeers; trust != nil {
			trust(ctx)
		}
		c, err := call(j.r.cfg.Driver, ctx, req)
		if err != nil {
			return instances.PowerNoState, err
		}
		if !c.OK {
			return instances.PowerNoState, structs.Errorf(structs.KindConflict, "the guest cannot be migrated live: %s",
				c.Reason)
		}
		j.data = c.Data
		return instances.PowerNoState, nil
	}
}

func stepPrepare(ctx context.Context, j *job) (instances.PowerState, error) {
	req, err := j.migrateRequest()
	if err != nil {
		return instances.PowerNoState, err
	}
	if err := j.fetchKernel(ctx); err != nil {
		return instances.PowerNoState, structs.Errorf(structs.KindConflict, "%w", err)
	}
	req.Spec.Kernel, req.Spec.Ramdisk = j.kernel, j.ramdisk
	if j.migrationNeedsImage() {
		if req.Spec.Image, err = j.get(ctx, j.work.Image); err != nil {
			return instances.PowerNoState, err
		}
	}
	j.r.withPorts(req.Spec) // fetching may have taken long
	return instances.PowerNoState, j.r.cfg.Driver.PrepareMigration(ctx, req)
}

// migrationNeedsImage reports whether the destination of a live migration gets the instance's image. No
// hypervisor copies a CD. A base is of use only if it has the data that the root disk was made of.
func (j *job) migrationNeedsImage() bool {
	img := j.work.Image
	return img != nil && (img.DiskFormat == "iso" ||
		j.r.capabilities().MigrationNeedsImage && img.SHA512 == j.work.Instance.ImageSHA512)
}

// pollPause is the interval at which the runner polls the driver where the driver sends no event.
const pollPause = 200 * time.Millisecond

// stepMigrate moves the running guest to the destination. After a restart of the agent the driver
// may still be migrating (ErrConflict), or may have finished (ErrNotFound). In the second case the
// step succeeds, and the destination's next step verifies that the guest has arrived.
func stepMigrate(ctx context.Context, j *job) (instances.PowerState, error) {
	req, err := j.migrateRequest()
	if err != nil {
		return instances.PowerNoState, err
	}
	signal := j.work.Operation.Signal
	for {
		progress, err := j.r.cfg.Driver.LiveMigrate(ctx, req)
		switch {
		case err == nil:
			if err := j.waitMigrated(ctx, progress); err != nil {
				return instances.PowerNoState, err
			}
			return instances.PowerNoState, j.dropDrive()
		case errors.Is(err, driver.ErrNotFound):
			return instances.PowerNoState, j.dropDrive()
		case !errors.Is(err, driver.ErrConflict):
			return j.power(ctx), err
		}
		if st, ierr := j.r.cfg.Driver.Inspect(ctx, string(j.work.Instance.ID)); ierr == nil &&
			(st.Power == driver.PowerShutdown || st.Power == driver.PowerCrashed) {
			return instances.PowerState(st.Power), err
		}
		j.sendSignal(ctx, signal)
		if signal == instances.SignalAbort { // stepHalt waits for the abort and reports its result
			return instances.PowerNoState, structs.Errorf(structs.KindConflict, "the live migration was aborted")
		}
		select {
		case signal = <-j.signals:
		case <-time.After(pollPause):
			signal = ""
		case <-ctx.Done():
			return instances.PowerNoState, err
		}
	}
}

// waitMigrated waits for the end of a live migration. Meanwhile it records the progress and sends
// the operation's signals to the driver.
func (j *job) waitMigrated(ctx context.Context, progress <-chan *driver.MigrateProgress) error {
	defer j.r.setProgress(j.work.Instance.ID, nil)
	j.sendSignal(ctx, j.work.Operation.Signal)
	for {
		select {
		case p, ok := <-progress:
			switch {
			case !ok:
				return structs.Errorf(structs.KindUnavailable, "the driver stopped reporting the migration")
			case p.Done && p.Err != "":
				return structs.Errorf(structs.KindConflict, "the live migration failed: %s", p.Err)
			case p.Done:
				return nil
			}
			j.r.setProgress(j.work.Instance.ID, &instances.MigrationProgress{
				MemoryTotal: p.MemoryTotal, MemoryRemaining: p.MemoryRemaining,
				DiskTotal: p.DiskTotal, DiskRemaining: p.DiskRemaining})
		case s := <-j.signals:
			j.sendSignal(ctx, s)
		case <-ctx.Done():
			// After the deadline stepHalt aborts the migration. If the agent is stopping, the
			// migration continues without it.
			return ctx.Err()
		}
	}
}

// sendSignal sends an operation's signal to the driver. It only logs an error: the driver refuses a
// signal that comes before the migration has started or after it has ended.
func (j *job) sendSignal(ctx context.Context, s instances.MigrationSignal) {
	var err error
	switch s {
	case instances.SignalAbort:
		err = j.r.cfg.Driver.AbortMigration(ctx, j.ref())
	case instances.SignalForceComplete:
		err = j.r.cfg.Driver.ForceCompleteMigration(ctx, j.ref())
	}
	if err != nil {
		j.r.cfg.Logger.Warn("live migration signal refused", "instance_id", j.work.Instance.ID, "signal", s, "error",
			err)
	}
}

// stepHalt aborts a live migration and waits until it has ended. If the guest has already moved to
// the destination, the outcome says so and the operation continues forward.
func stepHalt(ctx context.Context, j *job) (instances.PowerState, error) {
	for {
		err := j.r.cfg.Driver.AbortMigration(ctx, j.ref())
		if err != nil {
			break // no migration is running any more
		}
		select {
		case <-time.After(pollPause):
		case <-ctx.Done():
			return instances.PowerNoState, ctx.Err()
		}
	}
	st, err := j.r.cfg.Driver.Inspect(ctx, string(j.work.Instance.ID))
	if errors.Is(err, driver.ErrNotFound) {
		j.completed = true
		return instances.PowerNoState, nil
	}
	if err != nil {
		return instances.PowerNoState, err
	}
	return instances.PowerState(st.Power), nil
}

// stepRollback has the destination's driver stop waiting for the guest. If the guest has already
// arrived, it is kept, and the operation continues forward.
func stepRollback(ctx context.Context, j *job) (instances.PowerState, error) {
	req, err := j.migrateRequest()
	if err != nil {
		return instances.PowerNoState, err
	}
	switch err = j.r.cfg.Driver.RollbackMigration(ctx, req); {
	case errors.Is(err, driver.ErrConflict):
		if _, missing := j.r.cfg.Driver.Inspect(ctx, req.InstanceID); missing != nil { // another conflict
			return instances.PowerNoState, err
		}
		j.completed = true
		return instances.PowerNoState, nil
	case err != nil:
		return instances.PowerNoState, err
	}
	return instances.PowerNoState, j.dropDrive()
}

// stepArrive completes a live migration on the destination.
func stepArrive(ctx context.Context, j *job) (instances.PowerState, error) {
	req, err := j.migrateRequest()
	if err != nil {
		return instances.PowerNoState, err
	}
	if err := j.r.cfg.Driver.FinishMigration(ctx, req); err != nil {
		return instances.PowerNoState, err
	}
	return j.power(ctx), nil
}

// setProgress records the progress of a live migration; nil removes it.
func (r *Runner) setProgress(id structs.InstanceID, p *instances.MigrationProgress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p == nil {
		delete(r.progress, id)
		return
	}
	r.progress[id] = p
}

// Progress returns the progress of an instance's live migration, or nil if none is running or the
// driver has not reported any.
func (r *Runner) Progress(id structs.InstanceID) *instances.MigrationProgress {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.progress[id]
}
