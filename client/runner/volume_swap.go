package runner

import (
	"context"
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func stepSwap(ctx context.Context, j *job) (instances.PowerState, error) {
	return instances.PowerNoState, j.moveVolume(ctx, true)
}

// stepUnswap ends an unfinished copy. If the guest is on the target already, it copies the data back.
func stepUnswap(ctx context.Context, j *job) (instances.PowerState, error) {
	err := j.moveVolume(ctx, false)
	if errors.Is(err, driver.ErrNotFound) { // the guest is gone
		err = nil
	}
	return instances.PowerNoState, err
}

// moveVolume puts the disk of the operation's volume on the target of the swap, or on the old volume.
func (j *job) moveVolume(ctx context.Context, toTarget bool) error {
	changed, err := j.changedDisk()
	if err != nil {
		return err
	}
	d := *changed
	d.SwapTarget = toTarget
	v, err := j.r.cfg.Volumes.Disk(ctx, &d)
	if err != nil {
		return err
	}
	req := &driver.SwapVolumeRequest{InstanceRef: *j.ref(), Old: driver.Volume{ID: v.ID}, New: *v}
	if !toTarget {
		req.OperationID += "/undo" // the driver ignores a second call with the same operation id
	}
	return j.r.cfg.Driver.SwapVolume(ctx, req)
}
