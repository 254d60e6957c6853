//go:build !quick

package instances

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

func TestCapacityBeyondInt64(t *testing.T) {
	t.Parallel()
	h := Host{Total: Resources{8, 8, 8}}
	s := &settings.ClusterSettings{Format: fsm.FormatTrust, CPURatio: 1e300, MemoryRatio: 1.5, DiskRatio: math.NaN()}
	require.Equal(t, Resources{math.MaxInt64, 12, math.MinInt64}, h.Capacity(s))
	s.Format = fsm.FormatFirst
	require.Equal(t, Resources{math.MinInt64, 12, math.MinInt64}, h.Capacity(s))
}
