package scheduler

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
)

// Miss is a host that refuses a request, with all filters that do.
type Miss struct {
	Host    *instances.Host
	Filters []string
	Reasons []string // one for each filter
	// Limit is the resource class that is shortest if the first filter is that of capacity, and
	// otherwise the name of that filter.
	Limit string

	distance float64 // orders the hosts that fail equally many filters
}

// Misses returns the hosts that refuse a request, those with the fewest filters first. It leaves out
// the hosts for which skip returns true. Unlike Place, it runs every filter on every host.
func (s *Scheduler) Misses(r *Request, skip func(*instances.Host) bool) (all []Miss) {
	q := s.query(r)
	for i := range s.cache.hosts {
		if h := &s.cache.hosts[i]; !skip(h.host) {
			if m := s.cache.miss(q, h); m.Filters != nil {
				all = append(all, m)
			}
		}
	}
	slices.SortFunc(all, func(a, b Miss) int {
		return cmp.Or(len(a.Filters)-len(b.Filters), cmp.Compare(a.distance, b.distance),
			cmp.Compare(a.Host.Name, b.Host.Name))
	})
	return all
}

func (c *Cache) miss(q *query, h *candidate) Miss {
	m := Miss{Host: h.host}
	for _, f := range c.filters {
		why, limit, distance := "", f.name(), 1.0
		if static, ok := f.(staticFilter); ok {
			why = static.refuse(q.profile, h)
		}
		if live, ok := f.(liveFilter); ok && why == "" && live.applies(q) && !live.pass(q, h) {
			why = cmp.Or(live.why(q, h), "refused")
		}
		if why == "" {
			continue
		}
		switch f.(type) {
		case placementCapacity:
			if class, share := shortage(q.needs(h.host.ID), h.free); class != "" {
				limit, distance = class, min(share, 1)
			}
		case computeFilter:
			distance = 2 // a host in service says more about the request
		}
		m.Filters, m.Reasons = append(m.Filters, f.name()), append(m.Reasons, why)
		m.Limit, m.distance = cmp.Or(m.Limit, limit), m.distance+distance
	}
	return m
}

// shortage returns the class of which the largest share of need is missing, or "" if none is.
func shortage(need, free instances.Resources) (class string, share float64) {
	for _, c := range []struct {
		class      string
		need, free int64
	}{{instances.ClassMemory, need.MemoryMiB, free.MemoryMiB}, {instances.ClassVCPU, need.VCPUs, free.VCPUs},
		{instances.ClassDisk, need.DiskGiB, free.DiskGiB}} {
		if missing := (float64(c.need) - float64(c.free)) / float64(max(1, c.need)); missing > share {
			class, share = c.class, missing
		}
	}
	return class, share
}

// Weight is the weight of a host that passes all filters.
type Weight struct {
	Host  *instances.Host
	Total float64
	Parts map[string]float64 // by weigher; only those that count for the request
}

// Best returns the n hosts with the highest weights for a request, the best first.
func (s *Scheduler) Best(r *Request, n int) (best []Weight) {
	c := s.cache
	q, found := s.survey(r)
	feasible := found.all()
	all := c.scalesFor(q, &feasible, scales{})
	byJob := func(host int) float64 {
		if !q.prefers() {
			return 0
		}
		return found.preferences[host] + found.trees[found.leaves[host].tree].bonus(found)
	}
	for i, verdict := range found.verdicts {
		if verdict == passes {
			h := found.host(c, i)
			best = append(best, Weight{Host: h.host, Total: h.weight(&all) + byJob(i) + q.byVolumes(h.host.ID)})
		}
	}
	slices.SortFunc(best, func(a, b Weight) int {
		return cmp.Or(cmp.Compare(b.Total, a.Total), cmp.Compare(a.Host.Name, b.Host.Name))
	})
	best = best[:min(n, len(best))]
	for i := range best {
		host, parts := c.positions[best[i].Host.ID], map[string]float64{}
		for w := range all {
			var one scales
			if one[w] = all[w]; one[w].span != 0 {
				parts[weighers[w].name] = c.hosts[host].weight(&one)
			}
		}
		if best[i].Parts = parts; q.prefers() {
			parts[jobWeigher] = byJob(host)
		}
		if weight := q.byVolumes(best[i].Host.ID); weight != 0 {
			parts[volumeWeigher] = weight
		}
	}
	return best
}

// Fill counts how many instances like r the hosts take, as long as more returns true for the count so
// far. If the hosts end first, it also returns the result of Misses for the next instance. r must not have
// a server group.
func (s *Scheduler) Fill(r *Request, more func(n int) bool, skip func(*instances.Host) bool) (n int, next []Miss) {
	defer s.reset()
	for ; more(n); n++ {
		if q := s.query(r); s.choose(q, s.cache.surveyFor(q)) == "" {
			return n, s.Misses(r, skip)
		}
	}
	return n, nil
}

// WithoutIOFilters returns a copy of the settings without the filters that count running operations.
func WithoutIOFilters(s settings.ClusterSettings) *settings.ClusterSettings {
	configured := len(s.Filters) > 0
	s.Filters = slices.DeleteFunc(slices.Clone(s.Filters), func(name string) bool {
		return name == ioOpsFilter{}.name() || name == aggregateIoOps{}.name()
	})
	if configured && len(s.Filters) == 0 { // an empty list would select the defaults
		s.Filters = []string{allHostsFilter{}.name()}
	}
	return &s
}
