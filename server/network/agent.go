package network

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Agent is the network agent of a host, with what the cluster knows of the host.
type Agent struct {
	networks.Agent
	Up     bool
	SeenAt structs.Time // when the host was last known to be up
}

func agentOf(rd state.Reader, a *networks.Agent) *Agent {
	v := &Agent{Agent: *a}
	h := instances.GetHost(rd, a.HostID)
	if h == nil {
		return v
	}
	// an agent whose host is up renews its lease every few seconds
	if v.Up, v.SeenAt = h.Status == instances.HostUp, h.StatusAt; v.Up {
		v.SeenAt = now()
	}
	v.Zone = h.Zone
	return v
}

// Agents returns the network agents that the caller may see: all or none.
func (s *Service) Agents(ctx context.Context, caller policy.Caller) ([]*Agent, error) {
	rd, err := s.core.Read(ctx)
	if err != nil || caller.Authorize(rules["get_agent"], policy.Target{}) != nil {
		return nil, err
	}
	var all []*Agent
	for a := range networks.Agents(rd) {
		all = append(all, agentOf(rd, a))
	}
	return all, nil
}

func agentNotFound(id structs.HostID) error {
	return notFound("AgentNotFound", "Agent %s could not be found.", id)
}

// Agent returns the network agent of a host.
func (s *Service) Agent(ctx context.Context, caller policy.Caller, id structs.HostID) (*Agent, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	a := networks.GetAgent(rd, id)
	if caller.Authorize(rules["get_agent"], policy.Target{}) != nil || a == nil {
		return nil, agentNotFound(id)
	}
	return agentOf(rd, a), nil
}

// UpdateAgent changes what administrators can set on a network agent. nil leaves a value as it is.
func (s *Service) UpdateAgent(ctx context.Context, caller policy.Caller, id structs.HostID, down *bool,
	description *string) (*Agent, error) {
	if _, err := s.Agent(ctx, caller, id); err != nil {
		return nil, err
	}
	if err := caller.Authorize(rules["update_agent"], policy.Target{}); err != nil {
		return nil, err
	}
	_, err := networks.AgentUpdate.Propose(ctx, s.core, &networks.AgentUpdateRequest{HostID: id, AdminDown: down,
		Description: description})
	if err != nil {
		return nil, err
	}
	return s.Agent(ctx, caller, id)
}

// DeleteAgent always fails for an existing agent, because the agent goes with its host.
func (s *Service) DeleteAgent(ctx context.Context, caller policy.Caller, id structs.HostID) error {
	a, err := s.Agent(ctx, caller, id)
	if err != nil {
		return err
	}
	if err := caller.Authorize(rules["delete_agent"], policy.Target{}); err != nil {
		return err
	}
	return conflict("AgentInUse", "The network agent of host %s is deleted with the host: delete its compute service.",
		a.Host)
}

// AvailabilityZones returns the availability zones, and whether a host in them is up.
func (s *Service) AvailabilityZones(ctx context.Context, caller policy.Caller) (map[string]bool, error) {
	rd, err := s.core.Read(ctx)
	if err != nil || caller.Authorize(rules["get_availability_zone"], caller.Own()) != nil {
		return nil, err
	}
	return Zones(rd), nil
}
