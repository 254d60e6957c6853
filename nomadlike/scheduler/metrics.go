package scheduler

import (
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// unmeasured is the default weight of a host without metrics, as in Nova's option
// [metrics]weight_of_unavailable.
const unmeasured = -10000

// metricRatio is an element of Nova's option [metrics]weight_setting.
type metricRatio struct {
	metric string
	ratio  float64
}

// metricRatiosOf returns the ratios of the settings, sorted by name, because the sum of
// floating-point numbers depends on their order.
func metricRatiosOf(s *settings.ClusterSettings) ([]metricRatio, error) {
	known := new(instances.HostMetrics).List()
	var out []metricRatio
	for _, name := range slices.Sorted(maps.Keys(s.MetricWeights)) {
		if !slices.ContainsFunc(known, func(m instances.HostMetric) bool { return m.Name == name }) {
			var names []string
			for _, m := range known {
				names = append(names, m.Name)
			}
			slices.Sort(names)
			return nil, structs.Errorf(structs.KindInvalid, "unknown metric %q (want one of %s)", name,
				strings.Join(names, ", "))
		}
		ratio := s.MetricWeights[name]
		if !finite(ratio) {
			return nil, structs.Errorf(structs.KindInvalid,
				"invalid ratio %[2]v of the metric %[1]s (want a finite number)", name, ratio)
		}
		out = append(out, metricRatio{name, ratio})
	}
	if m := s.MetricMissing; m != nil && !finite(*m) {
		return nil, structs.Errorf(structs.KindInvalid,
			"invalid weight %v of hosts without metrics (want a finite number)", *m)
	}
	return out, nil
}

// measure sets the fields that MetricsWeigher and MetricsFilter read. A client reports all metrics
// or none. Metrics that its machine cannot measure are 0.
func (c *Cache) measure(h *candidate) {
	h.metric, h.measured = 0, len(c.metrics) == 0 || h.host.Metrics != nil
	if !h.measured {
		h.metric = unmeasured
		if m := c.settings.MetricMissing; m != nil {
			h.metric = *m
		}
		return
	}
	for _, r := range c.metrics {
		for _, m := range h.host.Metrics.List() {
			if m.Name != r.metric {
				continue
			}
			value := float64(m.Value)
			if strings.HasSuffix(m.Name, ".percent") { // as in Nova, which reports percentages and weighs fractions
				value /= 100
			}
			h.metric += value * r.ratio
		}
	}
}

// metricsFilter is Nova's MetricsFilter. It refuses hosts without metrics if the settings weigh
// any.
type metricsFilter struct{}

func (metricsFilter) name() string                     { return "MetricsFilter" }
func (metricsFilter) applies(q *query) bool            { return len(q.scheduler.cache.metrics) > 0 }
func (metricsFilter) pass(_ *query, h *candidate) bool { return h.measured }
func (metricsFilter) why(*query, *candidate) string    { return "the host does not report metrics" }

// metricsRequired reports whether hosts without metrics are refused even if MetricsFilter is not
// configured. Nova fails such requests.
func metricsRequired(s *settings.ClusterSettings) bool {
	return len(s.MetricWeights) > 0 && !s.MetricsOptional
}
