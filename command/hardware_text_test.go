package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

func TestInstanceHardwareLines(t *testing.T) {
	t.Parallel()
	require.Equal(t, [][2]string{{"Emulator CPUs", "0"}, {"Page size", "2048 KiB"}, {"Host devices", "a, b"}},
		instanceHardwareLines(&api.InstanceHardware{EmulatorCPUs: "0", PageSizeKiB: 2048, Devices: []string{"a", "b"}}))
}
