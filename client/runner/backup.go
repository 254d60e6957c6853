package runner

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// stepSave does not back up a guest that should run and is off, as after a reboot of the host. That would delay
// its start.
func stepSave(ctx context.Context, j *job) (instances.PowerState, error) {
	if j.work.Instance.Power == instances.PowerRunning && j.power(ctx) == instances.PowerShutdown {
		return instances.PowerShutdown, structs.Errorf(structs.KindConflict, "the guest has stopped meanwhile")
	}
	return instances.PowerNoState, j.r.cfg.Backups.Save(ctx, j.specWithSizes(), j.work.Instance.MustQuiesce())
}

// stepCheckBackup keeps a restore that cannot complete from overwriting disks. Those of a new instance, and those
// that an earlier restore has begun to write, have nothing to lose.
func stepCheckBackup(ctx context.Context, j *job) (instances.PowerState, error) {
	if j.work.Instance.Incomplete != nil {
		return instances.PowerNoState, nil
	}
	return instances.PowerNoState, j.r.cfg.Backups.Check(ctx, j.specWithSizes())
}

func stepFill(ctx context.Context, j *job) (instances.PowerState, error) {
	return instances.PowerNoState, j.r.cfg.Backups.Fill(ctx, j.specWithSizes())
}

func (j *job) specWithSizes() *driver.InstanceSpec {
	spec := j.spec()
	for i := range spec.Volumes {
		spec.Volumes[i].SizeBytes = j.work.Volumes[i].SizeGiB << 30
	}
	return spec
}
