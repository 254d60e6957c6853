package compute

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ExternalEvent is an event by which another service reports a change of an instance.
type ExternalEvent struct {
	Name       string // such as network-changed
	InstanceID structs.InstanceID
	Tag        *string // depends on Name; nil if the event has none
}

const (
	powerUpdate    = "power-update"
	volumeExtended = "volume-extended"
)

// taggedEvents are the events that mean nothing without a tag.
var taggedEvents = []string{volumeExtended, powerUpdate, "accelerator-request-bound"}

// ExternalEvents accepts or rejects each event on its own. rejected has an element for each event:
// nil, or an error of KindNotFound for an unknown instance, KindInvalid for a missing tag, or
// KindConflict for an instance without a host. power-update changes an instance, and events about
// ports and volume-extended have them read again. The other events have no effect.
func (s *Service) ExternalEvents(ctx context.Context, caller policy.Caller, events []ExternalEvent) (rejected []error,
	err error) {
	if err := caller.Authorize(RuleExternalEvents, caller.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	rejected = make([]error, len(events))
	for i, e := range events {
		// services belong to no project, so they may report events of all instances
		ins := instances.GetInstance(rd, e.InstanceID)
		switch {
		case ins == nil || ins.Deleted():
			rejected[i] = NoInstance(e.InstanceID)
		case e.Tag == nil && slices.Contains(taggedEvents, e.Name):
			rejected[i] = invalid("Event %s needs a tag.", e.Name)
		case ins.HostID == "":
			rejected[i] = notReady(ins)
		case e.Name == powerUpdate:
			if err := s.updatePower(ctx, caller, ins.ID, *e.Tag); err != nil {
				return nil, err
			}
		case e.Name == volumeExtended:
			if a := volumes.DiskOf(rd, ins.ID, structs.VolumeID(*e.Tag)); a != nil {
				if err := s.Disks.VolumeChanged(ctx, a); err != nil {
					return nil, err
				}
			}
		case strings.HasPrefix(e.Name, "network-"):
			s.PortEvents.PortChanged(ins.ID)
		}
	}
	return rejected, nil
}

// updatePower records that an instance was started or stopped outside of Compute. As in Nova,
// unknown tags have no effect.
func (s *Service) updatePower(ctx context.Context, caller policy.Caller, id structs.InstanceID, tag string) error {
	action := instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: id,
		ProjectID: caller.ProjectID, UserID: caller.UserID, RequestID: caller.RequestID}
	switch tag {
	case "POWER_ON":
		action.Kind = instances.OpStart
	case "POWER_OFF":
		action.Kind = instances.OpStop
	default:
		return nil
	}
	_, err := commands.InstancePower.Propose(ctx, s.core, &instances.InstancePowerRequest{
		ID: id, On: action.Kind == instances.OpStart, Action: action, Now: s.Time()})
	if structs.IsKind(err, structs.KindNotFound) {
		return nil // the instance was deleted meanwhile
	}
	return err
}
