package placement

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Condition is a condition on a set of names, such as the traits or the aggregates of a provider.
type Condition struct {
	AnyOf  [][]string // the set has a name of each list
	NoneOf []string
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
}

func (c Condition) hasRequired(set []string) bool {
	return !slices.ContainsFunc(c.AnyOf, func(names []string) bool { return !overlap(names, set) })
}

func (c Condition) hasForbidden(set []string) bool { return overlap(c.NoneOf, set) }

func (c Condition) metBy(set []string) bool { return c.hasRequired(set) && !c.hasForbidden(set) }

// size returns the number of names.
func (c Condition) size() int {
	n := len(c.NoneOf)
	for _, names := range c.AnyOf {
		n += len(names)
	}
	return n
}

// Group is a request group. One provider meets a group with a suffix. The resources of the group
// without a suffix may come from several providers, which have its required traits together.
type Group struct {
	Suffix     string
	Resources  map[string]int64
	Traits     Condition
	Aggregates Condition
	InTree     structs.ProviderID // any provider of the tree, or ""
}

// metBy reports whether one provider meets the group, apart from InTree.
func (g *Group) metBy(v *providers.View) bool {
	for class, n := range g.Resources {
		if !fits(v, class, n) {
			return false
		}
	}
	return g.Traits.metBy(v.Traits) && g.Aggregates.metBy(v.Aggregates)
}

func fits(v *providers.View, class string, n int64) bool {
	inv, ok := v.Inventories[class]
	return ok && inv.Fits(v.Used[class], n)
}

// checkGroups refuses groups with unknown resource classes or traits.
func checkGroups(st state.Reader, groups ...Group) error {
	var traits []string
	for _, g := range groups {
		for class := range g.Resources {
			if !classExists(st, class) {
				return invalid("Invalid resource class in resources parameter: No such resource class %s.", class)
			}
		}
		traits = append(append(traits, g.Traits.NoneOf...), slices.Concat(g.Traits.AnyOf...)...)
	}
	if name, unknown := unknownTrait(st, traits); unknown {
		return invalid(`Invalid trait(s) in "required" parameter: No such trait(s): %s.`, name)
	}
	return nil
}
