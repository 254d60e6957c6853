package scheduler

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// placed returns the host that a small request gets, or "" if there is none.
func placed(t *testing.T, w *world, cache *Cache) structs.HostID {
	return w.scheduler(t, cache).Place([]Request{small(1)})[0].HostID
}

// The host with the highest weighted sum of metrics is chosen; percentages count as fractions. A
// host without metrics is refused or gets the configured weight.
func TestMetrics(t *testing.T) {
	t.Parallel()
	calm, busy, silent := hostNo(0), hostNo(1), hostNo(2)
	calm.Metrics = &instances.HostMetrics{CPUPercent: 10, Frequency: 800}
	busy.Metrics = &instances.HostMetrics{CPUPercent: 90, Frequency: 3000}
	for _, c := range []struct {
		name  string
		hosts []*instances.Host
		set   func(s *settings.ClusterSettings)
		want  *instances.Host
	}{
		{"the calm one", []*instances.Host{busy, calm, silent}, func(s *settings.ClusterSettings) {
			s.MetricWeights = map[string]float64{"cpu.percent": -1}
		}, calm},
		{"the busy one", []*instances.Host{busy, calm, silent}, func(s *settings.ClusterSettings) {
			s.MetricWeights = map[string]float64{"cpu.percent": 1}
		}, busy},
		{"a sum", []*instances.Host{busy, calm}, func(s *settings.ClusterSettings) {
			s.MetricWeights = map[string]float64{"cpu.percent": -1, "cpu.frequency": 1}
		}, busy},
		{"fractions", []*instances.Host{busy, calm}, func(s *settings.ClusterSettings) {
			s.MetricWeights = map[string]float64{"cpu.percent": 1000, "cpu.frequency": -1}
		}, calm},
		{"the multiplier", []*instances.Host{busy, calm}, func(s *settings.ClusterSettings) {
			s.MetricWeights, s.Weights = map[string]float64{"cpu.percent": 1}, map[string]float64{"MetricsWeigher": -1}
		}, calm},
		{"one without", []*instances.Host{silent}, func(s *settings.ClusterSettings) {
			s.MetricWeights = map[string]float64{"cpu.percent": 1}
		}, nil},
		{"one without, optional", []*instances.Host{silent}, func(s *settings.ClusterSettings) {
			s.MetricWeights, s.MetricsOptional = map[string]float64{"cpu.percent": 1}, true
		}, silent},
		{"one without, optional, by the filter", []*instances.Host{silent}, func(s *settings.ClusterSettings) {
			s.MetricWeights, s.MetricsOptional, s.Filters = map[string]float64{"cpu.percent": 1}, true,
				[]string{"MetricsFilter"}
		}, nil},
		{"one without comes last", []*instances.Host{busy, silent}, func(s *settings.ClusterSettings) {
			s.MetricWeights, s.MetricsOptional = map[string]float64{"cpu.percent": -1}, true
		}, busy},
		{"one without comes first", []*instances.Host{busy, silent}, func(s *settings.ClusterSettings) {
			s.MetricWeights, s.MetricsOptional, s.MetricMissing = map[string]float64{"cpu.percent": -1}, true, new(1.0)
		}, silent},
		{"nothing is weighed", []*instances.Host{silent}, func(s *settings.ClusterSettings) {
			s.Filters = []string{"MetricsFilter"}
		}, silent},
	} {
		w := newWorld()
		w.put(c.hosts...)
		w.settle(c.set)
		got := placed(t, w, NewCache())
		if c.want == nil {
			require.Empty(t, got, c.name)
		} else {
			require.Equal(t, c.want.ID, got, c.name)
		}
	}
}

func TestMetricSettingsAreChecked(t *testing.T) {
	t.Parallel()
	for _, s := range []settings.ClusterSettings{{MetricWeights: map[string]float64{"cpu.heat": 1}},
		{MetricWeights: map[string]float64{"cpu.percent": math.NaN()}}, {MetricMissing: new(math.Inf(1))}} {
		require.True(t, structs.IsKind(Validate(&s), structs.KindInvalid))
	}
	require.NoError(t, Validate(&settings.ClusterSettings{MetricWeights: map[string]float64{"cpu.percent": -1},
		MetricMissing: new(0.0)}))
}

// A change of only the metric settings, or of only the metrics, takes effect.
func TestMetricChangesTakeEffect(t *testing.T) {
	t.Parallel()
	w := newWorld()
	a, b := hostNo(0), hostNo(1)
	a.Metrics, b.Metrics = &instances.HostMetrics{CPUPercent: 1}, &instances.HostMetrics{CPUPercent: 50}
	w.put(a, b)
	cache := NewCache()
	best := func() structs.HostID { return placed(t, w, cache) }
	w.settle(func(s *settings.ClusterSettings) { s.MetricWeights = map[string]float64{"cpu.percent": -1} })
	require.Equal(t, a.ID, best())
	w.settle(func(s *settings.ClusterSettings) { s.MetricWeights = map[string]float64{"cpu.percent": 1} })
	require.Equal(t, b.ID, best())
	next := a.Copy()
	next.Metrics = &instances.HostMetrics{CPUPercent: 99}
	w.put(next)
	require.Equal(t, a.ID, best())
}
