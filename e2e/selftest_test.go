//go:build e2e

package e2e

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/selftest"
)

// selftestRun is a process of `operator selftest`, and its report after wait.
type selftestRun struct {
	t           *testing.T
	cmd         *exec.Cmd
	json, lines output

	Passed bool
	Hosts  []selftest.Host
	Steps  []selftest.Result
}

func (f *fleet) startSelftest(args ...string) *selftestRun {
	args = append([]string{"operator", "selftest", "-json"}, args...)
	r := &selftestRun{t: f.t, cmd: f.adminCommand(f.servers[0], args...)}
	r.cmd.Stdout, r.cmd.Stderr = &r.json, &r.lines
	require.NoError(f.t, r.cmd.Start())
	return r
}

func (r *selftestRun) wait(code int) *selftestRun {
	r.t.Helper()
	_ = r.cmd.Wait()
	r.t.Log("\n" + r.lines.String())
	require.Equal(r.t, code, r.cmd.ProcessState.ExitCode())
	require.NoError(r.t, json.Unmarshal([]byte(r.json.String()), r))
	require.Equal(r.t, code == 0, r.Passed)
	return r
}

func (r *selftestRun) awaitLine(part string) {
	r.t.Helper()
	eventually(r.t, 10*time.Minute, "a line with "+part, func() error {
		if !strings.Contains(r.lines.String(), part) {
			return fmt.Errorf("output: %s", r.lines.String())
		}
		return nil
	})
}

// with returns the steps of a host that have a status.
func (r *selftestRun) with(host, status string) string {
	var names []string
	for _, s := range r.Steps {
		if s.Host == host && s.Status == status {
			names = append(names, s.Step)
		}
	}
	return strings.Join(names, ", ")
}

func (r *selftestRun) step(host, name string) selftest.Result {
	r.t.Helper()
	i := slices.IndexFunc(r.Steps, func(s selftest.Result) bool { return s.Host == host && s.Step == name })
	require.NotEqual(r.t, -1, i, "no step %s of %s", name, host)
	return r.Steps[i]
}

// allIDs returns those of all items of the kinds that a selftest makes.
func (f *fleet) allIDs() (ids []string) {
	for _, path := range []string{"identity/v3/projects", "compute/v2.1/servers?all_tenants=1",
		"compute/v2.1/flavors?is_public=None", "image/v2/images", "volume/v3/volumes?all_tenants=1",
		"network/v2.0/networks", "network/v2.0/ports", "network/v2.0/routers", "network/v2.0/floatingips",
		"network/v2.0/security-groups", "network/v2.0/quotas"} {
		var lists map[string]json.RawMessage
		require.NoError(f.t, f.cloud.get(f.servers[0].url()+"/"+path, &lists))
		for kind, list := range lists {
			var items []struct{ ID string }
			_ = json.Unmarshal(list, &items) // links are no lists
			for _, item := range items {
				ids = append(ids, kind+" "+item.ID)
			}
		}
	}
	return ids
}

// selftest runs a test, and checks that it leaves the cloud as it was.
func (f *fleet) selftest(code int, args ...string) *selftestRun {
	f.t.Helper()
	before := f.allIDs()
	r := f.startSelftest(args...).wait(code)
	require.ElementsMatch(f.t, before, f.allIDs())
	require.NotContains(f.t, r.json.String()+r.lines.String(), f.password)
	return r
}

func startFakesForSelftest(t *testing.T, hosts int, latency string) *fleet {
	f := fleetSpec{clients: hosts, lease: time.Minute, server: steadyLeader + "reclaim_interval = \"1h\"\n",
		clientFile: func(int) string { return "plugin \"fake\" {\n config { latency = {" + latency + "} }\n}\n" },
		clientBlock: func(int) string {
			return "drivers = [\"fake\"]\n network { bridge_mappings = { lab = \"br0\" } }\n"
		}}.start(t)
	f.cli(strings.Fields("network create -external -physical lab -cidr 192.0.2.0/24 public")...)
	return f
}

