package runner

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
)

// definesGuest are the steps that pass the specification of the guest to the driver, with the path
// of its config drive.
var definesGuest = map[instances.StepName]bool{
	instances.StepSpawn: true, instances.StepStart: true, instances.StepReboot: true, instances.StepRebuild: true,
	instances.StepRescue: true, instances.StepImport: true, instances.StepDiscard: true, instances.StepReturn: true,
	instances.StepPrepare: true, instances.StepRollback: true,
}

// configDrive returns the path of the config drive of an instance, or "" if it has none. The drive
// is what the instance was when it was built or rebuilt.
func (r *Runner) configDrive(ctx context.Context, ins *instances.Instance, password string,
	step instances.StepName) (string, error) {
	if r.cfg.ConfigDrive == nil || !ins.ConfigDrive && ins.ImageProps["img_config_drive"] != "mandatory" {
		return "", nil
	}
	return r.cfg.ConfigDrive(ctx, ins, password, makesDrive[step])
}

// makesDrive are the steps before which the host has no drive of the instance, or an outdated one.
var makesDrive = map[instances.StepName]bool{
	instances.StepSpawn: true, instances.StepRebuild: true, instances.StepImport: true, instances.StepPrepare: true,
}

// dropDrive removes the config drive after the guest has left the host: it can have passwords.
func (j *job) dropDrive() error {
	if j.r.cfg.RemoveConfigDrive == nil {
		return nil
	}
	return j.r.cfg.RemoveConfigDrive(j.work.Instance.ID)
}
