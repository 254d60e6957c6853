package config

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDevRegions(t *testing.T) {
	t.Parallel()
	load := func(line string) (*Config, error) {
		set, flags := NewFlagSet()
		require.NoError(t, set.Parse(append(strings.Fields(line), "-data-dir", t.TempDir())))
		return Load(*flags)
	}
	c, err := load("-dev -driver fake -regions 3")
	require.NoError(t, err)
	require.Len(t, c.DevRegions, 2)
	require.Equal(t, "RegionThree", c.DevRegions[1].Region)
	require.Equal(t, Ports{HTTP: 4766, RPC: 4767, Serf: 4768, WAN: 4769}, c.DevRegions[1].Ports)
	c, err = load("-dev -driver fake -regions 2 -serf-addr 127.0.0.1:0")
	require.NoError(t, err)
	require.Equal(t, Ports{HTTP: 4756, RPC: 4757}, c.DevRegions[0].Ports)
	for line, want := range map[string]string{"-dev -regions 6": "want 1 to 5", "-server -regions 2": "needs -dev"} {
		_, err := load(line)
		require.ErrorContains(t, err, want)
	}
}
