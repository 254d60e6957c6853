package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// RuleAgentBuilds permits reading and changing the builds of guest agents.
var RuleAgentBuilds = policy.Define("os_compute_api:os-agents", policy.Admin)

// AgentBuilds returns the builds of guest agents.
func (s *Service) AgentBuilds(ctx context.Context, caller policy.Caller) ([]instances.AgentBuild, error) {
	if err := caller.Authorize(RuleAgentBuilds, caller.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return instances.AgentBuilds(rd), nil
}

// CreateAgentBuild stores a build and returns it with its id.
func (s *Service) CreateAgentBuild(ctx context.Context, caller policy.Caller,
	b *instances.AgentBuild) (*instances.AgentBuild, error) {
	if err := caller.Authorize(RuleAgentBuilds, caller.Own()); err != nil {
		return nil, err
	}
	return instances.AgentBuildCreate.Propose(ctx, s.core, b)
}

// UpdateAgentBuild sets the version, URL and hash of a build.
func (s *Service) UpdateAgentBuild(ctx context.Context, caller policy.Caller, b *instances.AgentBuild) error {
	err := caller.Authorize(RuleAgentBuilds, caller.Own())
	if err == nil {
		_, err = instances.AgentBuildUpdate.Propose(ctx, s.core, b)
	}
	return err
}

// DeleteAgentBuild removes a build.
func (s *Service) DeleteAgentBuild(ctx context.Context, caller policy.Caller, id int64) error {
	err := caller.Authorize(RuleAgentBuilds, caller.Own())
	if err == nil {
		_, err = instances.AgentBuildDelete.Propose(ctx, s.core, &instances.AgentBuild{ID: id})
	}
	return err
}
