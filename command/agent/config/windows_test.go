package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnWindows(t *testing.T) {
	t.Parallel()
	load := func(args ...string) (*Config, error) {
		set, flags := NewFlagSet()
		require.NoError(t, set.Parse(append(args, "-data-dir", t.TempDir(), "-bind", "127.0.0.1")))
		flags.machine, flags.Getenv = machine(), nil
		flags.machine.windows, flags.machine.drivers = true, []string{"fake", "hyperv"}
		return Load(*flags)
	}
	conf, err := load("-client", "-retry-join", "127.0.0.2")
	require.NoError(t, err)
	require.Equal(t, []string{"hyperv"}, conf.Client.Drivers)
	for _, flag := range []string{"-server", "-dev"} {
		_, err := load(flag)
		require.ErrorContains(t, err, NoServerOnWindows)
		require.Len(t, err, 1)
	}
}
