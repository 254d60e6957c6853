package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of limits.
var (
	RuleCreateLimits = policy.Define("identity:create_limits", Admin)
	RuleUpdateLimit  = policy.Define("identity:update_limit", Admin)
	RuleDeleteLimit  = policy.Define("identity:delete_limit", Admin)
)

// NewLimit has the values of a new limit. It overrides the registered limit for a resource of a
// service, either for a project or for a domain.
type NewLimit struct {
	ServiceID   string
	RegionID    string // "" for all regions
	Resource    string
	Value       int64 // -1 means no limit
	Description string
	ProjectID   structs.ProjectID // may be the id of a domain, which acts as a project too
	DomainID    structs.DomainID
}

// FindLimit returns a limit.
func FindLimit(st state.Reader, id string) (*identities.Limit, error) {
	if l := identities.GetLimit(st, id); l != nil {
		return l, nil
	}
	return nil, NotFound("limit for", id)
}

// checkLimited returns an error if the service or the region of a limit does not exist. target is
// limit or registered_limit.
func (s *Service) checkLimited(st state.Reader, serviceID, regionID, target string) error {
	if _, err := s.FindCatalogService(st, serviceID); err != nil {
		return Missing("service_id", target)
	}
	if regionID != "" && !identities.IsBuiltinRegion(st, regionID) && identities.GetRegion(st, regionID) == nil {
		return Missing("region_id", target)
	}
	return nil
}

// CreateLimits creates all of the limits or none.
func (s *Service) CreateLimits(ctx context.Context, caller policy.Caller, limits []NewLimit) ([]identities.Limit,
	error) {
	if err := caller.Authorize(RuleCreateLimits, caller.Own()); err != nil {
		return nil, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	req := &identities.LimitsWriteRequest{}
	for _, x := range limits {
		if err := s.checkLimited(st, x.ServiceID, x.RegionID, "limit"); err != nil {
			return nil, err
		}
		l := identities.Limit{ID: nomadlike.NewHexID(), ProjectID: x.ProjectID, DomainID: x.DomainID, Value: x.Value,
			Description: x.Description}
		if d := identities.GetDomain(st, structs.DomainID(l.ProjectID)); d != nil {
			l.ProjectID, l.DomainID = "", d.ID
		}
		for of := range identities.RegisteredLimitsOfService(st, x.ServiceID) {
			if of.RegionID == x.RegionID && of.Resource == x.Resource {
				l.RegisteredID = of.ID
			}
		}
		req.Limits = append(req.Limits, l)
	}
	_, err = identities.LimitsWrite.Propose(ctx, s.core, req)
	return req.Limits, err
}

// UpdateLimit changes a limit; apply sets the new values.
func (s *Service) UpdateLimit(ctx context.Context, caller policy.Caller, id string,
	apply func(*identities.Limit)) (*identities.Limit, error) {
	if err := caller.Authorize(RuleUpdateLimit, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.Limit, error) {
		old, err := FindLimit(st, id)
		if err != nil {
			return nil, err
		}
		l := *old
		apply(&l)
		_, err = identities.LimitsWrite.Propose(ctx, s.core, &identities.LimitsWriteRequest{
			Limits: []identities.Limit{l}, Index: old.ModifyIndex})
		return &l, err
	})
}

// DeleteLimit removes a limit, so that the registered limit applies again.
func (s *Service) DeleteLimit(ctx context.Context, caller policy.Caller, id string) error {
	if err := caller.Authorize(RuleDeleteLimit, caller.Own()); err != nil {
		return err
	}
	_, err := identities.LimitDelete.Propose(ctx, s.core, &identities.LimitDeleteRequest{ID: id})
	return err
}
