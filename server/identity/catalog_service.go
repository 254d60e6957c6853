package identity

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of the catalog's services.
var (
	RuleCreateService = policy.Define("identity:create_service", Admin)
	RuleUpdateService = policy.Define("identity:update_service", Admin)
	RuleDeleteService = policy.Define("identity:delete_service", Admin)
)

// FindCatalogService returns a service of the catalog, which may be one of this binary.
func (s *Service) FindCatalogService(st state.Reader, id string) (*identities.CatalogService, error) {
	for _, x := range CatalogServices(st, s.Endpoints) {
		if x.ID == id {
			return x, nil
		}
	}
	return nil, NotFound("service", id)
}

// isOwnService reports whether a service is one of this binary.
func (s *Service) isOwnService(id string) bool {
	return slices.ContainsFunc(s.Endpoints, func(e Endpoint) bool { return ServiceID(e) == id })
}

// CreateCatalogService adds a service to the catalog; apply sets its values.
func (s *Service) CreateCatalogService(ctx context.Context, caller policy.Caller,
	apply func(*identities.CatalogService) error) (*identities.CatalogService, error) {
	if err := caller.Authorize(RuleCreateService, caller.Own()); err != nil {
		return nil, err
	}
	x := identities.CatalogService{ID: nomadlike.NewHexID(), Enabled: true}
	if err := apply(&x); err != nil {
		return nil, err
	}
	_, err := identities.CatalogServiceWrite.Propose(ctx, s.core, &identities.CatalogServiceWriteRequest{Service: x})
	return &x, err
}

// UpdateCatalogService changes a service of the catalog; apply sets the new values. For a service
// of this binary it creates a record.
func (s *Service) UpdateCatalogService(ctx context.Context, caller policy.Caller, id string,
	apply func(*identities.CatalogService) error) (*identities.CatalogService, error) {
	if err := caller.Authorize(RuleUpdateService, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.CatalogService, error) {
		old, err := s.FindCatalogService(st, id)
		if err != nil {
			return nil, err
		}
		x := *old
		if err := apply(&x); err != nil {
			return nil, err
		}
		_, err = identities.CatalogServiceWrite.Propose(ctx, s.core, &identities.CatalogServiceWriteRequest{
			Service: x, Index: old.ModifyIndex})
		return &x, err
	})
}

// DeleteCatalogService removes a service from the catalog with its endpoints and its registered
// limits. Services of this binary cannot be removed.
func (s *Service) DeleteCatalogService(ctx context.Context, caller policy.Caller, id string) error {
	if err := caller.Authorize(RuleDeleteService, caller.Own()); err != nil {
		return err
	}
	if s.isOwnService(id) {
		return errOwnEntry("Service", id)
	}
	_, err := identities.CatalogServiceDelete.Propose(ctx, s.core, &identities.CatalogServiceDeleteRequest{ID: id})
	return err
}
