package scheduler

import (
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
)

// NeedsOf returns what the extra specs of a flavor ask for in extra resource classes, or nil.
//
// Each class of resources:CLASS may come from another provider. The classes of a group G come from
// one provider with the traits trait[G]:T. That is the host if the group also has a class that
// clients report.
func NeedsOf(specs map[string]string) []providers.Need {
	needs, _ := parseNeeds(specs)
	return needs
}

// parseNeeds is NeedsOf. It also returns the groups with extra classes, whose traits are in the needs.
func parseNeeds(specs map[string]string) (needs []providers.Need, groups map[string]*providers.Need) {
	var keys []string
	// order-free: the keys are sorted below
	for key, value := range specs {
		if class, n, ok := resourceSpec(key, value); ok && n > 0 && instances.ExtraClass(class) {
			keys = append(keys, key)
		}
	}
	if keys == nil {
		return nil, nil
	}
	slices.Sort(keys)
	groups = map[string]*providers.Need{}
	for _, key := range keys {
		class, n, _ := resourceSpec(key, specs[key])
		amount, group := instances.Allocation{Class: class, Amount: n}, groupOfSpec(key, "resources")
		if group == "" {
			needs = append(needs, providers.Need{Amounts: []instances.Allocation{amount}})
			continue
		}
		if groups[group] == nil {
			groups[group] = &providers.Need{Isolated: specs["group_policy"] == "isolate"}
		}
		groups[group].Amounts = append(groups[group].Amounts, amount)
	}
	for _, key := range slices.Sorted(maps.Keys(specs)) {
		if class, n, ok := resourceSpec(key, specs[key]); ok && n > 0 && !instances.ExtraClass(class) {
			if need := groups[groupOfSpec(key, "resources")]; need != nil {
				need.OnHost = true
			}
		}
		trait, ok := grouped(key, "trait")
		if need := groups[groupOfSpec(key, "trait")]; ok && need != nil && specs[key] == "required" {
			need.Required = append(need.Required, trait)
		} else if ok && need != nil && specs[key] == "forbidden" {
			need.Forbidden = append(need.Forbidden, trait)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		needs = append(needs, *groups[group])
	}
	return needs, groups
}

// groupOfSpec returns G of a key "<prefix>[G]:<name>".
func groupOfSpec(key, prefix string) string {
	group, _, _ := strings.Cut(strings.TrimPrefix(key, prefix), ":")
	return group
}

// chooseExtras returns the allocations for the request's extra classes on a host.
func (q *query) chooseExtras(h *candidate) ([]instances.Allocation, error) {
	s := q.scheduler
	if s.pool == nil {
		s.pool = providers.NewPool(s.reader)
	}
	return s.pool.Choose(h.host, q.InstanceID, q.extras)
}

// inventoryRefuses returns why inventories that operators have set refuse the request on a host,
// or "".
func (q *query) inventoryRefuses(h *candidate) string {
	if q.extras != nil {
		if _, err := q.chooseExtras(h); err != nil {
			return err.Error()
		}
	}
	return h.host.UnitsRefuse(q.Resources)
}
