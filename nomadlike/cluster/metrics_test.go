package cluster

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
)

func TestMetricsOfVolumes(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	require.NoError(t, volumestest.Hosts{Proposer: core, State: core.Stale}.AddHost("h1", "z"))
	_, err := volumes.VolumeCreate.Propose(t.Context(), core, &volumes.CreateRequest{
		Spec: volumes.Spec{ID: "v", ProjectID: "p", TypeID: volumes.DefaultTypeID, SizeGiB: 3}})
	require.NoError(t, err)
	got := map[*prometheus.Desc]map[string]float64{metricVolumes: {}, metricStoreSize: {}, metricStoreFree: {},
		metricStorePromised: {}, metricStoreUp: {}, metricFollowing: {}}
	collectVolumes(core.Stale(), func(d *prometheus.Desc, v float64, labels ...string) {
		prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...) // checks the labels
		got[d][fmt.Sprint(labels)] = v
	})
	require.Equal(t, map[string]float64{"[healthy]": 1, "[degraded]": 0, "[lost]": 0, "[in doubt]": 0,
		"[empty]": 0}, got[metricVolumes])
	require.Equal(t, map[string]float64{"[h1 local]": 3 << 30}, got[metricStorePromised])
	require.Equal(t, map[string]float64{"[h1 local]": 1000 << 30}, got[metricStoreFree])
	require.Equal(t, map[string]float64{"[h1 local]": 1}, got[metricStoreUp])
}
