package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Shelve powers an instance off and keeps its disk as an image. The instance leaves its host after
// Options.OffloadAfter.
func (s *Service) Shelve(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	rd, ins, err := s.Instance(ctx, caller, RuleShelve, id)
	if err != nil {
		return err
	}
	if ins.Flavor.HardwareInput(ins.ImageProps).HasTPM() { // the image would lack the TPM's state
		return invalid("Operation 'shelve' not supported for vTPM-enabled instance (%s).", ins.ID)
	}
	op := newOperation(caller, ins, instances.OpShelve)
	if ins.Flavor.RootOnVolume { // it needs no image, and leaves its host at once
		op.Args.RootOnVolume = true
		return s.start(ctx, caller, op)
	}
	op.Args.OffloadAfter = s.OffloadAfter
	img := s.newImage(rd, ins, ins.Name+"-shelved", nil)
	// An external service cannot know that the image is the only disk.
	if s.Images.Endpoint() != "" {
		img.Protected, img.Tags = true, []string{images.TagShelved}
	}
	return s.makeImage(ctx, caller, rd, ins, op, img)
}

// ShelveOffload takes a shelved instance off its host at once.
func (s *Service) ShelveOffload(ctx context.Context, caller policy.Caller, id structs.InstanceID) error {
	rd, ins, err := s.Instance(ctx, caller, RuleShelveOffload, id)
	if err != nil {
		return err
	}
	if ins.VM == instances.VMShelved && ins.HasExternalShelvedImage(rd) {
		_, err := s.Images.Show(ctx, caller, string(ins.ShelvedImageID))
		if structs.IsKind(err, structs.KindNotFound) {
			return conflict("Cannot 'shelveOffload' instance %s: the Image service lacks the image of its disk, so its "+
				"guest is the only copy. Unshelve it, and shelve it again.", ins.ID)
		}
		if err != nil {
			return err
		}
	}
	return s.start(ctx, caller, newOperation(caller, ins, instances.OpShelveOffload))
}

// Unshelve starts a shelved instance again. to names a zone or a host for an instance that has left
// its host; nil is any host.
func (s *Service) Unshelve(ctx context.Context, caller policy.Caller, id structs.InstanceID, to *instances.Pin) error {
	rd, ins, err := s.Instance(ctx, caller, RuleUnshelve, id)
	if err != nil {
		return err
	}
	op := newOperation(caller, ins, instances.OpUnshelve)
	op.Args.Pin = to
	if to == nil {
		if ins.VM == instances.VMShelvedOffloaded {
			op.Args.Pin = &instances.Pin{} // a host that an earlier request has named does not count
		}
		return s.start(ctx, caller, op)
	}
	if ins.VM == instances.VMShelved {
		return conflict("Cannot 'unshelve' instance %s while it is in vm_state %s", ins.ID, ins.VM)
	}
	if to.Host != "" {
		if err := caller.Authorize(ruleUnshelveToHost, owner(ins)); err != nil {
			return err
		}
		if instances.HostByName(rd, to.Host) == nil {
			return noHost(to.Host)
		}
	}
	if err := checkZone(rd, to.Zone); err != nil {
		return err
	}
	return s.start(ctx, caller, op)
}
