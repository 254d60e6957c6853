package compute

import (
	"context"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The network service attaches interfaces, so it checks the state of the instance, too. These
// checks come first because a user should learn of them before mistakes in the request.
var (
	attachInterface = operation.Of(instances.OpAttachInterface)
	detachInterface = operation.Of(instances.OpDetachInterface)
)

// hotplug returns the table of an action that another service does, with the states in which Nova
// allows it.
func hotplug(action string, states ...instances.VMState) *operation.Table {
	return &operation.Table{Action: action, Allow: operation.Allow{VM: states, Launched: true}}
}

// checkHotplug returns an error if the instance's lock or state forbids an action.
func checkHotplug(caller policy.Caller, ins *instances.Instance, t *operation.Table) error {
	if ins.Locked && !caller.IsAdmin() {
		return conflict("Instance %s is locked", ins.ID)
	}
	return t.Check(ins)
}

// checkHostCan refuses an attachment that a failed check of the instance's host blocks. The message leaves
// out the host and the cause, which are for administrators.
func checkHostCan(ctx context.Context, core nomadlike.Core, ins *instances.Instance, a instances.Ability) error {
	rd, err := core.Read(ctx)
	if err != nil {
		return err
	}
	if h := instances.GetHost(rd, ins.HostID); h != nil && h.Blocking(a) != nil {
		return conflict("The host of instance %s cannot attach %s at present. An administrator sees why with "+
			"`kilonova host status`.", ins.ID, a)
	}
	return nil
}

// AttachInterface connects an instance to a port, a network, or the only network of the project.
func (s *Service) AttachInterface(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	spec InterfaceSpec) (*Interface, error) {
	_, ins, err := s.Instance(ctx, caller, RuleAttachInterface, id)
	switch {
	case err != nil:
		return nil, err
	case spec.NetworkID != "" && spec.PortID != "":
		return nil, invalid("Must not input both network_id and port_id")
	case spec.Address != "" && spec.NetworkID == "":
		return nil, invalid("Must input network_id when request IP address")
	}
	if err := checkHotplug(caller, ins, attachInterface); err != nil {
		return nil, err
	}
	var attached *Interface
	err = s.inTurn(ctx, ins.ID, func() (err error) {
		attached, err = s.Interfaces.AttachInterface(ctx, caller, ins, spec)
		return err
	})
	return attached, err
}

// DetachInterface disconnects an instance from a port.
func (s *Service) DetachInterface(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	portID string) error {
	_, ins, err := s.Instance(ctx, caller, RuleDetachInterface, id)
	if err != nil {
		return err
	}
	if err := checkHotplug(caller, ins, detachInterface); err != nil {
		return err
	}
	return s.inTurn(ctx, ins.ID, func() error { return s.Interfaces.DetachInterface(ctx, caller, ins, portID) })
}

// turnTimeout is how long a request waits for changes of the instance's devices.
const turnTimeout = 30 * time.Second

// inTurn calls change when no other device of the instance is being attached or detached. Nova accepts
// such requests at any time, and "openstack server remove network" sends several in a row.
func (s *Service) inTurn(ctx context.Context, id structs.InstanceID, change func() error) error {
	for deadline := time.Now().Add(turnTimeout); ; {
		rd, err := s.core.Read(ctx)
		if err != nil {
			return err
		}
		var running *instances.Operation
		if ins := instances.GetInstance(rd, id); ins != nil {
			running = instances.GetOperation(rd, ins.OperationID)
		}
		if running != nil && changesDevices(running.Kind) {
			if awaitOperation(ctx, s.core, running.ID, time.Until(deadline), hasEnded) != nil {
				if running = nil; fsm.BatchOf(ctx) != nil { // its copy of the state still has the operation
					return structs.Changedf("The devices of instance %s have changed.", id)
				}
			}
		}
		// Try again only if another request has begun an operation since the read above.
		if err := change(); running != nil || !instances.IsBusy(err) || time.Now().After(deadline) {
			return err
		}
	}
}

// requireSettledDevices refuses an image of an instance while one of its devices is being changed.
func (s *Service) requireSettledDevices(ctx context.Context, id structs.InstanceID) error {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if ins := instances.GetInstance(rd, id); ins != nil {
		if op := instances.GetOperation(rd, ins.OperationID); op != nil && changesDevices(op.Kind) {
			return instances.Busy("createImage", op)
		}
	}
	return nil
}

func changesDevices(kind instances.OperationKind) bool {
	return slices.Contains([]instances.OperationKind{instances.OpAttachInterface, instances.OpDetachInterface,
		instances.OpAttachVolume, instances.OpDetachVolume, instances.OpExtendVolume}, kind)
}
