package compute

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var (
	attachVolume = operation.Of(instances.OpAttachVolume)
	detachVolume = operation.Of(instances.OpDetachVolume)
	swapVolume   = hotplug("swap_volume", instances.VMActive, instances.VMPaused, instances.VMResized)
)

// checkShelved refuses a shelved instance unless allowed, as Nova does up to microversion 2.19.
func checkShelved(ins *instances.Instance, allowed bool, action string) error {
	if !allowed && (ins.VM == instances.VMShelved || ins.VM == instances.VMShelvedOffloaded) {
		return conflict("Cannot '%s' instance %s while it is in vm_state %s", action, ins.ID, ins.VM)
	}
	return nil
}

// Attachment returns the attachment of a volume to an instance, or nil.
func (s *Service) Attachment(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	volumeID string) (*Attachment, error) {
	list, err := s.Attachments.Attachments(ctx, caller, ins)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(list, func(a Attachment) bool { return a.VolumeID == volumeID }); i >= 0 {
		return &list[i], nil
	}
	return nil, nil
}

// NotAttached is the error for a volume that is not attached to the instance.
func NotAttached(ins *instances.Instance, volumeID string) error {
	return instances.NotAttached(ins.ID, structs.VolumeID(volumeID))
}

// AttachVolume attaches a volume to an instance; shelved allows it for shelved instances, too.
func (s *Service) AttachVolume(ctx context.Context, caller policy.Caller, id structs.InstanceID, spec AttachmentSpec,
	shelved bool) (*Attachment, error) {
	_, ins, err := s.Instance(ctx, caller, RuleAttachVolume, id)
	if err != nil {
		return nil, err
	}
	if err := checkShelved(ins, shelved, "attach_volume"); err != nil {
		return nil, err
	}
	if err := checkHotplug(caller, ins, attachVolume); err != nil {
		return nil, err
	}
	v, err := s.Volumes.Volume(ctx, caller, spec.VolumeID)
	if err != nil {
		return nil, err
	}
	a, err := s.Attachment(ctx, caller, ins, spec.VolumeID)
	switch {
	case err != nil:
		return nil, err
	case a != nil:
		return nil, invalid("Invalid volume: volume %s already attached", spec.VolumeID)
	case ins.VM == instances.VMShelvedOffloaded && spec.Tag != "":
		return nil, invalid("Tagged volume attachment is not supported for shelved-offloaded instances.")
	case v.Multiattach && !spec.Multiattach:
		return nil, errMultiattach
	case v.Multiattach && ins.VM == instances.VMShelvedOffloaded:
		return nil, invalid("Attaching multiattach volumes is not supported for shelved-offloaded instances.")
	}
	return s.Attachments.AttachVolume(ctx, caller, ins, spec)
}

// DetachVolume detaches a volume from an instance; shelved allows it for shelved instances, too.
// The volume that the instance boots from stays.
func (s *Service) DetachVolume(ctx context.Context, caller policy.Caller, id structs.InstanceID, volumeID string,
	shelved bool) error {
	_, ins, err := s.Instance(ctx, caller, RuleDetachVolume, id)
	if err != nil {
		return err
	}
	if err := checkShelved(ins, shelved, "detach_volume"); err != nil {
		return err
	}
	_, lookup := s.Volumes.Volume(ctx, caller, volumeID)
	a, err := s.Attachment(ctx, caller, ins, volumeID)
	// An instance cannot start with an external volume that is gone, so its user must be able to detach it.
	gone := structs.IsKind(lookup, structs.KindNotFound) && a != nil && a.External
	switch {
	case lookup != nil && !gone:
		return lookup
	case err != nil:
		return err
	case a == nil:
		return NotAttached(ins, volumeID)
	case a.Root:
		return invalid("Cannot detach a root device volume")
	}
	if err := checkHotplug(caller, ins, detachVolume); err != nil {
		return err
	}
	return s.Attachments.DetachVolume(ctx, caller, ins, volumeID)
}

// SwapVolume replaces an attached volume by another while the volume service migrates it. Only that
// service and administrators may do it, also for instances of other projects.
func (s *Service) SwapVolume(ctx context.Context, caller policy.Caller, id structs.InstanceID, from, to string) error {
	ins, err := s.swappable(ctx, caller, id)
	if err != nil {
		return err
	}
	if err := s.checkSwap(ctx, caller, ins, from, to); err != nil {
		return err
	}
	return s.Attachments.SwapVolume(ctx, caller, ins, from, to)
}

