package volume

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules of the actions by which clients attached volumes before the attachments API.
var (
	RuleReserve     = legacyRule("reserve")
	RuleUnreserve   = legacyRule("unreserve")
	RuleBeginDetach = legacyRule("begin_detaching")
	RuleUndoDetach  = legacyRule("roll_detaching")
	RuleConnect     = legacyRule("initialize_connection")
	RuleDisconnect  = legacyRule("terminate_connection")
	RuleAttach      = legacyRule("attach")
	RuleDetach      = legacyRule("detach")
	RuleForceDetach = Policy.DefineForTarget("volume_extension:volume_admin_actions:force_detach", admin)
)

func legacyRule(name string) *policy.Rule {
	return Policy.DefineForTarget("volume_extension:volume_actions:"+name, member)
}

// StepRules has the rule of each step.
var StepRules = map[volumes.Step]*policy.Rule{volumes.StepReserve: RuleReserve, volumes.StepUnreserve: RuleUnreserve,
	volumes.StepBeginDetach: RuleBeginDetach, volumes.StepUndoDetach: RuleUndoDetach}

// Step changes the status of a volume for a client that attaches or detaches it.
func (s *Service) Step(ctx context.Context, caller policy.Caller, id structs.VolumeID, step volumes.Step) error {
	if _, err := s.volume(ctx, caller, id, StepRules[step]); err != nil {
		return err
	}
	return propose(ctx, s, volumes.VolumeStep, &volumes.StepRequest{Action: action(caller, id), Step: step})
}

// Connectable returns a volume whose connection the caller may ask for. It changes nothing.
func (s *Service) Connectable(ctx context.Context, caller policy.Caller,
	id structs.VolumeID) (state.Reader, *volumes.Volume, error) {
	rd, v, err := volumeKind.find(ctx, s, caller, id, RuleConnect)
	if err == nil && v.Status == volumes.Maintenance {
		return nil, nil, volumes.Invalid("volume", "Volume %s cannot be connected in maintenance.", id)
	}
	return rd, v, err
}

// Disconnect ends the reservation of a volume. It is KindConflict if instances of this cluster have
// all of its attachments.
func (s *Service) Disconnect(ctx context.Context, caller policy.Caller, id structs.VolumeID) error {
	rd, _, err := volumeKind.find(ctx, s, caller, id, RuleDisconnect, RuleUnreserve)
	if err != nil {
		return err
	}
	for a := range volumes.VolumeAttachments(rd, id) {
		if err = a.InUseByInstance(); err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	return s.Step(ctx, caller, id, volumes.StepUnreserve)
}

// Attach records a complete attachment.
func (s *Service) Attach(ctx context.Context, caller policy.Caller, spec AttachmentSpec) error {
	if _, err := s.volume(ctx, caller, spec.VolumeID, RuleAttach); err != nil {
		return err
	}
	if spec.InstanceID == "" && spec.HostName == "" {
		return invalidInput("An attachment needs instance_uuid or host_name.")
	}
	_, err := s.attach(ctx, spec, volumes.AttachmentAttached)
	return err
}

// Detach deletes an attachment of a volume; "" is its only one.
func (s *Service) Detach(ctx context.Context, caller policy.Caller, id structs.VolumeID, a structs.AttachmentID) error {
	if _, err := s.volume(ctx, caller, id, RuleDetach); err != nil {
		return err
	}
	return propose(ctx, s, volumes.AttachmentDelete, &volumes.DetachRequest{Action: action(caller, id),
		AttachmentID: a})
}

// ForceDetach deletes an attachment of a volume; "" is all of them.
func (s *Service) ForceDetach(ctx context.Context, caller policy.Caller, id structs.VolumeID,
	a structs.AttachmentID) error {
	if _, err := s.volume(ctx, caller, id, RuleForceDetach, RuleDisconnect, RuleUnreserve, RuleDetach); err != nil {
		return err
	}
	return propose(ctx, s, volumes.AttachmentDelete, &volumes.DetachRequest{Action: action(caller, id), AttachmentID: a,
		Force: true})
}
