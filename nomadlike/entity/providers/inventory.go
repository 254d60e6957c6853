package providers

import (
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Inventories are all inventories of a provider. A class that is left out is deleted; on a host it
// returns to what the client reports. Generation may be nil.
type Inventories struct {
	ID         structs.ProviderID             `codec:"id"`
	Generation *int64                         `codec:"g"`
	ByClass    map[string]instances.Inventory `codec:"inv,omitempty"`
}

// SetInventoriesRequest replaces the inventories of a provider. An unknown custom class is
// KindInvalid. KindConflict are another generation, to leave out a class with allocations, and to
// change a hardware class of a host. As in Placement, a capacity may fall below the usage.
type SetInventoriesRequest struct {
	Inventories Inventories  `codec:"i"`
	Now         structs.Time `codec:"now"`
}

// SetInventories replaces the inventories of a provider.
var SetInventories = fsm.RegisterOnce(250, "provider-set-inventories",
	func(tx *state.Txn, r *SetInventoriesRequest) (*View, error) {
		if err := setInventories(tx, &r.Inventories, r.Now); err != nil {
			return nil, err
		}
		return Get(tx, r.Inventories.ID), nil
	})

func setInventories(tx *state.Txn, in *Inventories, now structs.Time) error {
	v, err := Current(tx, in.ID, in.Generation)
	if err != nil {
		return err
	}
	if len(in.ByClass) > maxClasses {
		return invalid("A resource provider can have at most %d inventories.", maxClasses)
	}
	for _, class := range slices.Sorted(maps.Keys(in.ByClass)) {
		if Custom(class) && !HasCustomClass(tx, class) {
			return UnknownClass(v.ID, class)
		}
		if v.OfHost && instances.HardwareClass(class) && in.ByClass[class] != v.Inventories[class] {
			return conflict("The inventory of %s on compute host %s counts its processors or devices. Change the "+
				"configuration of its client instead.", class, v.ID)
		}
	}
	var inUse []string
	for _, class := range slices.Sorted(maps.Keys(v.Inventories)) {
		if _, stays := in.ByClass[class]; !stays && v.Used[class] > 0 {
			inUse = append(inUse, class)
		}
	}
	if inUse != nil {
		return Errorf(structs.KindConflict, CodeInventoryInUse, "Inventory for '%s' on resource provider '%s' in use.",
			strings.Join(inUse, ", "), v.ID)
	}
	if v.OfHost {
		s := settings.GetClusterSettings(tx)
		changeHost(tx, v, now, func(h *instances.Host) { h.SetInventories(in.ByClass, s) })
	} else {
		change(tx, v, now, func(p *Provider) { p.Inventories = in.ByClass })
	}
	instances.RaiseProviderGeneration(tx, v.ID)
	return nil
}

// UnknownClass returns the error for an inventory of a resource class that does not exist.
func UnknownClass(id structs.ProviderID, class string) error {
	return invalid("Unknown resource class in inventory for resource provider %s: No such resource class %s.", id,
		class)
}
