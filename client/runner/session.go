package runner

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// stepOffer refuses a guest that should run and is off for the reason that stepSave has.
func stepOffer(ctx context.Context, j *job) (instances.PowerState, error) {
	ins := j.work.Instance
	if ins.Power == instances.PowerRunning && j.power(ctx) == instances.PowerShutdown {
		return instances.PowerShutdown, structs.Errorf(structs.KindConflict, "the guest has stopped meanwhile")
	}
	err := j.r.cfg.Backups.Offer(ctx, j.specWithSizes(), j.work.Operation.Args.Disks, ins.MustQuiesce())
	return instances.PowerNoState, err
}

func stepReceive(ctx context.Context, j *job) (instances.PowerState, error) {
	ins := j.work.Instance
	if !ins.Importing() {
		return instances.PowerNoState, structs.Errorf(structs.KindInvalid, "the instance has no unfinished import")
	}
	finished, err := j.r.cfg.Backups.Receive(ctx, j.specWithSizes(), ins.Incomplete.Disks)
	if finished {
		j.data = []byte(instances.ImportFinished)
	}
	return instances.PowerNoState, err
}
