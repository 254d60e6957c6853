package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// GuestAgent asks the agent in an instance's guest. The agent of a guest that is off does not answer.
func (s *Service) GuestAgent(ctx context.Context, caller policy.Caller,
	id structs.InstanceID) (*instances.GuestAgent, error) {
	_, ins, err := s.Instance(ctx, caller, RuleShow, id)
	switch {
	case err != nil:
		return nil, err
	case ins.HostID == "" || ins.Power != instances.PowerRunning:
		return &instances.GuestAgent{}, nil
	}
	d, err := s.core.Diagnostics(ctx, ins)
	switch {
	case structs.IsKind(err, structs.KindNotSupported) || err == nil && d.GuestAgent == nil:
		return nil, structs.Errorf(structs.KindNotSupported, "The host of instance %s cannot ask guest agents.", id)
	case err != nil: // the error can name the host
		return nil, structs.Errorf(structs.KindUnavailable, "The host of instance %s cannot reach its guest.", id)
	}
	return d.GuestAgent, nil
}
