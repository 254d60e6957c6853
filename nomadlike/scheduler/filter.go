package scheduler

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxFilters is larger than the number of filters that can be enabled together, because none may be
// listed twice, and maxCustomFilters is small. A position must fit into a byte of
// profile.verdicts.
const maxFilters = 64

// filter decides which hosts can take a request. It is a staticFilter, a liveFilter or both. In the
// last case a host must pass both parts.
type filter interface {
	// name returns Nova's name of the filter, if Nova has it.
	name() string
}

// staticFilter is a filter whose result can be cached per class. It may only read the profile of a
// request, and of a host the zone, the group and what ClassOf hashes. INVARIANT: if a refuse method
// needs another property of the host, add it to ClassOf and increase classLayout, or add it to
// classKey. Otherwise cached results are applied to the wrong hosts.
type staticFilter interface {
	filter
	// refuse returns the reason why the host is refused, without its name, or "" if it passes.
	refuse(p *profile, h *candidate) string
}

// Check at compile time that these filters are static. With another signature of refuse, a filter
// would silently never run.
var _ = []staticFilter{availabilityZone{}, placementTraits{}, computeCapabilitiesFilter{},
	imagePropertiesFilter{}, aggregateInstanceExtraSpecs{},
	aggregateImageProperties{}, aggregateMultiTenancy{}, aggregateTypeAffinity{}}

// liveFilter is a filter that depends on the load, the health or the name of a host.
type liveFilter interface {
	filter
	// applies reports whether the filter has anything to check for this request.
	applies(q *query) bool
	// pass reports whether the host passes. It runs for each host and request, so it must not
	// allocate memory, unless it applies to few requests.
	pass(q *query, h *candidate) bool
	// why returns the reason why pass refuses the host, without its name.
	why(q *query, h *candidate) string
}

// always has the filters that cannot be disabled, in order. They do what Nova's Placement service
// does. computeFilter precedes traits and capacity, of which an unhealthy driver may report none.
var always = []filter{requestedHost{}, availabilityZone{}, avoidHosts{}, moveHosts{}, computeFilter{},
	restoreHosts{}, placementTraits{}, placementCapacity{}, networkFilter{}, volumeStoreFilter{}, jobFilter{}}

// known has the filters that can be enabled with ClusterSettings.Filters.
var known = []filter{allHostsFilter{}, impliedFilter("ComputeFilter"), computeCapabilitiesFilter{},
	imagePropertiesFilter{}, sameHostFilter{},
	differentHostFilter{}, simpleCIDRAffinityFilter{}, jsonFilter{}, ioOpsFilter{}, numInstancesFilter{},
	aggregateInstanceExtraSpecs{}, aggregateImageProperties{}, aggregateMultiTenancy{}, aggregateTypeAffinity{},
	aggregateIoOps{}, aggregateNumInstances{},
	antiAffinityFilter{}, affinityFilter{}, metricsFilter{}, pciPassthroughFilter{}, numaTopologyFilter{},
	isolatedHostsFilter{}, typeAffinityFilter{}, trustedFilter{},
	impliedFilter("AvailabilityZoneFilter"), impliedFilter("CoreFilter"), impliedFilter("DiskFilter"),
	impliedFilter("RamFilter"), impliedFilter("RetryFilter"), impliedFilter(instances.FilterAggregateCore),
	impliedFilter(instances.FilterAggregateRAM), impliedFilter(instances.FilterAggregateDisk)}

// impliedFilter is a filter of Nova whose check one of always makes. Those for aggregates change the
// capacity that placementCapacity checks: see instances.Host.Ratio.
type impliedFilter string

func (f impliedFilter) name() string { return string(f) }

// enforced has filters that run even if they are not configured, because the plan applier makes the
// same checks, or because other settings ask for them.
var enforced = []filter{antiAffinityFilter{}, affinityFilter{}, isolatedHostsFilter{}, trustedFilter{}}

// enforcedLast is like enforced for the expensive filters, which run after the configured ones.
var enforcedLast = []filter{pciPassthroughFilter{}, numaTopologyFilter{}}

