//go:build !quick

package compute

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
)

func TestPartitionPolicyPrecedence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		hint          any
		flavor, image string
		cluster, want bool
		invalid       string
	}{
		{},
		{cluster: true, want: true},
		{image: "keep", cluster: true},
		{flavor: "stop", image: "keep", want: true},
		{hint: "keep", flavor: "stop"},
		{hint: []any{"stop"}, want: true},
		{hint: map[string]any{}, invalid: "scheduler hint"},
		{image: "halt", invalid: "kilonova_on_partition: halt (want keep or stop)"},
	} {
		m := fsmtest.New()
		_, err := settings.ClusterSettingsSet.Propose(t.Context(), m, &settings.ClusterSettingsRequest{
			Settings: settings.ClusterSettings{Format: fsm.FormatCurrent, StopOnPartition: c.cluster}})
		require.NoError(t, err)
		ins := &instances.Instance{ImageProps: map[string]string{"kilonova_on_partition": c.image},
			Flavor: instances.Flavor{ExtraSpecs: map[string]string{"kilonova:on_partition": c.flavor}}}
		got, err := stopsOnPartition(m.Store.Snapshot(), ins, map[string]any{"on_partition": c.hint})
		if c.invalid != "" {
			require.ErrorContains(t, err, c.invalid)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, c.want, got, "%+v", c)
	}
}
