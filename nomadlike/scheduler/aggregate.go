package scheduler

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// group has the aggregate metadata for all hosts that are in exactly the same aggregates. Groups
// are rebuilt when an aggregate or the settings change.
type group struct {
	number                 int32               // unique in the cache, from 1; 0 for hosts in no aggregate
	metadata               map[string][]string // see instances.MergedMetadata
	tenants                []string            // projects that may use the hosts; nil allows all
	maxIoOps, maxInstances int32
	multipliers            *[weigherCount]float64 // replace those of the settings; nil if there are none
}

// ungrouped is the group of hosts in no aggregate.
var ungrouped = group{maxIoOps: maxIoOpsPerHost, maxInstances: maxInstancesPerHost}

// tenantKey is the prefix of the keys whose values are project ids. There may be several with
// different suffixes, because the length of a value is limited.
const tenantKey = "filter_tenant_id"

// grouping has the groups of all hosts, and which parts of them the enabled filters need.
type grouping struct {
	of       map[structs.HostID]*group
	weighed  bool // some group has its own multipliers
	likeness bool // ImagePropertiesWeigher has a multiplier, in the settings or in some group
	classed  bool // an enabled static filter reads groups, so they are part of the class
	// tenants is set if AggregateMultiTenancyIsolation is enabled and some group is limited to
	// projects. The project is then part of the profile.
	tenants bool
	// types is set if AggregateTypeAffinityFilter is enabled and some group is limited to flavors.
	// The name of the flavor is then part of the profile.
	types bool
	// properties are the keys of all groups if AggregateImagePropertiesIsolation is enabled. Image
	// properties with these names are then part of the profile.
	properties map[string]bool
}

// regroup rebuilds the groups. It reports whether there are any, or were before.
func (c *Cache) regroup(r state.Reader) bool {
	had := len(c.groups.of) > 0
	members := map[structs.HostID][]*instances.Aggregate{}
	for a := range instances.Aggregates(r) { // by id, so that equal memberships are equal lists
		for _, id := range a.Hosts {
			members[id] = append(members[id], a)
		}
	}
	g := grouping{of: make(map[structs.HostID]*group, len(members))}
	known := map[string]*group{}
	var key []byte
	// order-free: the numbers of groups are compared for equality only
	for id, in := range members {
		key = key[:0]
		for _, a := range in {
			key = binary.AppendVarint(key, int64(a.ID))
		}
		one := known[string(key)]
		if one == nil {
			one = c.newGroup(in, int32(len(known)+1))
			known[string(key)] = one
		}
		g.of[id] = one
	}
	c.setGrouping(&g, known)
	return had || len(g.of) > 0
}

// setGrouping stores the groups and determines which parts the enabled filters need.
func (c *Cache) setGrouping(g *grouping, known map[string]*group) {
	specs, tenants, types, images := c.runs(aggregateInstanceExtraSpecs{}), c.runs(aggregateMultiTenancy{}),
		c.runs(aggregateTypeAffinity{}), c.runs(aggregateImageProperties{})
	g.classed, g.likeness = specs || tenants || types || images, c.multipliers[weighImageProperties] != 0
	// order-free: each group adds to the same sums
	for _, one := range known {
		g.weighed = g.weighed || one.multipliers != nil
		g.likeness = g.likeness || one.multipliers != nil && one.multipliers[weighImageProperties] != 0
		g.tenants = g.tenants || tenants && one.tenants != nil
		g.types = g.types || types && one.metadata[typeKey] != nil
		if !images {
			continue
		}
		// order-free: it fills a set
		for k := range one.metadata {
			if g.properties == nil {
				g.properties = map[string]bool{}
			}
			g.properties[k] = true
		}
	}
	c.groups = *g
}

// groupOf returns the group of a host.
func (c *Cache) groupOf(id structs.HostID) *group {
	if g := c.groups.of[id]; g != nil {
		return g
	}
	return &ungrouped
}

// newGroup combines the metadata of the aggregates.
func (c *Cache) newGroup(in []*instances.Aggregate, number int32) *group {
	g := &group{number: number, metadata: instances.MergedMetadata(in)}
	// order-free: tenants is a set
	for k, values := range g.metadata {
		if strings.HasPrefix(k, tenantKey) {
			g.tenants = append(g.tenants, values...)
		}
	}
	whole := func(s string) (float64, bool) {
		n, err := strconv.ParseInt(s, 10, 64)
		return float64(min(max(n, math.MinInt32), math.MaxInt32)), err == nil
	}
	g.maxIoOps = int32(instances.LeastNumber(in, "max_io_ops_per_host", maxIoOpsPerHost, whole))
	g.maxInstances = int32(instances.LeastNumber(in, "max_instances_per_host", maxInstancesPerHost, whole))
	own := c.multipliers
	for w := range weighers {
		own[w] = instances.LeastNumber(in, weighers[w].option, own[w], instances.ParseFinite)
	}
	if own != c.multipliers {
		g.multipliers = &own
	}
	return g
}
