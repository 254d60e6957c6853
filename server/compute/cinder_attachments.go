package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (c *cinderVolumes) AttachVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	spec AttachmentSpec) (a *Attachment, err error) {
	disk := diskSpecOf(spec)
	err = c.as(caller).Reserve(ctx, c.core, ins.ProjectID, []cinder.Disk{{InstanceID: ins.ID, Spec: &disk}},
		func() (err error) {
			a, err = c.attach(ctx, caller, ins, disk)
			return err
		})
	if err != nil || !spec.AwaitHost {
		return a, err
	}
	if err := awaitHyperVVolume(ctx, c.core, ins, structs.VolumeID(spec.VolumeID), caller.RequestID); err != nil {
		return nil, err
	}
	return a, nil
}

// DetachVolume refuses a volume that Cinder is about to swap.
func (c *cinderVolumes) DetachVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	volumeID string) error {
	v, err := c.as(caller).Volume(ctx, structs.VolumeID(volumeID))
	if err != nil && !structs.IsKind(err, structs.KindNotFound) {
		return err
	}
	if err == nil && v.Migrating() {
		return volumes.Invalid("volume", "Volume %s cannot be detached while it is being migrated.", v.ID)
	}
	return c.instanceDisks.DetachVolume(ctx, caller, ins, volumeID)
}

func (c *cinderVolumes) SwapVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance, oldID,
	newID string) error {
	old, err := c.as(caller).Volume(ctx, structs.VolumeID(oldID))
	if err != nil {
		return err
	}
	target, err := c.as(caller).Volume(ctx, structs.VolumeID(newID))
	switch {
	case err != nil:
		return err
	case !target.TargetOf(old.ID):
		return volumes.Invalid("volume", "Volume %s is not the target of the migration of volume %s.", newID, oldID)
	case len(old.Attachments) > 1: // one host cannot copy the writes of another
		return invalid("Swapping multi-attach volumes with more than one read/write attachment is not supported.")
	}
	if err := target.CheckUsable(); err != nil {
		return err
	}
	_, err = commands.InstanceVolumeSwap.Propose(ctx, c.core, &instances.VolumeSwapRequest{
		VolumeRequest: volumeRequest(caller, ins), VolumeID: old.ID, Target: target.ID})
	return err
}

func (c *cinderVolumes) VolumeChanged(ctx context.Context, a *volumes.Attachment) error {
	_, err := volumes.ExternalCheck.Propose(ctx, c.core,
		&volumes.ExternalDisksRequest{IDs: []structs.AttachmentID{a.ID}})
	return err
}
