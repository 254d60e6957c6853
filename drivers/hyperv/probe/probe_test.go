package probe

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// onHost runs a test with a simulated host and an empty directory, on virtual time.
func onHost(t *testing.T, seed uint64, test func(t *testing.T, host *simulator.Host, dir string)) {
	testtool.Need(t, "qemu-img")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host := simulator.New(simulator.Config{Seed: seed, Delay: 3 * pollInterval})
		defer host.Stop()
		test(t, host, t.TempDir())
	})
}

func configIn(dir string) Config {
	return Config{TempDir: dir, WriteConfigDrive: func(path string) error { return os.WriteFile(path, nil, 0o600) }}
}

func requireNothingLeft(t *testing.T, host *simulator.Host, dir string) {
	t.Helper()
	synctest.Wait()
	require.Empty(t, host.VMs())
	require.Zero(t, host.Watches())
	left, err := host.Query(t.Context(), wmi.Virtualization, "SELECT * FROM Msvm_VirtualEthernetSwitch")
	require.NoError(t, err)
	require.Empty(t, left)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, entries)
}

func others(report *Report) (results []Result) {
	for _, r := range slices.Concat(report.Driver, report.Results) {
		if r.Outcome != Confirmed {
			results = append(results, r)
		}
	}
	return results
}

// intercepted is a host whose methods a test can answer itself.
type intercepted struct {
	*simulator.Host
	invoke func(method string, args wmi.Values) (code uint32) // 0 leaves the call to the host
}

func (i intercepted) Invoke(ctx context.Context, path wmi.Path, method string, args wmi.Values,
) (wmi.Values, uint32, error) {
	if code := i.invoke(method, args); code != 0 {
		return nil, code, nil
	}
	return i.Host.Invoke(ctx, path, method, args)
}

func TestSimulatorConfirmsAll(t *testing.T) {
	onHost(t, 1, func(t *testing.T, host *simulator.Host, dir string) {
		report, err := Run(t.Context(), host, host, configIn(dir))
		require.NoError(t, err)
		require.Empty(t, others(report))
		require.Equal(t, len(steps()), report.Count(Confirmed))
		require.Equal(t, "Simulated Windows Server 10.0.20348", report.Windows)
		require.Len(t, host.Violations(), 1)
		require.Contains(t, host.Violations()[0], "NoSuchProperty")
		requireNothingLeft(t, host, dir)
	})
}

func TestOtherAnswerIsWrong(t *testing.T) {
	onHost(t, 2, func(t *testing.T, host *simulator.Host, dir string) {
		service := intercepted{host, func(method string, _ wmi.Values) uint32 {
			return map[string]uint32{"InitiateShutdown": 32768, "CreateSnapshot": 32770}[method]
		}}
		report, err := Run(t.Context(), service, host, configIn(dir))
		require.NoError(t, err)
		require.Subset(t, others(report), []Result{
			{"shut down a VM without a guest", Wrong, "code 32780", "code 32768"},
			{"checkpoint without a guest", Wrong, "done", "code 32770"},
			{"the disk after a checkpoint", NotReached, ".avhdx", "preparation: code 32770"},
		})
		require.Len(t, others(report), len(report.Driver)+1+len(checkpointSteps))
		requireNothingLeft(t, host, dir)
	})
}

func TestDriverMeetsRefusedACLs(t *testing.T) {
	onHost(t, 7, func(t *testing.T, host *simulator.Host, dir string) {
		service := intercepted{host, func(_ string, args wmi.Values) uint32 {
			if strings.Contains(fmt.Sprint(args), "LocalIPAddress:FE80:") {
				return 32773
			}
			return 0
		}}
		config, agentDir := configIn(dir), filepath.Join(dir, "agent") // which must not be made
		config.Settings = fmt.Appendf(nil, `{"instances_dir": %q, "state_dir": %[1]q}`, agentDir)
		report, err := Run(t.Context(), service, host, config)
		require.NoError(t, err)
		require.Equal(t, report.Driver, others(report))
		require.Contains(t, report.Driver[1].Seen, "create failed: Hyper-V failed at AddFeatureSettings")
		requireNothingLeft(t, host, dir)
	})
}

func TestJudge(t *testing.T) {
	t.Parallel()
	require.Equal(t, Confirmed, judge(sharingViolation, "job failed: in use (0x80070020)"))
	require.Equal(t, Wrong, judge(sharingViolation, "job failed: denied (0x80070005)"))
	require.Equal(t, Wrong, judge(badState, "job failed: code 32775"))
}

func TestInterruptLeavesNothing(t *testing.T) {
	onHost(t, 3, func(t *testing.T, host *simulator.Host, dir string) {
		service := intercepted{Host: host}
		for _, at := range []string{"DefineSystem", "AddFeatureSettings", "InitiateShutdown"} {
			ctx, cancel := context.WithCancel(t.Context())
			service.invoke = func(method string, _ wmi.Values) uint32 {
				if method == at {
					cancel()
				}
				return 0
			}
			report, err := Run(ctx, service, host, configIn(dir))
			cancel()
			require.NoError(t, err)
			require.Zero(t, report.Count(Wrong))
			require.Equal(t, NotReached, report.Results[len(report.Results)-1].Outcome)
			requireNothingLeft(t, host, dir)
		}
	})
}

func TestLeftoversAreRemovedAndOthersKept(t *testing.T) {
	onHost(t, 4, func(t *testing.T, host *simulator.Host, dir string) {
		in := func(name string) *prober {
			p := &prober{service: host, machine: host, ctx: t.Context(), interrupted: t.Context().Err}
			p.dir = filepath.Join(dir, name)
			require.NoError(t, os.Mkdir(p.dir, 0o700))
			return p
		}
		killed, foreign := in(Prefix+"killed"), in("foreign")
		in(Prefix + "empty")
		foreign.must(foreign.define(1, Prefix+"foreign", nil))
		v := killed.withDisk(killed.newDisk("")).in(running)
		require.EqualValues(t, jobStarted, v.beginCheckpoint(productionOrStandard).code)
		require.NoError(t, foreign.err)

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := Run(ctx, host, host, configIn(dir))
		require.NoError(t, err)
		require.Equal(t, []string{Prefix + "foreign"}, host.VMs())
		left, _ := filepath.Glob(filepath.Join(dir, "*"))
		require.Equal(t, []string{foreign.dir}, left)
	})
}

func TestFailedCleanupEndsTheRun(t *testing.T) {
	onHost(t, 5, func(t *testing.T, host *simulator.Host, dir string) {
		service := intercepted{host, func(method string, _ wmi.Values) uint32 {
			return map[string]uint32{"DestroySystem": 32768}[method]
		}}
		report, err := Run(t.Context(), service, host, configIn(dir))
		require.ErrorContains(t, err, "remove the VMs and directories kilonova-probe-")
		require.Equal(t, len(steps()), report.Count(NotReached))
		require.Len(t, host.VMs(), 1)
	})
}

func TestWithoutRightsNothingIsReached(t *testing.T) {
	onHost(t, 6, func(t *testing.T, host *simulator.Host, dir string) {
		host.SetElevated(false)
		report, err := Run(t.Context(), host, host, configIn(dir))
		require.ErrorContains(t, err, management)
		require.Equal(t, len(steps()), report.Count(NotReached))
	})
}
