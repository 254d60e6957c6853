package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

// Servers from before fsm.FormatGuests cannot schedule with filters that they do not know.
func TestWithoutHardware(t *testing.T) {
	t.Parallel()
	s := config.Scheduler{Filters: []string{"NUMATopologyFilter", "ComputeFilter"}}
	rest, same := withoutHardware(s)
	require.False(t, same)
	require.Equal(t, []string{"ComputeFilter"}, rest.Filters)
	require.Len(t, s.Filters, 2)
	_, same = withoutHardware(rest)
	require.True(t, same)
}
