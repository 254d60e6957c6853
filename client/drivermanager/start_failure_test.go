//go:build linux

package drivermanager

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// An exit before the record is saved and an exit during the handshake give the same message.
func TestEarlyExitHasOneMessage(t *testing.T) {
	e := newEnv(t)
	require.NoError(t, e.config.setDefaults())
	for script, want := range map[string]string{
		`printf 'no\033\377\n' >&2; exit 127`: "the program ended before its handshake (exit status 127); " +
			"its stderr: no",
		`kill -KILL $$`:      "the program ended before its handshake (signal: killed)",
		`echo usage; exit 2`: `the first line on its stdout is "usage" (want the one that driver.Serve writes)`,
		`printf 'first%09999dlast' 0 >&2`: "the program ended before its handshake (exit status 0); its stderr: " +
			"first" + strings.Repeat("0", 295) + " ... " + strings.Repeat("0", 296) + "last",
	} {
		s := &started{config: &e.config, cmd: exec.Command("/bin/sh", "-c", script), record: &record{}, ctx: e.ctx()}
		require.NoError(t, s.fork())
		e.gone(s.cmd.Process.Pid)
		require.Equal(t, want, forOperators(s.abort(s.track())))

		e.config.Command = []string{"/bin/sh", "-c", `until [ -e "$0" ]; do :; done; ` + script, recordPath(&e.config)}
		_, err := launch(e.ctx(), &e.config)
		require.Equal(t, "start driver plugin fake: "+want, forOperators(err))
	}
}

func TestStartTimeoutIsNamed(t *testing.T) {
	e := newEnv(t)
	e.config.Command, e.config.StartTimeout = []string{"sleep", "600"}, 10*time.Millisecond
	require.NoError(t, e.config.setDefaults())
	_, err := launch(e.ctx(), &e.config)
	require.ErrorContains(t, err, "the program made no handshake within 10ms")
}

func TestHostShowsStderrOfFailedStart(t *testing.T) {
	testtool.Slow(t)
	e := newEnv(t)
	e.config.Command, e.config.MinBackoff = []string{"/bin/sh", "-c", "echo no libacme >&2; exit 127"}, time.Hour
	var prints collected[*driver.Fingerprint]
	d := e.plugin().Driver(DriverConfig{OnFingerprint: prints.add})
	e.eventually("the host is unhealthy with the plugin's output", func() bool {
		return prints.any(func(f *driver.Fingerprint) bool {
			return !f.Healthy && strings.HasSuffix(f.HealthDescription, "(exit status 127); its stderr: no libacme")
		})
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := d.List(ctx)
	require.ErrorContains(t, err, "exit status 127")
	require.NotContains(t, err.Error(), "libacme", "users see the errors of calls")
}
