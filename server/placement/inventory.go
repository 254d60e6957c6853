package placement

import (
	"context"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// InventoryChange has new inventories for a provider.
type InventoryChange struct {
	providers.Inventories
	// MayBeEmpty allows an inventory without capacity, for example with everything reserved.
	MayBeEmpty bool
}

// check refuses inventories of unknown standard classes and impossible capacities.
func (c *InventoryChange) check(verb string) error {
	for _, class := range slices.Sorted(maps.Keys(c.ByClass)) {
		if !providers.Custom(class) && !standardClass(class) {
			return providers.UnknownClass(c.ID, class)
		}
		inv, relation := c.ByClass[class], "greater than"
		if !c.MayBeEmpty {
			relation = "greater than or equal to"
		}
		if inv.Reserved > inv.Total || inv.Capacity() <= 0 && !c.MayBeEmpty {
			return invalid("Unable to %s inventory for resource provider %s: Invalid inventory for '%s' on resource "+
				"provider '%[2]s'. The reserved value is %[4]s total.", verb, c.ID, class, relation)
		}
	}
	return nil
}

// editInventories stores what edit makes of a provider's inventories. Without a generation it calls
// edit again if the provider has changed meanwhile.
func (s Service) editInventories(ctx context.Context, caller policy.Caller, rule *policy.Rule, id structs.ProviderID,
	generation *int64, edit func(all map[string]instances.Inventory) error) (*providers.View, error) {
	if err := authorize(caller, rule); err != nil {
		return nil, err
	}
	update := func(st state.Reader) (*providers.View, error) {
		v, err := providers.Current(st, id, generation)
		if err != nil {
			return nil, err
		}
		all, read := map[string]instances.Inventory{}, int64(v.Generation)
		maps.Copy(all, v.Inventories)
		if err := edit(all); err != nil {
			return nil, err
		}
		return providers.SetInventories.Propose(ctx, s.core, &providers.SetInventoriesRequest{Now: now(),
			Inventories: providers.Inventories{ID: id, Generation: &read, ByClass: all}})
	}
	if generation == nil {
		return fsm.Retry(ctx, s.core, update)
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	return update(st)
}

// SetInventories replaces all inventories of a provider.
func (s Service) SetInventories(ctx context.Context, caller policy.Caller, c InventoryChange) (*providers.View, error) {
	return s.editInventories(ctx, caller, RuleUpdateInventory, c.ID, c.Generation,
		func(all map[string]instances.Inventory) error {
			clear(all)
			maps.Copy(all, c.ByClass)
			return c.check("update")
		})
}

// AddInventories gives a provider inventories. A class that it has is KindConflict.
func (s Service) AddInventories(ctx context.Context, caller policy.Caller, c InventoryChange) (*providers.View, error) {
	return s.editInventories(ctx, caller, RuleCreateInventory, c.ID, c.Generation,
		func(all map[string]instances.Inventory) error {
			if err := c.check("create"); err != nil {
				return err
			}
			for class, inv := range c.ByClass {
				if _, exists := all[class]; exists {
					// Placement's code, but without Changed: a retry would not help.
					return &structs.Error{Kind: structs.KindConflict, Reason: providers.CodeConcurrentUpdate,
						Message: "Update conflict: the resource provider already has an inventory of " + class}
				}
				all[class] = inv
			}
			return nil
		})
}

// UpdateInventories changes some inventories of a provider. A class that it lacks is KindInvalid.
func (s Service) UpdateInventories(ctx context.Context, caller policy.Caller,
	c InventoryChange) (*providers.View, error) {
	return s.editInventories(ctx, caller, RuleUpdateInventory, c.ID, c.Generation,
		func(all map[string]instances.Inventory) error {
			if err := c.check("update"); err != nil {
				return err
			}
			for class, inv := range c.ByClass {
				if _, exists := all[class]; !exists {
					return invalid("No inventory record with resource class for resource provider %s: No inventory of "+
						"class %s found.", c.ID, class)
				}
				all[class] = inv
			}
			return nil
		})
}

// DeleteInventory deletes a provider's inventory of a class, or all of them if class is "". On a host,
// a class that its client reports returns to the reported values.
func (s Service) DeleteInventory(ctx context.Context, caller policy.Caller, id structs.ProviderID, class string) error {
	_, err := s.editInventories(ctx, caller, RuleDeleteInventory, id, nil,
		func(all map[string]instances.Inventory) error {
			if class == "" {
				clear(all)
			} else if _, exists := all[class]; !exists {
				return notFound("No inventory of class %s found for delete", class)
			}
			delete(all, class)
			return nil
		})
	return err
}
