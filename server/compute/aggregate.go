package compute

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Aggregate returns a host aggregate if the caller may apply the rule, and the state that it was
// read from.
func (s *Service) Aggregate(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	id structs.AggregateID) (state.Reader, *instances.Aggregate, error) {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return nil, nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return rd, nil, err
	}
	a := instances.GetAggregate(rd, id)
	if a == nil {
		return rd, nil, notFound("Aggregate %d could not be found.", id)
	}
	return rd, a, nil
}

// CreateAggregate creates a host aggregate without hosts. zone makes it an availability zone; ""
// does not.
func (s *Service) CreateAggregate(ctx context.Context, caller policy.Caller, name,
	zone string) (*instances.Aggregate, error) {
	if err := caller.Authorize(RuleCreateAggregate, caller.Own()); err != nil {
		return nil, err
	}
	req := &instances.AggregateCreateRequest{UUID: nomadlike.NewUUID(), Name: strings.TrimSpace(name), Now: s.Time()}
	if zone != "" {
		req.Metadata = map[string]string{instances.AggregateZoneKey: strings.TrimSpace(zone)}
	}
	return instances.AggregateCreate.Propose(ctx, s.core, req)
}

// UpdateAggregate changes the name of an aggregate unless it is nil, and its zone. A nil zone ends
// the availability zone.
func (s *Service) UpdateAggregate(ctx context.Context, caller policy.Caller, id structs.AggregateID, name *string,
	zone Change[*string]) (*instances.Aggregate, error) {
	if err := caller.Authorize(RuleUpdateAggregate, caller.Own()); err != nil {
		return nil, err
	}
	req := &instances.AggregateUpdateRequest{ID: id, Now: s.Time()}
	if name != nil {
		trimmed := strings.TrimSpace(*name)
		req.Name = &trimmed
	}
	if zone.Set {
		req.Metadata = map[string]*string{instances.AggregateZoneKey: zone.Value}
	}
	return instances.AggregateUpdate.Propose(ctx, s.core, req)
}

// SetAggregateMetadata changes items of an aggregate's metadata; nil removes an item.
func (s *Service) SetAggregateMetadata(ctx context.Context, caller policy.Caller, id structs.AggregateID,
	items map[string]*string) (*instances.Aggregate, error) {
	if err := caller.Authorize(RuleSetAggregateMetadata, caller.Own()); err != nil {
		return nil, err
	}
	return instances.AggregateUpdate.Propose(ctx, s.core, &instances.AggregateUpdateRequest{ID: id, Metadata: items,
		Verb: instances.AggregateMetadataVerb, Now: s.Time()})
}

// DeleteAggregate deletes an aggregate without hosts.
func (s *Service) DeleteAggregate(ctx context.Context, caller policy.Caller, id structs.AggregateID) error {
	if err := caller.Authorize(RuleDeleteAggregate, caller.Own()); err != nil {
		return err
	}
	_, err := instances.AggregateDelete.Propose(ctx, s.core, &instances.AggregateDeleteRequest{ID: id})
	return err
}

// AddAggregateHost adds a host, by its name, to an aggregate.
func (s *Service) AddAggregateHost(ctx context.Context, caller policy.Caller, id structs.AggregateID,
	host string) (*instances.Aggregate, error) {
	req, err := s.aggregateHost(ctx, caller, RuleAddAggregateHost, id, host)
	if err != nil {
		return nil, err
	}
	return instances.AggregateAddHost.Propose(ctx, s.core, req)
}

// RemoveAggregateHost removes a host, by its name, from an aggregate.
func (s *Service) RemoveAggregateHost(ctx context.Context, caller policy.Caller, id structs.AggregateID,
	host string) (*instances.Aggregate, error) {
	req, err := s.aggregateHost(ctx, caller, RuleRemoveAggregateHost, id, host)
	if err != nil {
		return nil, err
	}
	return instances.AggregateRemoveHost.Propose(ctx, s.core, req)
}

func (s *Service) aggregateHost(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.AggregateID,
	host string) (*instances.AggregateHostRequest, error) {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return nil, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	h := instances.HostByName(rd, host)
	if h == nil {
		return nil, notFound("Compute host %s could not be found.", host)
	}
	return &instances.AggregateHostRequest{ID: id, HostID: h.ID}, nil
}

// CacheImages makes the hosts of an aggregate fetch images, so that instances build faster there.
// It returns before they have them.
func (s *Service) CacheImages(ctx context.Context, caller policy.Caller, id structs.AggregateID,
	imageIDs []structs.ImageID) error {
	for i, image := range imageIDs {
		if slices.Contains(imageIDs[:i], image) {
			return invalid("Duplicate images in request")
		}
	}
	_, a, err := s.Aggregate(ctx, caller, RuleCacheImages, id)
	if err != nil {
		return err
	}
	for _, image := range imageIDs {
		_, err := s.Images.Use(ctx, caller, string(image))
		if structs.IsKind(err, structs.KindNotFound) {
			return invalid("Image %s could not be found.", image)
		}
		if err != nil {
			return err
		}
	}
	_, err = commands.ImageCachingBegin.Propose(ctx, s.core, &instances.ImageCachingBeginRequest{
		ID: nomadlike.NewUUID(), AggregateID: a.ID, Images: imageIDs, Now: s.Time()})
	return err
}
