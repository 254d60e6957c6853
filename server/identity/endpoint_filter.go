package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of the associations between projects and endpoints or endpoint groups.
var (
	RuleAddEndpoint         = policy.Define("identity:add_endpoint_to_project", Admin)
	RuleRemoveEndpoint      = policy.Define("identity:remove_endpoint_from_project", Admin)
	RuleAddEndpointGroup    = policy.Define("identity:add_endpoint_group_to_project", Admin)
	RuleRemoveEndpointGroup = policy.Define("identity:remove_endpoint_group_from_project", Admin)
)

// CheckEndpointFilter returns an error if the endpoint, the group or the project of an association
// does not exist. Each of them may be "".
func (s *Service) CheckEndpointFilter(st state.Reader, f *identities.EndpointFilter) error {
	if f.EndpointID != "" {
		if _, err := s.FindEndpoint(st, "", f.EndpointID); err != nil {
			return err
		}
	}
	if f.GroupID != "" {
		if _, err := FindEndpointGroup(st, f.GroupID); err != nil {
			return err
		}
	}
	if f.ProjectID != "" && identities.GetProject(st, f.ProjectID) == nil {
		return NotFound("project", f.ProjectID)
	}
	return nil
}

// AddEndpointFilter associates a project with an endpoint or an endpoint group. A project with
// associations sees only those endpoints in its catalog.
func (s *Service) AddEndpointFilter(ctx context.Context, caller policy.Caller, f identities.EndpointFilter) error {
	rule := RuleAddEndpoint
	if f.GroupID != "" {
		rule = RuleAddEndpointGroup
	}
	return s.writeEndpointFilter(ctx, caller, rule, &identities.EndpointFilterWriteRequest{Filter: f})
}

// RemoveEndpointFilter removes the association of a project with an endpoint or an endpoint group.
func (s *Service) RemoveEndpointFilter(ctx context.Context, caller policy.Caller, f identities.EndpointFilter) error {
	rule := RuleRemoveEndpoint
	if f.GroupID != "" {
		rule = RuleRemoveEndpointGroup
	}
	return s.writeEndpointFilter(ctx, caller, rule, &identities.EndpointFilterWriteRequest{Filter: f, Remove: true})
}

func (s *Service) writeEndpointFilter(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	req *identities.EndpointFilterWriteRequest) error {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if err := s.CheckEndpointFilter(st, &req.Filter); err != nil {
		return err
	}
	_, err = identities.EndpointFilterWrite.Propose(ctx, s.core, req)
	return err
}
