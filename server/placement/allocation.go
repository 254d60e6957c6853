package placement

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Consumer returns a consumer with its allocations, or nil, and the generations of its providers.
func (s Service) Consumer(ctx context.Context, caller policy.Caller,
	id structs.ConsumerID) (*providers.Consumer, map[structs.ProviderID]uint64, error) {
	st, err := s.read(ctx, caller, RuleListAllocations)
	if err != nil {
		return nil, nil, err
	}
	c, generations := providers.GetConsumer(st, id), map[structs.ProviderID]uint64{}
	if c != nil {
		for _, a := range c.Allocations {
			generations[a.ProviderID] = instances.ProviderGeneration(st, a.ProviderID)
		}
	}
	return c, generations, nil
}

// ProviderConsumers returns a provider and the result of providers.ConsumersOfProvider.
func (s Service) ProviderConsumers(ctx context.Context, caller policy.Caller,
	id structs.ProviderID) (*providers.View, []*providers.Consumer, error) {
	st, err := s.read(ctx, caller, RuleProviderAllocations)
	if err != nil {
		return nil, nil, err
	}
	v := providers.Get(st, id)
	if v == nil {
		return nil, nil, notFound("Resource provider '%s' not found: %v", id, providers.NotFound(id))
	}
	return v, providers.ConsumersOfProvider(st, id), nil
}

// SetAllocations replaces the allocations of one consumer.
func (s Service) SetAllocations(ctx context.Context, caller policy.Caller, c providers.ConsumerChange) error {
	return s.allocate(ctx, caller, RuleUpdateAllocations, []providers.ConsumerChange{c}, nil)
}

// ManageAllocations replaces the allocations of several consumers, all or none.
func (s Service) ManageAllocations(ctx context.Context, caller policy.Caller, list []providers.ConsumerChange) error {
	return s.allocate(ctx, caller, RuleManageAllocations, list, nil)
}

// Reshape replaces inventories and allocations, all or none.
func (s Service) Reshape(ctx context.Context, caller policy.Caller, inventories []providers.Inventories,
	consumers []providers.ConsumerChange) error {
	return s.allocate(ctx, caller, RuleReshape, consumers, inventories)
}

func (s Service) allocate(ctx context.Context, caller policy.Caller, rule *policy.Rule,
	consumers []providers.ConsumerChange, inventories []providers.Inventories) error {
	if err := authorize(caller, rule); err != nil {
		return err
	}
	for _, in := range inventories {
		if err := (&InventoryChange{Inventories: in, MayBeEmpty: true}).check("update"); err != nil {
			return err
		}
	}
	for _, c := range consumers {
		for _, a := range c.Allocations {
			if !providers.Custom(a.Class) && !standardClass(a.Class) {
				return invalid("Unable to allocate inventory for consumer %s: No such resource class %s.", c.ID,
					a.Class)
			}
		}
	}
	_, err := providers.Allocate.Propose(ctx, s.core,
		&providers.AllocateRequest{Consumers: consumers, Inventories: inventories, Now: now()})
	return err
}

// DeleteAllocations deletes the allocations of a consumer.
func (s Service) DeleteAllocations(ctx context.Context, caller policy.Caller, id structs.ConsumerID) error {
	if err := authorize(caller, RuleDeleteAllocations); err != nil {
		return err
	}
	_, err := providers.Release.Propose(ctx, s.core, &providers.ReleaseRequest{ID: id})
	return err
}
