package scheduler

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Validate checks the scheduler's part of the settings and returns KindInvalid for unknown filters,
// weighers or metrics and for invalid expressions and numbers. It must be called before settings are
// stored.
func Validate(s *settings.ClusterSettings) error {
	if _, err := filtersOf(s); err != nil {
		return err
	}
	for _, r := range []struct {
		name  string
		ratio float64
	}{{"VCPU", s.CPURatio}, {"MEMORY_MB", s.MemoryRatio}, {"DISK_GB", s.DiskRatio}} {
		if !finite(r.ratio) || r.ratio < 0 {
			return structs.Errorf(structs.KindInvalid,
				"invalid allocation ratio %[2]v of %[1]s (want a number of at least 0)", r.name, r.ratio)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.ImagePropertyWeights)) {
		if w := s.ImagePropertyWeights[name]; !finite(w) {
			return structs.Errorf(structs.KindInvalid,
				"invalid weight %v of the image property %q (want a finite number)", w, name)
		}
	}
	if _, err := metricRatiosOf(s); err != nil {
		return err
	}
	_, err := multipliersOf(s)
	return err
}

func finite(n float64) bool { return !math.IsNaN(n) && !math.IsInf(n, 0) }

// SameSettings reports whether a and b are equal in all that the scheduler reads.
func SameSettings(a, b *settings.ClusterSettings) bool {
	missing := func(s *settings.ClusterSettings) float64 { return *cmp.Or(s.MetricMissing, new(float64(unmeasured))) }
	return a == b || a.CPURatio == b.CPURatio && a.MemoryRatio == b.MemoryRatio && a.DiskRatio == b.DiskRatio &&
		slices.Equal(a.Filters, b.Filters) && maps.Equal(a.CustomFilters, b.CustomFilters) &&
		maps.Equal(a.Weights, b.Weights) && maps.Equal(a.ImagePropertyWeights, b.ImagePropertyWeights) &&
		maps.Equal(a.MetricWeights, b.MetricWeights) && a.MetricsOptional == b.MetricsOptional &&
		missing(a) == missing(b) && maps.EqualFunc(a.PCIAliases, b.PCIAliases, slices.Equal) &&
		slices.Equal(a.IsolatedHosts, b.IsolatedHosts) && slices.Equal(a.IsolatedImages, b.IsolatedImages) &&
		a.SharedIsolatedHosts == b.SharedIsolatedHosts && a.HostSubsetSize == b.HostSubsetSize
}