// swappable returns the instance for a swap of its volumes. The token of a volume service belongs
// to another project, so the project does not matter if the rule allows the caller.
func (s *Service) swappable(ctx context.Context, caller policy.Caller,
	id structs.InstanceID) (*instances.Instance, error) {
	if !caller.Can(RuleSwapVolume, caller.Own()) {
		_, ins, err := s.Instance(ctx, caller, RuleSwapVolume, id)
		if err != nil {
			return nil, err
		}
		return ins, caller.Authorize(RuleSwapVolume, caller.Own())
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	ins := instances.GetInstance(rd, id)
	if ins == nil || ins.Deleted() {
		return nil, NoInstance(id)
	}
	return ins, nil
}

func (s *Service) checkSwap(ctx context.Context, caller policy.Caller, ins *instances.Instance, from, to string) error {
	old, err := s.Volumes.Volume(ctx, caller, from)
	if err != nil {
		return err
	}
	if !old.Migrating {
		return conflict("volume %s is not migrating; this API should only be called by Cinder", from)
	}
	if _, err := s.Volumes.Volume(ctx, caller, to); err != nil {
		if structs.IsKind(err, structs.KindNotFound) {
			return invalid("Volume %s could not be found.", to)
		}
		return err
	}
	return checkHotplug(caller, ins, swapVolume)
}

// AttachmentChange describes a change of an attachment. ID, ServerID, Device and Tag cannot change;
// clients may only repeat their values.
type AttachmentChange struct {
	VolumeID            string // another volume replaces the attached one
	ID, ServerID, Tag   *string
	Device              Change[string]
	DeleteOnTermination *bool // nil keeps it
}

// UpdateAttachment changes an attachment and replaces its volume if the change names another one.
// Unlike in Nova a refused replacement changes nothing.
func (s *Service) UpdateAttachment(ctx context.Context, caller policy.Caller, id structs.InstanceID, volumeID string,
	change AttachmentChange) error {
	swap := change.VolumeID != volumeID
	var ins *instances.Instance
	var err error
	if swap {
		ins, err = s.swappable(ctx, caller, id)
	} else {
		_, ins, err = s.Instance(ctx, caller, RuleUpdateAttachment, id)
	}
	if err != nil {
		return err
	}
	a, err := s.Attachment(ctx, caller, ins, volumeID)
	if err != nil {
		return err
	}
	if a == nil {
		return NoAttachment(volumeID)
	}
	if err := change.check(ins, a); err != nil {
		return err
	}
	if swap {
		if err := s.checkSwap(ctx, caller, ins, volumeID, change.VolumeID); err != nil {
			return err
		}
	}
	if change.DeleteOnTermination != nil {
		if err := s.Attachments.SetDeleteOnTermination(ctx, caller, ins, volumeID,
			*change.DeleteOnTermination); err != nil {
			return err
		}
	}
	if swap {
		return s.Attachments.SwapVolume(ctx, caller, ins, volumeID, change.VolumeID)
	}
	return nil
}

// check returns an error if the change has another value for an attribute that cannot change.
func (c *AttachmentChange) check(ins *instances.Instance, a *Attachment) error {
	name := ""
	switch {
	case c.ID != nil && *c.ID != a.VolumeID:
		name = "id"
	case c.ServerID != nil && *c.ServerID != string(ins.ID):
		name = "serverId"
	case c.Device.Set && c.Device.Value != a.Device:
		name = "device"
	case c.Tag != nil && *c.Tag != a.Tag:
		name = "tag"
	default:
		return nil
	}
	return invalid("The %s property is not mutable", name)
}

// AbandonMove gives up the move of a volume that a guest is copying, and sets its instance to error. The volume
// keeps its old place, which lacks the last writes if the guest has changed to the new one.
func (s *Service) AbandonMove(ctx context.Context, caller policy.Caller, id structs.VolumeID) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	for a := range volumes.VolumeAttachments(rd, id) {
		if a.Disk != nil && a.Disk.Pending.Swaps() {
			return s.reset(ctx, caller,
				&instances.InstanceResetRequest{ID: a.InstanceID, VM: instances.VMError, AbandonMove: id})
		}
	}
	return volumes.NotSwapping(id)
}
