package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// HostChange describes an operator's change to a host. nil keeps a value.
type HostChange struct {
	Disabled       *bool // takes no new instances
	DisabledReason string
	ForcedDown     *bool // treated as failed, whatever it reports
}

// UpdateHost changes a host. Nova has two APIs for it, and each has its own rule.
func (s *Service) UpdateHost(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.HostID,
	change HostChange) (*instances.Host, error) {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return nil, err
	}
	return commands.HostAdmin.Propose(ctx, s.core, &instances.HostAdminRequest{HostID: id, Disabled: change.Disabled,
		DisabledReason: change.DisabledReason, ForcedDown: change.ForcedDown, Now: s.Time(), UserID: caller.UserID})
}

// DeleteHost removes a host without instances. Its client may register it again.
func (s *Service) DeleteHost(ctx context.Context, caller policy.Caller, id structs.HostID) error {
	if err := caller.Authorize(RuleDeleteService, caller.Own()); err != nil {
		return err
	}
	_, err := commands.HostDelete.Propose(ctx, s.core, &instances.HostDeleteRequest{HostID: id, Now: s.Time()})
	return err
}

// PowerHost makes a host's fence agent or driver start, stop or reboot the host. action is startup,
// shutdown or reboot.
func (s *Service) PowerHost(ctx context.Context, caller policy.Caller, rule *policy.Rule, h *instances.Host,
	action string) error {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return err
	}
	err := s.core.HostPower(ctx, h.ID, action)
	if structs.IsKind(err, structs.KindNotSupported) {
		return structs.Errorf(structs.KindNotSupported, "%s Host %s needs a fence block of the type ipmi or redfish, "+
			"or with a power_command.", errNotSupported, h.Name)
	}
	return hostCallError(h, err)
}

// SetHostMaintenance makes a host's driver begin or end maintenance.
func (s *Service) SetHostMaintenance(ctx context.Context, caller policy.Caller, h *instances.Host, on bool) error {
	if err := caller.Authorize(RuleUpdateHost, caller.Own()); err != nil {
		return err
	}
	return hostCallError(h, s.core.HostMaintenance(ctx, h.ID, on))
}

// hostCallError returns the error for a host whose driver refused a call. Only administrators read
// it.
func hostCallError(h *instances.Host, err error) error {
	if err == nil {
		return nil
	}
	switch structs.KindOf(err) {
	case structs.KindNotSupported:
		return errNotSupported
	case structs.KindUnavailable, structs.KindTimeout:
		return invalid("Compute service of %s is unavailable at this time.", h.Name)
	case structs.KindInternal:
		return err
	}
	return invalid("%s", err)
}

// FindHost returns the host with an id or a name, or nil.
func FindHost(rd state.Reader, asked string) *instances.Host {
	if h := instances.GetHost(rd, structs.HostID(asked)); h != nil {
		return h
	}
	return instances.HostByName(rd, asked)
}
