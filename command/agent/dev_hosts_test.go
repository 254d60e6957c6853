package agent

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/cli"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// startOnce starts and stops a development agent with these settings of the fake driver, and returns what it
// has printed. Its data directory is too long for sockets.
func startOnce(t *testing.T, dir, settings string, log io.Writer) (string, error) {
	file := configtest.WriteFile(t, dir, "a.hcl", fmt.Sprintf("plugin \"fake\" {\n config {\n%s\n}\n}\n", settings))
	set, flags := config.NewFlagSet()
	require.NoError(t, set.Parse([]string{"-dev", "-driver", "fake", "-config", file,
		"-data-dir", filepath.Join(dir, strings.Repeat("d", 120)),
		"-http-addr", "127.0.0.1:0", "-rpc-addr", "127.0.0.1:0", "-serf-addr", "127.0.0.1:0"}))
	conf, err := config.Load(*flags)
	require.NoError(t, err)
	ui := cli.NewMockUi()
	a := newAgent(conf, ui, log)
	defer a.stop()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err = a.start(ctx)
	return ui.ErrorWriter.String() + ui.OutputWriter.String(), err
}

func TestDevelopmentAgentFailsWithADeadDriver(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	dir := configtest.FixtureDir(t)
	out, err := startOnce(t, dir, "", io.Discard) // leaves the record of a healthy host
	require.NoError(t, err)
	require.Contains(t, out, "is ready")

	out, err = startOnce(t, dir, "vcpus = -1", io.Discard)
	require.Error(t, err)
	require.Regexp(t, `the driver fake is unhealthy: .*vcpus.*\nIts settings .*fake.log`, err.Error())
	require.NotContains(t, out, "is ready")
}

func TestDevelopmentAgentWarnsOfAFailedCheck(t *testing.T) {
	t.Parallel()
	log := &journal{}
	out, err := startOnce(t, configtest.FixtureDir(t),
		`checks = [{name = "disk", text = "it is full", cure = "make room", blocks = "instances"}]`, log)
	require.NoError(t, err)
	require.Regexp(t, `No host takes new instances: .*it is full.*\nTo cure it, run as root:\n  make room`, out)
	require.Regexp(t, `host check failed.*it is full`, log.take())
}
