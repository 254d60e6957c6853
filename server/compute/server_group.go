package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ServerGroupSpec describes a server group to create.
type ServerGroupSpec struct {
	Name       string
	Policy     instances.ServerGroupPolicy
	MaxPerHost int64 // 0 is the policy's default; only for anti-affinity
}

// ServerGroup returns a server group that the caller may apply the rule to, and the state that it
// was read from. A group of another project is KindNotFound.
func (s *Service) ServerGroup(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id structs.ServerGroupID) (state.Reader, *instances.ServerGroup, error) {
	rd, err := s.core.Read(ctx)
	if err != nil {
		return rd, nil, err
	}
	g := instances.GetServerGroup(rd, id)
	if g == nil || !caller.Can(policy.SeeProject, policy.Target{ProjectID: g.ProjectID}) {
		return rd, nil, notFound("Instance group %s could not be found.", id)
	}
	return rd, g, caller.Authorize(rule, policy.Target{ProjectID: g.ProjectID, UserID: g.UserID})
}

// CreateServerGroup creates a server group in the caller's project.
func (s *Service) CreateServerGroup(ctx context.Context, caller policy.Caller,
	spec ServerGroupSpec) (*instances.ServerGroup, error) {
	if err := caller.Authorize(RuleCreateServerGroup, caller.Own()); err != nil {
		return nil, err
	}
	if caller.ProjectID == "" {
		return nil, forbidden("Policy doesn't allow %s to be performed.", RuleCreateServerGroup.Name())
	}
	if spec.MaxPerHost != 0 && spec.Policy != instances.PolicyAntiAffinity {
		return nil, invalid("Only anti-affinity policy supports rules.")
	}
	return instances.ServerGroupCreate.Propose(ctx, s.core, &instances.ServerGroupCreateRequest{
		Group: instances.ServerGroup{ID: structs.ServerGroupID(nomadlike.NewUUID()), ProjectID: caller.ProjectID,
			UserID: caller.UserID, Name: spec.Name, Policy: spec.Policy, MaxPerHost: spec.MaxPerHost,
			CreatedAt: s.Time()}})
}

// DeleteServerGroup deletes a server group. Its instances keep running where they are.
func (s *Service) DeleteServerGroup(ctx context.Context, caller policy.Caller, id structs.ServerGroupID) error {
	_, g, err := s.ServerGroup(ctx, caller, RuleDeleteServerGroup, id)
	if err != nil {
		return err
	}
	_, err = instances.ServerGroupDelete.Propose(ctx, s.core, &instances.ServerGroupDeleteRequest{ID: g.ID})
	return err
}
