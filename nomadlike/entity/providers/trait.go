package providers

import (
	_ "embed"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TraitSharing marks a provider that shares its inventories with the members of its aggregates.
const TraitSharing = "MISC_SHARES_VIA_AGGREGATE"

// Custom reports whether a trait or a resource class has a name that operators may create.
func Custom(name string) bool { return strings.HasPrefix(name, "CUSTOM_") }

//go:embed traits.txt
var traitsText string

// StandardTraits returns the traits of the library os-traits. Commands must not call it.
func StandardTraits() []string {
	return slices.DeleteFunc(strings.Split(traitsText, "\n"), func(s string) bool { return s == "" || s[0] == '#' })
}

// CustomName is a custom trait or resource class.
type CustomName struct {
	structs.Meta
	Name string `codec:"name"`
}

// NameRequest creates or deletes a custom trait or resource class. To delete an unknown one is
// KindNotFound, and one that a provider has KindConflict.
type NameRequest struct {
	Name string `codec:"n"`
}

// SetTraitsRequest replaces the traits of a provider. A host keeps those that its client reports. An
// unknown custom trait is KindInvalid. Generation may be nil.
type SetTraitsRequest struct {
	ID         structs.ProviderID `codec:"id"`
	Generation *int64             `codec:"g"`
	Traits     []string           `codec:"t,omitempty"`
	Now        structs.Time       `codec:"now"`
}

var traitTable = state.NewTable("custom_traits", func(v *CustomName) []string { return []string{v.Name} })

// CustomTraits returns the traits that operators have created, sorted.
func CustomTraits(r state.Reader) (out []string) {
	for t := range traitTable.All(r) {
		out = append(out, t.Name)
	}
	return out
}

// TraitsInUse returns the traits that a provider or a host has. Clients may report any name.
func TraitsInUse(r state.Reader) map[string]bool {
	out := map[string]bool{}
	add := func(traits []string) {
		for _, t := range traits {
			out[t] = true
		}
	}
	for h := range instances.Hosts(r) {
		add(h.Traits)
	}
	for p := range providerTable.All(r) {
		add(p.Traits)
	}
	return out
}

// CreateTrait creates a custom trait, and reports whether it is new.
var CreateTrait = fsm.RegisterOnce(244, "trait-create", func(tx *state.Txn, r *NameRequest) (bool, error) {
	return createName(tx, traitTable, r.Name), nil
})

func createName(tx *state.Txn, table *state.Table[CustomName], name string) bool {
	if table.Get(tx, name) != nil {
		return false
	}
	table.Put(tx, &CustomName{Name: name})
	return true
}

// DeleteTrait deletes a custom trait.
var DeleteTrait = fsm.RegisterOnce(245, "trait-delete", func(tx *state.Txn, r *NameRequest) (fsm.None, error) {
	if TraitsInUse(tx)[r.Name] {
		return fsm.None{}, conflict("The trait %s is in use by a resource provider.", r.Name)
	}
	if traitTable.Delete(tx, r.Name) == nil {
		return fsm.None{}, structs.Errorf(structs.KindNotFound, "No such trait(s): %s.", r.Name)
	}
	return fsm.None{}, nil
})

// SetTraits replaces the traits of a provider. As in Placement, the generation stays if they do.
var SetTraits = fsm.RegisterOnce(246, "provider-set-traits", func(tx *state.Txn, r *SetTraitsRequest) (*View, error) {
	v, err := Current(tx, r.ID, r.Generation)
	if err != nil {
		return nil, err
	}
	traits := sortedSet(r.Traits)
	var inUse map[string]bool
	for _, t := range traits {
		if !Custom(t) || traitTable.Get(tx, t) != nil {
			continue
		}
		if inUse == nil {
			inUse = TraitsInUse(tx)
		}
		if !inUse[t] {
			return nil, invalid("No such trait %s", t)
		}
	}
	if v.OfHost {
		changeHost(tx, v, r.Now, func(h *instances.Host) { h.SetTraits(traits) })
	} else {
		change(tx, v, r.Now, func(p *Provider) { p.Traits = traits })
	}
	if !slices.Equal(v.Traits, Get(tx, v.ID).Traits) {
		instances.RaiseProviderGeneration(tx, v.ID)
	}
	return Get(tx, v.ID), nil
})
