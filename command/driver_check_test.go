package command

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/drivermanager"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/probe"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

func TestDriverCheck(t *testing.T) {
	testtool.Slow(t)
	// Go keeps the result of a test until a file changes that the test has looked at.
	require.FileExists(t, "../plugins/example/example.go")
	require.FileExists(t, "../plugins/example/kilonova-driver-example/main.go")
	program := filepath.Join(t.TempDir(), "driver")
	out, err := exec.Command("go", "build", "-o", program, "../plugins/example/kilonova-driver-example").
		CombinedOutput()
	require.NoError(t, err, string(out))
	r := run(t, "driver", "check", program)
	require.Equal(t, ExitDone, r.code, r.out+r.err)
	require.Contains(t, r.out, "Driver           = example\n")
	require.Contains(t, r.out, "No problems found.")

	config := filepath.Join(t.TempDir(), "agent.hcl")
	require.NoError(t, os.WriteFile(config, []byte("plugin \"example\" {\n config {\n  speed = 3\n }\n}\n"), 0o600))
	r = run(t, "driver", "check", "-json", "-config", config, program)
	require.Equal(t, ExitFailed, r.code)
	var report drivermanager.Report
	require.NoError(t, json.Unmarshal([]byte(r.out), &report))
	require.Len(t, report.Problems, 1)
	require.Contains(t, report.Problems[0], `unknown field "speed"`)

	r = run(t, "driver", "check", "/bin/true")
	require.Equal(t, ExitFailed, r.code)
	require.Equal(t, "Problem: the program does not start as a driver: it wrote nothing to stdout (want the line that "+
		"driver.Serve writes)\n", r.out)
	r = run(t, "driver", "check", "nope")
	require.Equal(t, ExitUsage, r.code)
	require.Contains(t, r.err, "a built-in driver: fake, ")
	require.Equal(t, ExitUsage, run(t, "driver", "check").code)
}

func TestDriverCheckProbesHyperV(t *testing.T) {
	testtool.Slow(t)
	testtool.Need(t, "qemu-img")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host := simulator.New(simulator.Config{Delay: time.Millisecond})
		defer host.Stop()
		c := &driverCheck{tempDir: t.TempDir()}
		c.connect = func() (wmi.Service, wmi.Machine, error) { return host, host, nil }
		finish := func(ctx context.Context, program string, asJSON bool, problems ...string) (string, error) {
			var out, notes strings.Builder
			s := &session{Env: Env{Out: &out, Err: &notes}, output: outputFlags{json: asJSON}}
			report := &drivermanager.Report{Name: "hyperv", Problems: problems}
			err := c.finish(ctx, s, program, &driverReport{Report: report})
			return out.String(), err
		}

		out, err := finish(t.Context(), "fake", true)
		require.NoError(t, err)
		require.NotContains(t, out, "probe")
		_, err = finish(t.Context(), "hyperv", false, "the host is not healthy")
		require.Equal(t, exitError(ExitFailed), err)
		require.Zero(t, host.Calls())

		out, err = finish(t.Context(), "hyperv", false)
		require.NoError(t, err, out)
		require.Contains(t, out, "Windows          = Simulated Windows Server 10.0.20348\n")
		require.Contains(t, out, " confirmed, 0 wrong, 0 not reached\n")
		require.Contains(t, out, "confirmed    destroy a running VM: assumed code 32775; seen code 32775\n")

		host.Inject(simulator.Fault{Kind: simulator.ReturnCode, Method: "InitiateShutdown"})
		out, err = finish(t.Context(), "hyperv", true)
		require.NoError(t, err, "a wrong assumption is a note")
		var report driverReport
		require.NoError(t, json.Unmarshal([]byte(out), &report))
		require.Empty(t, report.Problems)
		require.Contains(t, report.Probe.Results, probe.Result{
			Step: "shut down a VM without a guest", Outcome: probe.Wrong, Assumed: "code 32780", Seen: "code 32768",
		})

		host.Inject(simulator.Fault{Kind: simulator.ReturnCode, Method: "AddFeatureSettings", Code: 32773})
		out, err = finish(t.Context(), "hyperv", false)
		require.Equal(t, exitError(ExitFailed), err)
		require.Contains(t, out, "Problem: create, snapshot and destroy a guest of generation 1: create failed")

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = finish(ctx, "hyperv", false)
		require.ErrorIs(t, err, context.Canceled)
		require.Empty(t, host.VMs())
	})
}
