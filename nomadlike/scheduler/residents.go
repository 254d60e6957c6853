package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// residents has what TypeAffinityFilter and ImagePropertiesWeigher know of the instances on hosts,
// including the placements of the running Place. It is empty unless one of them is enabled. A host is
// read when a request needs it, and again after each of its changes.
type residents struct {
	seen       *state.Follower[instances.Instance]
	flavors    map[structs.HostID][]heldFlavor
	properties map[structs.HostID]map[imageProperty]int // number of instances with each
}

func (r *residents) forget(host structs.HostID) {
	delete(r.flavors, host)
	delete(r.properties, host)
}

// refreshResidents follows the changes of instances that leave the usage of their hosts alone, such as
// a rebuild.
func (c *Cache) refreshResidents(r state.Reader) {
	if !c.groups.likeness && !c.oneFlavor {
		c.residents = residents{}
		return
	}
	if c.residents.seen == nil {
		c.residents = residents{new(state.Follower[instances.Instance]), map[structs.HostID][]heldFlavor{},
			map[structs.HostID]map[imageProperty]int{}}
		instances.ChangedInstances(r, c.residents.seen) // no host has been read, so they do not matter
		return
	}
	for old, now := range instances.ChangedInstances(r, c.residents.seen) {
		if old != nil && now != nil && old.HostID == now.HostID && old.MigrationID == now.MigrationID &&
			old.Deleted() == now.Deleted() && old.Flavor.ID == now.Flavor.ID &&
			maps.Equal(old.ImageProps, now.ImageProps) {
			continue
		}
		hosts := []structs.HostID{cmp.Or(old, now).HostID, cmp.Or(now, old).HostID}
		for claim := range instances.Claims(r, cmp.Or(now, old).ID) {
			hosts = append(hosts, claim.HostID)
		}
		for _, id := range slices.Compact(hosts) {
			if i, ok := c.positions[id]; ok {
				c.recount(i)
			}
		}
	}
}

// planResident adds the instance of a request to a host until resetPlanned.
func (c *Cache) planResident(r *Request, h *candidate) {
	if c.oneFlavor {
		c.residents.flavors[h.host.ID] = append(c.flavorsOn(h), heldFlavor{r.InstanceID, r.FlavorID})
	}
	if c.groups.likeness {
		countProperties(c.propertiesOn(h), r.ImageProps)
	}
}

// heldFlavor is a flavor with which an instance is on a host.
type heldFlavor struct {
	instance structs.InstanceID
	flavor   structs.FlavorID
}

// heldFlavors returns the flavors on a host. An instance that is resized has its old flavor on the source
// and its new one on the destination.
func heldFlavors(r state.Reader, host structs.HostID) (all []heldFlavor) {
	for c := range instances.ClaimsOnHost(r, host) {
		ins := instances.GetInstance(r, c.InstanceID)
		if ins == nil {
			continue
		}
		m := cmp.Or(instances.OpenMigration(r, ins), &instances.Migration{})
		if m.SourceID == host {
			all = append(all, heldFlavor{ins.ID, m.OldFlavor.ID})
		}
		if m.DestID == host {
			all = append(all, heldFlavor{ins.ID, m.NewFlavor.ID})
		}
		if m.SourceID != host && m.DestID != host {
			all = append(all, heldFlavor{ins.ID, ins.Flavor.ID})
		}
	}
	return all
}

func (c *Cache) flavorsOn(h *candidate) []heldFlavor {
	all, known := c.residents.flavors[h.host.ID]
	if !known {
		all = heldFlavors(c.reader, h.host.ID)
		c.residents.flavors[h.host.ID] = all
	}
	return all
}

// otherFlavor returns another instance with another flavor, or nil.
func otherFlavor(all []heldFlavor, id structs.InstanceID, flavor structs.FlavorID) *heldFlavor {
	for i := range all {
		if all[i].flavor != flavor && all[i].instance != id {
			return &all[i]
		}
	}
	return nil
}

func (f *heldFlavor) refusal() string {
	return fmt.Sprintf("has an instance of another flavor: %s", f.flavor)
}

// FlavorRefuses returns why TypeAffinityFilter keeps an instance with a flavor from a host, or "". It is
// for the plan applier, because two placements can each be right alone.
func FlavorRefuses(r state.Reader, id structs.InstanceID, flavor structs.FlavorID, host structs.HostID) string {
	s := settings.GetClusterSettings(r)
	if s.Format < fsm.FormatJobs || !slices.Contains(s.Filters, typeAffinityFilter{}.name()) {
		return ""
	}
	if other := otherFlavor(heldFlavors(r, host), id, flavor); other != nil {
		return other.refusal()
	}
	return ""
}

// typeAffinityFilter is Nova's TypeAffinityFilter. A host takes instances of only one flavor at a time.
type typeAffinityFilter struct{}

func (typeAffinityFilter) name() string        { return "TypeAffinityFilter" }
func (typeAffinityFilter) applies(*query) bool { return true }
func (typeAffinityFilter) pass(q *query, h *candidate) bool {
	return otherFlavor(q.scheduler.cache.flavorsOn(h), q.InstanceID, q.FlavorID) == nil
}
func (typeAffinityFilter) why(q *query, h *candidate) string {
	return otherFlavor(q.scheduler.cache.flavorsOn(h), q.InstanceID, q.FlavorID).refusal()
}

// weighedProperty is a property of a request's image that ImagePropertiesWeigher counts.
type weighedProperty struct {
	imageProperty
	weight float64
}

// weighedProperties returns the properties by key, because the sum of floating-point numbers depends on
// their order.
func weighedProperties(properties map[string]string, weights map[string]float64) (all []weighedProperty) {
	for _, key := range slices.Sorted(maps.Keys(properties)) {
		if weight, listed := weights[key]; listed {
			all = append(all, weighedProperty{imageProperty{key, properties[key]}, weight})
		} else if len(weights) == 0 {
			all = append(all, weighedProperty{imageProperty{key, properties[key]}, 1})
		}
	}
	return all
}

func countProperties(counts map[imageProperty]int, properties map[string]string) {
	// order-free: each property has its own count
	for key, value := range properties {
		counts[imageProperty{key, value}]++
	}
}

func (c *Cache) propertiesOn(h *candidate) map[imageProperty]int {
	counts, known := c.residents.properties[h.host.ID]
	if !known {
		counts = map[imageProperty]int{}
		for ins := range instances.InstancesOnHost(c.reader, h.host.ID) {
			if !ins.Deleted() {
				countProperties(counts, ins.ImageProps)
			}
		}
		c.residents.properties[h.host.ID] = counts
	}
	return counts
}

// likeness returns the raw value of Nova's ImagePropertiesWeigher: how often the instances on a host have
// the properties of the request's image.
func (c *Cache) likeness(q *query, h *candidate) (sum float64) {
	for _, p := range q.weighedProperties {
		sum += float64(p.weight * float64(c.propertiesOn(h)[p.imageProperty]))
	}
	return sum
}