// defaultFilters are those of Nova's option [filter_scheduler]enabled_filters.
var defaultFilters = []string{"ComputeFilter", "ComputeCapabilitiesFilter", "ImagePropertiesFilter",
	"ServerGroupAntiAffinityFilter", "ServerGroupAffinityFilter"}

// removedFilters has the filters that Nova has removed and Kilonova lacks, with the release.
var removedFilters = map[string]string{
	"ExactCoreFilter": "18.0.0 (Rocky)",
	"ExactDiskFilter": "18.0.0 (Rocky)",
	"ExactRamFilter":  "18.0.0 (Rocky)",
}

// FilterNames returns the names that are allowed in ClusterSettings.Filters.
func FilterNames() []string { return names(known) }

// DefaultFilters returns the filters that are used if ClusterSettings.Filters is empty.
func DefaultFilters() []string { return slices.Clone(defaultFilters) }

func names(fs []filter) []string {
	out := make([]string, len(fs))
	for i, f := range fs {
		out[i] = f.name()
	}
	return out
}

// filtersOf returns the enabled filters in order: first those that always run, then the configured
// ones, then the custom ones.
func filtersOf(s *settings.ClusterSettings) ([]filter, error) {
	want := s.Filters
	if len(want) == 0 {
		want = defaultFilters
	}
	out := slices.Clone(always)
	for _, f := range enforced {
		if !slices.Contains(want, f.name()) {
			out = append(out, f)
		}
	}
	if metricsRequired(s) && !slices.Contains(want, metricsFilter{}.name()) {
		out = append(out, metricsFilter{})
	}
	for i, name := range want {
		if slices.Contains(want[:i], name) {
			return nil, structs.Errorf(structs.KindInvalid, "host filter %q is listed twice", name)
		}
		if _, custom := s.CustomFilters[name]; custom && !builtIn(name) {
			return nil, structs.Errorf(structs.KindInvalid, "custom filter %q always runs: take it out of the list",
				name)
		}
		f, err := filterNamed(name)
		if err != nil {
			return nil, err
		}
		out = append(out, f)
	}
	custom, err := customFiltersOf(s)
	if err != nil {
		return nil, err
	}
	out = append(out, custom...)
	for _, f := range enforcedLast {
		if !slices.Contains(want, f.name()) {
			out = append(out, f)
		}
	}
	return out, nil
}

func builtIn(name string) bool { return slices.Contains(names(slices.Concat(always, known)), name) }

func filterNamed(name string) (filter, error) {
	for _, f := range known {
		if f.name() == name {
			return f, nil
		}
	}
	choice := "the filters are " + strings.Join(names(known), ", ")
	if why, ok := removedFilters[name]; ok {
		return nil, structs.Errorf(structs.KindInvalid,
			"host filter %q was removed from Nova in %s: take it out of the list; %s", name, why, choice)
	}
	if slices.Contains(names(always), name) {
		return nil, structs.Errorf(structs.KindInvalid, "host filter %q always runs: take it out of the list; %s", name,
			choice)
	}
	return nil, structs.Errorf(structs.KindInvalid, "unknown host filter %q; %s", name, choice)
}

// placedLive is a live filter with its position in Cache.filters.
type placedLive struct {
	at     int
	filter liveFilter
}

// liveFilters returns the live filters that apply to the request, in order. The result is valid
// until the next call.
func (c *Cache) liveFilters(q *query) []placedLive {
	c.liveNow = c.liveNow[:0]
	for _, l := range c.live {
		if l.filter.applies(q) {
			c.liveNow = append(c.liveNow, l)
		}
	}
	return c.liveNow
}

// runs reports whether a filter is enabled.
func (c *Cache) runs(f filter) bool { return slices.Contains(c.filters, f) }

// setFilters enables the filters of the settings. It drops the profiles, because their cached
// results refer to positions of the old filters.
func (c *Cache) setFilters(s *settings.ClusterSettings) error {
	fs, err := filtersOf(s)
	if err != nil {
		return err
	}
	c.filters, c.live = fs, nil
	for i, f := range fs {
		if l, ok := f.(liveFilter); ok {
			c.live = append(c.live, placedLive{i, l})
		}
	}
	clear(c.profiles)
	return nil
}
