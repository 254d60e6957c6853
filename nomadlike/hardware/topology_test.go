package hardware

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAbsurdTopologyIsRefused(t *testing.T) {
	t.Parallel()
	pages := []Pages{{SizeKiB: 4, Total: 1}}
	require.NoError(t, (&Topology{Cells: []Cell{{Pages: pages}}}).Validate())
	for _, absurd := range []*Topology{
		{Devices: make([]Device, maxHostDevices+1)},
		{Cells: []Cell{{}}},
		{Cells: []Cell{{Pages: []Pages{{}}}}},
		{Cells: []Cell{{Pages: pages, Cores: make([]Core, maxCPU+2)}}},
	} {
		require.Error(t, absurd.Validate())
	}
}

func TestParseCPUsAcrossWords(t *testing.T) {
	t.Parallel()
	cpus, err := ParseCPUs("60-200,8191,^64-191")
	require.NoError(t, err)
	require.Equal(t, "60-63,192-200,8191", FormatCPUs(cpus))
}
