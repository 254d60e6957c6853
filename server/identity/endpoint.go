package identity

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for changes of endpoints.
var (
	RuleCreateEndpoint = policy.Define("identity:create_endpoint", Admin)
	RuleUpdateEndpoint = policy.Define("identity:update_endpoint", Admin)
	RuleDeleteEndpoint = policy.Define("identity:delete_endpoint", Admin)
)

// EndpointChange has the values of a new endpoint or of a change.
type EndpointChange struct {
	Apply func(*identities.Endpoint) error // sets the values
	// CreateRegion creates the endpoint's region if it does not exist. Otherwise an unknown region
	// is an error.
	CreateRegion bool
}

// FindEndpoint returns an endpoint, which may be one of this binary. root begins the URLs of those.
func (s *Service) FindEndpoint(st state.Reader, root, id string) (*identities.Endpoint, error) {
	for _, x := range Endpoints(st, s.Endpoints, root) {
		if x.ID == id {
			return x, nil
		}
	}
	return nil, NotFound("endpoint", id)
}

// isOwnEndpoint reports whether an endpoint belongs to a service of this binary.
func (s *Service) isOwnEndpoint(st state.Reader, id string) bool {
	for _, region := range regions.Names(st) {
		for _, e := range s.Endpoints {
			if slices.ContainsFunc(Interfaces, func(iface string) bool { return EndpointID(e, iface, region) == id }) {
				return true
			}
		}
	}
	return false
}

// CreateEndpoint adds an endpoint to the catalog.
func (s *Service) CreateEndpoint(ctx context.Context, caller policy.Caller,
	values EndpointChange) (*identities.Endpoint, error) {
	if err := caller.Authorize(RuleCreateEndpoint, caller.Own()); err != nil {
		return nil, err
	}
	x := identities.Endpoint{ID: nomadlike.NewHexID(), Enabled: true}
	if err := values.Apply(&x); err != nil {
		return nil, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return &x, s.writeEndpoint(ctx, st, x, 0, values.CreateRegion)
}

// UpdateEndpoint changes an endpoint. For an endpoint of this binary it creates a record. root
// begins the URLs of the endpoints of this binary.
func (s *Service) UpdateEndpoint(ctx context.Context, caller policy.Caller, root, id string,
	change EndpointChange) (*identities.Endpoint, error) {
	if err := caller.Authorize(RuleUpdateEndpoint, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.Endpoint, error) {
		old, err := s.FindEndpoint(st, root, id)
		if err != nil {
			return nil, err
		}
		x := *old
		if err := change.Apply(&x); err != nil {
			return nil, err
		}
		stored := x
		if record := identities.GetEndpoint(st, id); s.isOwnEndpoint(st, id) && (record == nil || record.URL == "") &&
			x.URL == old.URL {
			stored.URL = "" // the URL keeps following the address by which clients reach this cloud
		}
		return &x, s.writeEndpoint(ctx, st, stored, old.ModifyIndex, change.CreateRegion)
	})
}

// writeEndpoint stores an endpoint. With createRegion it first creates the endpoint's region,
// unless that exists.
func (s *Service) writeEndpoint(ctx context.Context, st state.Reader, x identities.Endpoint, index uint64,
	createRegion bool) error {
	if createRegion && x.RegionID != "" {
		if _, err := FindRegion(st, x.RegionID); err != nil {
			if _, err := identities.RegionWrite.Propose(ctx, s.core, &identities.RegionWriteRequest{
				Region: identities.Region{ID: x.RegionID}}); err != nil {
				return err
			}
		}
	}
	_, err := identities.EndpointWrite.Propose(ctx, s.core, &identities.EndpointWriteRequest{
		Endpoint: x, Index: index, Known: s.isOwnService(x.ServiceID)})
	return err
}

// DeleteEndpoint removes an endpoint with its associations. Endpoints of this binary cannot be
// removed.
func (s *Service) DeleteEndpoint(ctx context.Context, caller policy.Caller, id string) error {
	if err := caller.Authorize(RuleDeleteEndpoint, caller.Own()); err != nil {
		return err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if s.isOwnEndpoint(st, id) {
		return errOwnEntry("Endpoint", id)
	}
	_, err = identities.EndpointDelete.Propose(ctx, s.core, &identities.EndpointDeleteRequest{ID: id})
	return err
}