func TestSelftestOfFakeHosts(t *testing.T) {
	t.Parallel()
	f := startFakesForSelftest(t, 3, "")
	f.cli("project", "create", "kilonova-selftest-aaaaaaaa") // a name alone does not make it a test's
	f.cli("volume", "create", "-size", "1", "foreign")

	r := f.selftest(0)
	for _, host := range []string{"client-1", "client-2", "client-3"} {
		require.Equal(t, "boot, console log, floating IP, volume, snapshot, cold migration, live migration",
			r.with(host, selftest.Passed))
		require.Equal(t, "metadata, full-size packet, security group", r.with(host, selftest.Skipped))
		require.Contains(t, r.step(host, "metadata").Text, "the fake driver")
	}

	f.cli("host", "disable", "client-2")
	f.cli("host", "disable", "client-3")
	r = f.selftest(0, "-host", "client-1", "-host", "client-2")
	require.Len(t, r.Hosts, 2)
	require.Contains(t, r.step("client-1", "live migration").Text, "no other host")
	require.Equal(t, "the host is disabled", r.step("client-2", "boot").Text)

	f.cli("image", "create", "-disk-format", "raw", "-property", "hypervisor_type=hyperv", "other", tempFile(t, "disk"))
	r = f.selftest(1, "-image", "other")
	require.Equal(t, "the image is for another kind of host", r.step("client-1", "boot").Cause)

	for args, refusal := range map[string]string{"-host client-2": "is enabled", "-host nowhere": "no host with",
		"-image none": "no image with", "-network none": "no network with", "-timeout 0s": "invalid -timeout"} {
		out, err := f.adminCommand(f.servers[0], strings.Fields("operator selftest "+args)...).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), refusal)
	}
}

// The blank image must outlast the first batch of hosts.
func TestSelftestOfManyHostsWithoutQuota(t *testing.T) {
	t.Parallel()
	s := newStock(t, newDev(t, "-driver", "fake", "-hosts", "9"), "kilonova-admin")
	s.kilonova("api", "PUT", "/volume/v3/os-quota-class-sets/default", "-body",
		tempFile(t, `{"quota_class_set": {"volumes": 0, "per_volume_gigabytes": 0}}`))
	require.Contains(t, s.kilonova("operator", "selftest"), "64 passed, 0 failed, 27 skipped.")
}

func TestSelftestCleansUpAfterSignals(t *testing.T) {
	t.Parallel()
	f := startFakesForSelftest(t, 2, `attach_volume = "2s", export_disks = "4s"`)
	before := f.allIDs()
	for _, step := range []string{"accelerator", "floating IP", "snapshot"} {
		r := f.startSelftest()
		r.awaitLine(step)
		require.NoError(t, r.cmd.Process.Signal(os.Interrupt))
		_ = r.cmd.Wait()
		require.Equal(t, 130, r.cmd.ProcessState.ExitCode(), r.lines.String())
		require.ElementsMatch(t, before, f.allIDs(), r.lines.String())
	}

	// The terminal is lost, and with it the reader of the output.
	piped := f.adminCommand(f.servers[0], "operator", "selftest")
	out, err := piped.StdoutPipe()
	require.NoError(t, err)
	piped.Stderr = piped.Stdout
	require.NoError(t, piped.Start())
	lines := bufio.NewScanner(out)
	for !strings.Contains(lines.Text(), "boot") {
		require.True(t, lines.Scan())
	}
	require.NoError(t, errors.Join(out.Close(), piped.Process.Signal(syscall.SIGHUP)))
	_ = piped.Wait()
	require.ElementsMatch(t, before, f.allIDs())

	killed := f.startSelftest()
	killed.awaitLine("snapshot")
	require.NoError(t, killed.cmd.Process.Kill())
	_ = killed.cmd.Wait()
	var left struct{ Projects []struct{ ID string } }
	require.NoError(t, f.cloud.get(f.servers[0].url()+"/identity/v3/projects?tags=kilonova-selftest-RegionOne", &left))
	require.Len(t, left.Projects, 1)

	next := f.startSelftest()
	next.awaitLine("boot")
	beside := f.startSelftest()
	require.Equal(t, "clean-up, clean-up", next.wait(0).with("", selftest.Passed))
	require.Equal(t, "clean-up", beside.wait(0).with("", selftest.Passed), "it leaves a running test alone")
	require.ElementsMatch(t, before, f.allIDs())
	var owned api.Inventory
	require.NoError(t, f.native("/v1/projects/"+left.Projects[0].ID+"/resources", &owned))
	require.Empty(t, owned.Groups)
}

// testHyperVSelftest shows what simulated hosts can: they run no guests.
func testHyperVSelftest(t *testing.T, simulatorProgram string) {
	f := startHyperV(t, simulatorProgram, "")
	f.openstack("network set --share lab")
	r := f.selftest(0, "-api-only")
	for host := range f.hosts {
		require.Equal(t, "boot, console log, snapshot, cold migration, live migration", r.with(host, selftest.Passed))
		require.Contains(t, r.step(host, "floating IP").Text, "no routers")
		require.Contains(t, r.step(host, "volume").Text, "external Cinder")
	}
	require.Contains(t, r.step("client-3", "cold migration").Text, "no other host")
	f.awaitEmpty()
}
