package scheduler

import (
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Weighers by their index in candidate.raw.
const (
	weighRAM = iota
	weighCPU
	weighDisk
	weighIoOps
	weighNumInstances
	weighMetrics
	weighPCI
	weighBuildFailures
	weighHypervisorVersion
	weighImageProperties // depends on the request, see survey.host
	weighSoftAffinity    // only for requests with a server group, see weighMembers
	weighSoftAntiAffinity
	weigherCount
)

// weigher describes one of Nova's weighers. Its values are computed in candidate.weigh.
type weigher struct {
	name string
	// option is the name of Nova's option and a key in the metadata of aggregates. The lowest value
	// of a host's aggregates replaces the multiplier of the settings.
	option     string
	multiplier float64 // default, as in Nova
	fromZero   bool    // the scale begins at 0, and negative values count as 0
}

var weighers = [weigherCount]weigher{
	weighRAM:               {"RAMWeigher", "ram_weight_multiplier", 1, true},
	weighCPU:               {"CPUWeigher", "cpu_weight_multiplier", 1, true},
	weighDisk:              {"DiskWeigher", "disk_weight_multiplier", 1, true},
	weighIoOps:             {"IoOpsWeigher", "io_ops_weight_multiplier", -1, true},
	weighNumInstances:      {"NumInstancesWeigher", "num_instances_weight_multiplier", 0, false},
	weighMetrics:           {"MetricsWeigher", "metrics_weight_multiplier", 1, false},
	weighPCI:               {"PCIWeigher", "pci_weight_multiplier", 1, false},
	weighBuildFailures:     {"BuildFailureWeigher", "build_failure_weight_multiplier", 1e6, false},
	weighHypervisorVersion: {"HypervisorVersionWeigher", "hypervisor_version_weight_multiplier", 1, false},
	weighImageProperties:   {"ImagePropertiesWeigher", "image_props_weight_multiplier", 0, false},
	weighSoftAffinity:      {"ServerGroupSoftAffinityWeigher", "soft_affinity_weight_multiplier", 1, false},
	weighSoftAntiAffinity:  {"ServerGroupSoftAntiAffinityWeigher", "soft_anti_affinity_weight_multiplier", 1, false},
}

// WeigherNames returns the keys that are allowed in ClusterSettings.Weights.
func WeigherNames() []string {
	var out []string
	for _, w := range weighers {
		out = append(out, w.name)
	}
	return out
}

// multipliersOf returns the multiplier of each weigher, from the settings or Nova's default.
func multipliersOf(s *settings.ClusterSettings) ([weigherCount]float64, error) {
	var out [weigherCount]float64
	for i, w := range weighers {
		out[i] = w.multiplier
	}
	for _, name := range slices.Sorted(maps.Keys(s.Weights)) {
		i := slices.IndexFunc(weighers[:], func(w weigher) bool { return w.name == name })
		if i < 0 {
			return out, structs.Errorf(structs.KindInvalid, "unknown weigher %q (want one of %s)", name,
				strings.Join(WeigherNames(), ", "))
		}
		m := s.Weights[name]
		if !finite(m) {
			return out, structs.Errorf(structs.KindInvalid, "invalid multiplier %[2]v of %[1]s (want a finite number)",
				name, m)
		}
		out[i] = m
	}
	return out, nil
}

// weigh computes the raw values of the weighers, as in Nova's scheduler/weights: free memory and
// disk without overcommit ratios, free VCPUs with their ratio, the numbers of disk-heavy operations
// and instances, the metrics, how few PCI devices are free, the failed builds and the hypervisor's version.
func (h *candidate) weigh() {
	free := h.physicalFree()
	h.raw = [weigherCount]float64{
		weighRAM:          float64(free.MemoryMiB),
		weighCPU:          float64(h.free.VCPUs),
		weighDisk:         float64(free.DiskGiB),
		weighIoOps:        float64(h.building),
		weighNumInstances: float64(h.instances),
		weighMetrics:      h.metric,

		weighPCI:               float64(100 - min(max(h.devices, 0), 99)),
		weighHypervisorVersion: float64(h.host.HypervisorVersion),
	}
	if h.usage != nil {
		h.raw[weighBuildFailures] = float64(h.usage.FailedBuilds)
	}
}

// scale converts the raw values of a weigher into its part of a host's weight: (value - low) *
// factor. It is zero for a weigher that does not count.
type scale struct {
	low, factor float64
	span        float64 // difference between the highest and the lowest value; factor is the multiplier divided by it
}

type scales [weigherCount]scale

// scalesFor returns the scales for the feasible hosts. Each weigher's values are mapped to the range
// from 0 to 1 and multiplied by its multiplier. Weighers with the same value for all hosts do not count.
// One whose values all count as 0 keeps its old scale, which gives the same weights and saves computing
// them again each time that the last build ends.
func (c *Cache) scalesFor(q *query, feasible *summary, old scales) (out scales) {
	for w, m := range c.multipliers {
		low, high := feasible.low[w], feasible.high[w]
		if weighers[w].fromZero {
			low = 0
		}
		switch {
		case m == 0 && !c.groups.weighed, w >= weighSoftAffinity && !q.servers.soft(),
			w == weighImageProperties && len(q.weighedProperties) == 0:
		case high > low && w == weighBuildFailures: // as in Nova, its multiplier is a penalty
			out[w] = scale{low, m / (low - high), low - high}
		case high > low:
			out[w] = scale{low, m / (high - low), high - low}
		case weighers[w].fromZero:
			out[w] = old[w]
		}
	}
	return out
}

// weight returns the weight of a host, with the multipliers of its aggregates if they have any.
func (h *candidate) weight(scales *scales) (sum float64) {
	own := h.group.multipliers
	for w := range scales {
		s := &scales[w]
		switch value := h.raw[w] - s.low; {
		case s.span == 0 || value <= 0:
		case own == nil:
			sum += float64(value * s.factor)
		default:
			sum += float64(value * (own[w] / s.span))
		}
	}
	return sum
}
