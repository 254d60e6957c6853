package compute

import (
	"context"
	"math/rand/v2"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Plan checks a request for one instance as Create does and runs the scheduler, but changes nothing.
// The host is nil if none fits. Both results name hosts, which only administrators may see.
func (s *Service) Plan(ctx context.Context, caller policy.Caller,
	spec CreateSpec) (*instances.Host, *instances.Explanation, error) {
	if err := caller.Authorize(RuleCreate, caller.Own()); err != nil {
		return nil, nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	request, err := s.planRequest(ctx, caller, rd, &spec)
	if err != nil {
		return nil, nil, err
	}
	planner, err := scheduler.New(rd, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), nil)
	if err != nil {
		return nil, nil, err
	}
	p := planner.Place([]scheduler.Request{*request})[0]
	if p.Explanation == nil { // no host was refused
		p.Explanation = &instances.Explanation{Hosts: instances.CountHosts(rd)}
	}
	return instances.GetHost(rd, p.HostID), p.Explanation, nil
}

// planRequest checks the spec and returns the scheduler's request for it.
func (s *Service) planRequest(ctx context.Context, caller policy.Caller, rd state.Reader,
	spec *CreateSpec) (*scheduler.Request, error) {
	spec.MinCount, spec.MaxCount = 1, 1
	if spec.NetworkChoice == NetworksAuto { // an external Neutron would create a network
		spec.NetworkChoice = NetworksOnly
	}
	ins, err := s.resolve(ctx, caller, rd, spec)
	if err != nil {
		return nil, err
	}
	connected, err := s.Connector.Connect(ctx, caller, spec.NetworkChoice, spec.Networks, spec.SecurityGroups, 1)
	if err != nil {
		return nil, err
	}
	request := scheduler.BuildRequest(ins.Instance)
	if connected != nil {
		request.Networks = portNetworks(rd, connected.own)
	}
	return &request, commands.CheckQuota(rd, ins.Instance)
}

// portNetworks returns the networks of new and existing ports.
func portNetworks(rd state.Reader, ports []networks.DevicePort) (list []*networks.Network) {
	for _, p := range ports {
		var id structs.NetworkID
		if p.New != nil {
			id = p.New.Port.NetworkID
		} else if given := networks.GetPort(rd, p.PortID); given != nil {
			id = given.NetworkID
		}
		if n := networks.GetNetwork(rd, id); n != nil {
			list = append(list, n)
		}
	}
	return list
}
