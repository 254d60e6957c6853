package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
)

func TestSchedulerSettingsReachTheCluster(t *testing.T) {
	t.Parallel()
	const image = "70a599e0-31e7-49b7-b260-868f441e862b"
	r := startAgent(t, ``)
	var said string
	reload := func(text string, arrived func(*settings.ClusterSettings) bool) *settings.ClusterSettings {
		said = r.hangup("server {\nscheduler {\n" + text + "\n}\n}")
		require.Eventually(t, func() bool { return arrived(settings.GetClusterSettings(r.server.Stale())) }, timeout,
			5*time.Millisecond)
		return settings.GetClusterSettings(r.server.Stale())
	}
	s := reload(`
		isolated_hosts = ["a"]
		isolated_images = ["`+image+`"]
		restrict_isolated_hosts_to_isolated_images = false
		custom_filters = { Own = "true" }
		image_property_weights = { os_distro = 2 }
		host_subset_size = 4
		max_attempts = 5`, func(s *settings.ClusterSettings) bool { return s.MaxAttempts == 5 })
	require.Equal(t, []any{[]string{"a"}, []string{image}, true, map[string]string{"Own": "true"},
		map[string]float64{"os_distro": 2}, 4},
		[]any{s.IsolatedHosts, s.IsolatedImages, s.SharedIsolatedHosts, s.CustomFilters, s.ImagePropertyWeights,
			s.HostSubsetSize})

	s = reload("custom_filters = {}\nisolated_hosts = []", func(s *settings.ClusterSettings) bool {
		return len(s.CustomFilters)+len(s.IsolatedHosts) == 0
	})
	require.Contains(t, said, `applied="server.scheduler.custom_filters, server.scheduler.isolated_hosts"`)
	require.Equal(t, []any{[]string{image}, 5}, []any{s.IsolatedImages, s.MaxAttempts}, "left out, so they stay")
}
