package agent

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/cli"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/internal/testport"
)

// An interrupt while the agent starts is no error.
func TestInterruptedStart(t *testing.T) {
	t.Parallel()
	set, flags := config.NewFlagSet()
	require.NoError(t, set.Parse([]string{"-dev", "-driver", "fake", "-data-dir",
		filepath.Join(configtest.FixtureDir(t), "data"),
		"-http-addr", "127.0.0.1:0", "-rpc-addr", "127.0.0.1:0", "-serf-addr", "127.0.0.1:0"}))
	conf, err := config.Load(*flags)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	ui := cli.NewMockUi()
	require.Zero(t, Run(ctx, conf, nil, ui))
	require.Empty(t, ui.ErrorWriter.String())
}

func TestSecondDevelopmentAgent(t *testing.T) {
	t.Parallel()
	first, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer first.Close()
	set, flags := config.NewFlagSet()
	require.NoError(t, set.Parse([]string{"-dev", "-driver", "fake", "-http-addr", first.Addr().String(),
		"-rpc-addr", "127.0.0.1:0", "-serf-addr", "127.0.0.1:0"}))
	conf, err := config.Load(*flags)
	require.NoError(t, err)
	ui := cli.NewMockUi()
	require.Equal(t, 1, Run(t.Context(), conf, nil, ui))
	require.Contains(t, ui.ErrorWriter.String(), "-http-addr")
	require.NoDirExists(t, conf.DataDir)
}

func TestStartOutlastsTheChildOfAKilledAgent(t *testing.T) {
	t.Parallel()
	dir, address := configtest.FixtureDir(t), testport.Reserve(t)
	set, flags := config.NewFlagSet()
	require.NoError(t, set.Parse([]string{"-dev", "-driver", "fake", "-data-dir", dir,
		"-http-addr", "127.0.0.1:0", "-rpc-addr", address, "-serf-addr", "127.0.0.1:0"}))
	conf, err := config.Load(*flags)
	require.NoError(t, err)
	a := newAgent(conf, cli.NewMockUi(), io.Discard)
	defer a.stop()

	lock, err := filelock.Take(filepath.Join(dir, AgentLock))
	require.NoError(t, err)
	require.ErrorContains(t, a.lockDataDir(), "in use by another agent")
	time.AfterFunc(releaseTime/20, func() { _ = lock.Close() })
	require.NoError(t, a.lockDataDir())

	listener, err := net.Listen("tcp", address)
	require.NoError(t, err)
	time.AfterFunc(releaseTime/20, func() { _ = listener.Close() })
	require.NoError(t, a.listenRPC())
}

func TestBannerSaysHowToContinue(t *testing.T) {
	t.Parallel()
	ui := cli.NewMockUi()
	a := &agent{ui: ui, config: &config.Config{DataDir: "my data", TempDataDir: true}}
	a.config.Client.Drivers = []string{"libvirt"}
	a.sayReady("clouds.yaml", "", false)
	require.Contains(t, ui.OutputWriter.String(), "image create debian-13")
	for _, absent := range []string{"%!", guestImageName, "make "} {
		require.NotContains(t, ui.OutputWriter.String(), absent)
	}
	repeat := func(name, value string) string {
		env := map[string]string{name: value}
		return a.repeatCommand([]string{"agent", "-dev", "-tls"}, func(name string) string { return env[name] })
	}
	require.Equal(t, "sudo "+Program()+" agent -dev -tls -data-dir 'my data'", repeat("SUDO_UID", "1000"))
	a.config.DataDir = "data"
	require.Equal(t, "make dev ARGS='-tls -data-dir data'", repeat("KILONOVA_MAKE_DEV", "ARGS=-tls"))
	a.config.TempDataDir = false
	require.Equal(t, Program()+" agent -dev -tls", repeat("", ""))
}
