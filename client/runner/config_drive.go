package runner

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ConfigDrives stores the config drives of a host.
type ConfigDrives interface {
	// Get returns the path of an instance's drive. It creates the drive if there is none, or if fresh
	// is set. password is for the guest's administrator; "" for none.
	Get(ctx context.Context, ins *instances.Instance, password string, fresh bool) (string, error)
	// Rescue creates a second drive, with the password of a rescue system, and returns its path.
	Rescue(ctx context.Context, ins *instances.Instance, password string) (string, error)
	// RemoveRescue removes that drive, if there is one.
	RemoveRescue(id structs.InstanceID) error
	// Offer permits the destination of a migration to fetch the drive, if there is one.
	Offer(id structs.InstanceID, m structs.MigrationID) error
	// Fetch copies the drive from the host at the RPC address addr. KindNotFound: it offers none.
	Fetch(ctx context.Context, addr string, req instances.DisksRequest) error
	// Remove removes all drives of an instance.
	Remove(id structs.InstanceID) error
}

// definesGuest are the steps that pass the specification of the guest to the driver, with the path
// of its config drive.
var definesGuest = map[instances.StepName]bool{
	instances.StepSpawn: true, instances.StepStart: true, instances.StepReboot: true, instances.StepRebuild: true,
	instances.StepImport: true, instances.StepDiscard: true, instances.StepReturn: true,
	instances.StepPrepare: true, instances.StepRollback: true,
}

// forcesDrive reports whether every guest gets a config drive, because the host has no metadata service.
func (r *Runner) forcesDrive() bool { return r.cfg.ConfigDrives != nil && r.switches != nil }

// hasDrive reports whether the instance has a config drive.
func (r *Runner) hasDrive(ins *instances.Instance) bool {
	return r.cfg.ConfigDrives != nil &&
		(ins.ConfigDrive || r.forcesDrive() || ins.ImageProps["img_config_drive"] == "mandatory")
}

// prepareDrive provides the config drive for a step. A new root disk gets a new drive. A migration
// copies the drive, because the guest may have it mounted, and nothing else has its password.
func (j *job) prepareDrive(ctx context.Context, step instances.StepName) (err error) {
	ins, op, drives := j.work.Instance, j.work.Operation, j.r.cfg.ConfigDrives
	if !j.r.hasDrive(ins) {
		return nil
	}
	fresh := step == instances.StepSpawn || step == instances.StepRebuild
	switch step {
	case instances.StepRescue:
		j.drive, err = drives.Rescue(ctx, ins, j.password)
		return err
	case instances.StepExport, instances.StepCheckSource:
		return drives.Offer(ins.ID, op.MigrationID)
	case instances.StepImport, instances.StepPrepare:
		if j.sameHost() || j.imported(ctx) {
			break
		}
		err = drives.Fetch(ctx, j.work.Peer, instances.DisksRequest{HostID: op.SourceID, InstanceID: ins.ID,
			MigrationID: op.MigrationID})
		if fresh = structs.IsKind(err, structs.KindNotFound); err != nil && !fresh {
			return err
		}
	}
	if definesGuest[step] {
		j.drive, err = drives.Get(ctx, ins, j.password, fresh)
	}
	return err
}

// dropDrive removes the config drive after the guest has left the host: it can have passwords.
func (j *job) dropDrive() error {
	if j.r.cfg.ConfigDrives == nil {
		return nil
	}
	return j.r.cfg.ConfigDrives.Remove(j.work.Instance.ID)
}

// dropRescueDrive removes the drive of a rescue that has ended. If that fails, dropDrive does.
func (j *job) dropRescueDrive() {
	if !j.r.hasDrive(j.work.Instance) {
		return
	}
	if err := j.r.cfg.ConfigDrives.RemoveRescue(j.work.Instance.ID); err != nil {
		j.r.cfg.Logger.Warn("config drive of a rescue not removed", "instance_id", j.work.Instance.ID, "error", err)
	}
}
