package runner

import (
	"context"
	"errors"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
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
	d, call := *changed, ""
	if d.SwapTarget = toTarget; !toTarget {
		call = "/undo"
	}
	err = j.swap(ctx, d, call)
	if errors.Is(err, driver.ErrConflict) && d.TargetStore != "" && j.power(ctx) == instances.PowerShutdown {
		return j.moveWhileOff(ctx, d, call)
	}
	return err
}

// swap asks the driver to put the guest on the place that d selects. The driver ignores a second call with
// the same operation id, so call is appended to that.
func (j *job) swap(ctx context.Context, d volumes.GuestDisk, call string) error {
	v, err := j.r.cfg.Volumes.Disk(ctx, &d)
	if err != nil {
		return err
	}
	req := &driver.SwapVolumeRequest{InstanceRef: *j.ref(), Old: driver.Volume{ID: v.ID}, New: *v}
	req.OperationID += call
	return j.r.cfg.Driver.SwapVolume(ctx, req)
}

// moveWhileOff moves a volume of a guest that is off. The definition of the guest always names the place
// with its newest data, so it must name the other place before the copy, and changes only afterwards.
func (j *job) moveWhileOff(ctx context.Context, d volumes.GuestDisk, call string) (err error) {
	other := d
	other.SwapTarget = !d.SwapTarget
	if err := j.swap(ctx, other, call+"/check"); err != nil {
		return err
	}
	if err := j.r.cfg.Volumes.CopyDisk(ctx, &d); err != nil {
		return err
	}
	disks := slices.Clone(j.work.Volumes)
	for i := range disks {
		disks[i].SwapTarget = d.SwapTarget && disks[i].VolumeID == d.VolumeID
	}
	if j.volumes, err = j.r.connectVolumes(ctx, disks); err != nil {
		return err
	}
	if err := j.prepareDrive(ctx, instances.StepStart); err != nil {
		return err
	}
	return j.r.cfg.Driver.Redefine(ctx, j.spec())
}
