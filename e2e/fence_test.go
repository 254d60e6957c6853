//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// tryCLI runs a command of the CLI as the administrator. It returns stdout, or an error with stderr.
func (f *fleet) tryCLI(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := f.adminCommand(f.servers[0], args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (f *fleet) cli(args ...string) string {
	f.t.Helper()
	out, err := f.tryCLI(args...)
	require.NoError(f.t, err)
	return out
}

// awaitCLI repeats a command until it prints want with the template.
func (f *fleet) awaitCLI(want, template string, args ...string) {
	f.t.Helper()
	eventually(f.t, 3*time.Minute, want, func() error {
		out, err := f.tryCLI(append(args, "-t", template)...)
		if err == nil && out != want {
			err = fmt.Errorf("%v prints %q", args, out)
		}
		return err
	})
}

func (f *fleet) awaitActive(id string, on *agent) {
	f.t.Helper()
	f.awaitCLI("ACTIVE "+on.name, "{{.status}} {{.host}}{{with .operation}} busy{{end}}", "instance", "status", id)
}

// runOn builds an instance on a host, and returns its id.
func (f *fleet) runOn(a *agent, flavor, policy string) string {
	f.t.Helper()
	f.awaitCLI("true", "{{.schedulable}}", "host", "status", a.name)
	return f.cli("instance", "run", "-flavor", flavor, "-image", "test", "-network", "none", "-zone", "nova:"+a.name,
		"-on-partition", policy, "-t", "{{.id}}", policy)
}

// newFenceFleet starts a cluster of two hosts with the fake driver, and returns a flavor.
func newFenceFleet(t *testing.T, lease time.Duration, server string) (*fleet, string) {
	f := fleetSpec{clients: 2, lease: lease, server: steadyLeader + server, clientFile: func(int) string { return "" },
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" }}.start(t)
	_, flavor := f.prepare(f.cloud, []byte("image data"))
	return f, flavor
}

func (a *agent) runsGuest(id string) bool {
	guests, err := guestsOf(a)
	require.NoError(a.t, err)
	return instances.PowerState(guests[id].Power) == instances.PowerRunning
}

// freeze pauses the agent until the returned function is called or the test ends.
func (a *agent) freeze() (thaw func()) {
	p := a.cmd.Process
	require.NoError(a.t, p.Signal(syscall.SIGSTOP))
	thaw = func() { _ = p.Signal(syscall.SIGCONT) }
	a.t.Cleanup(thaw)
	return thaw
}

// The driver's process stops a guest without its agent. The other guest moves only after the fence
// agent has succeeded.
func TestDriverFencesForKilledAgent(t *testing.T) {
	t.Parallel()
	off := filepath.Join(t.TempDir(), "off-")
	f, flavor := newFenceFleet(t, 15*time.Second, fmt.Sprintf("fence \"client-1\" {\n type = \"command\"\n "+
		"command = [\"/bin/sh\", \"-c\", \"echo pdu-secret; test -e %s$KILONOVA_FENCE_HOST\"]\n}\n", off))
	a, b := f.clients[0], f.clients[1]
	keep, stop := f.runOn(a, flavor, "keep"), f.runOn(a, flavor, "stop")
	require.Regexp(t, `Partition\W+stop`, f.cli("instance", "status", stop))
	_, err := f.tryCLI("host", "fence", a.name)
	require.ErrorContains(t, err, "only a host that is down")

	a.kill()
	f.awaitActive(stop, b)
	require.False(t, a.runsGuest(stop))
	require.True(t, a.runsGuest(keep))
	_, err = f.tryCLI("host", "fence", a.name)
	require.ErrorContains(t, err, "did not confirm")
	require.NotContains(t, err.Error()+f.servers[0].out.String(), "pdu-secret")
	_, err = f.tryCLI("instance", "evacuate", keep)
	require.ErrorContains(t, err, "may still run")

	require.NoError(t, os.WriteFile(off+a.name, nil, 0o600))
	f.cli("host", "fence", "-reason", "no answer", a.name)
	require.Regexp(t, `Fenced.* by user \S+ \(command\): no answer`, f.cli("host", "status", a.name))
	f.cli("instance", "evacuate", keep)
	f.awaitActive(keep, b)
}

// An agent that was stopped leaves its driver running, and its host is not fenced. When agent and
// driver both die, the automatic fence agent runs before the evacuation.
func TestStoppedAgentAndAutomaticFence(t *testing.T) {
	t.Parallel()
	off := filepath.Join(t.TempDir(), "off")
	f, flavor := newFenceFleet(t, 15*time.Second, fmt.Sprintf("fence \"client-1\" {\n type = \"command\"\n "+
		"automatic = true\n command = [\"/bin/sh\", \"-c\", \": >%s\"]\n}\n", off))
	a := f.clients[0]
	keep, stop := f.runOn(a, flavor, "keep"), f.runOn(a, flavor, "stop")
	a.stop()
	f.awaitCLI("down", "{{.status}}", "host", "status", a.name)
	require.False(t, a.runsGuest(stop))
	require.True(t, a.runsGuest(keep))
	a.start()
	require.Eventually(t, func() bool { return a.runsGuest(stop) }, time.Minute, 50*time.Millisecond)
	f.awaitActive(stop, a)
	require.NoFileExists(t, off)
	var history struct{ InstanceActions []map[string]any }
	require.NoError(t, f.cloud.get(f.cloud.compute.Endpoint+"servers/"+stop+"/os-instance-actions", &history))
	for i, name := range []string{"start", "stop"} {
		require.Equal(t, name, history.InstanceActions[i]["action"])
		require.Nil(t, history.InstanceActions[i]["user_id"])
		require.Contains(t, history.InstanceActions[i]["message"], "The host")
	}
	for id, want := range map[string]any{keep: nil, stop: "stop"} {
		var shown struct{ Server map[string]any }
		require.NoError(t, f.cloud.get(f.cloud.compute.Endpoint+"servers/"+id, &shown))
		require.Equal(t, want, shown.Server["kilonova:on_partition"])
	}

	a.kill()
	for _, pid := range a.pluginPIDs() {
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	f.awaitActive(stop, f.clients[1])
	require.FileExists(t, off)
	require.Contains(t, f.cli("host", "status", a.name), "by the leader (command)")
}

// The libvirt driver ends QEMU while the agent is paused. The guest starts again afterwards.
func TestDriverFencesRealGuestForPausedAgent(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1, 1)
	raw := filepath.Join(t.TempDir(), "raw")
	require.NoError(t, exec.Command("qemu-img", "convert", "-O", "raw", guestImage(t), raw).Run())
	image, err := os.ReadFile(raw)
	require.NoError(t, err)
	_, flavor := s.prepare(s.cloud, image)
	a := s.clients[0]
	id := s.runOn(a, flavor, "stop")
	runs := func() bool { return exec.Command("pgrep", "-f", "qemu-system.*"+id).Run() == nil }
	require.True(t, runs())
	thaw := a.freeze()
	require.Eventually(t, func() bool { return !runs() }, 2*time.Minute, 200*time.Millisecond)
	s.awaitCLI("down", "{{.status}}", "host", "status", a.name)
	thaw()
	require.Eventually(t, runs, 2*time.Minute, 200*time.Millisecond)
	s.awaitActive(id, a)
	s.cli("instance", "delete", id)
}

// Guests that moved or were created after a backup survive its restore, and can be adopted or removed.
func TestOrphansAfterRestore(t *testing.T) {
	t.Parallel()
	f, flavor := newFenceFleet(t, time.Minute, "")
	a, b := f.clients[0], f.clients[1]
	moved, backup := f.runOn(a, flavor, "keep"), filepath.Join(t.TempDir(), "backup")
	f.cli("operator", "snapshot", "save", backup)
	wanted, unwanted := f.runOn(b, flavor, "keep"), f.runOn(b, flavor, "keep")
	renamed := f.runOn(b, flavor, "keep")
	const identity = "{{.name}} {{.project_id}}"
	was := f.cli("instance", "status", wanted, "-t", identity)
	f.cli("instance", "migrate", "-host", b.name, moved)
	f.cli("instance", "resize", "-confirm", moved)
	used := f.cli("host", "status", b.name, "-t", "{{.used.memory_mib}}")
	f.cli("operator", "snapshot", "restore", backup)
	f.awaitCLI("4", "{{len .}}", "host", "orphans")
	f.awaitCLI(used, "{{.used.memory_mib}}", "host", "status", b.name)
	f.awaitCLI("SHUTOFF", "{{.status}}", "instance", "status", moved)
	f.awaitCLI(was+" flavor-test",
		`{{range .}}{{if eq .instance_id "`+wanted+`"}}`+identity+" {{.flavor}}{{end}}{{end}}",
		"host", "orphans", b.name)

	f.cli("host", "orphans", "-adopt", moved, b.name)
	f.cli("host", "orphans", "-adopt", renamed, "-flavor", "flavor-test", "-name", "found", b.name)
	f.cli("host", "orphans", "-remove", unwanted, b.name)
	f.cli("host", "orphans", "-adopt-all")
	f.awaitCLI("0", "{{len .}}", "host", "orphans")
	require.Equal(t, was, f.cli("instance", "status", wanted, "-t", identity))
	require.False(t, b.runsGuest(unwanted))
	for _, id := range []string{moved, wanted, renamed} {
		f.awaitActive(id, b)
		require.True(t, b.runsGuest(id))
		require.Equal(t, 1, strings.Count(b.out.String(), "orphans`: host=client-2 instance_id="+id))
		f.cli("instance", "reboot", id)
		f.cli("instance", "delete", id)
	}
	f.awaitCLI("0", "{{.used.memory_mib}}", "host", "status", b.name)
}

// The fence agent also starts a host that is down.
func TestHostPowerActions(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "log")
	f, _ := newFenceFleet(t, 15*time.Second, fmt.Sprintf(`fence "client-1" {
		type = "command"
		command = ["/bin/false"]
		power_command = ["/bin/sh", "-c", "echo $KILONOVA_POWER_ACTION $KILONOVA_FENCE_HOST >>%s"]
	}
	`, log))
	host := f.clients[0]
	f.awaitCLI("true", "{{.schedulable}}", "host", "status", host.name)
	ask := func(action string) {
		_, err := f.cloud.sendAt("compute 2.42", "GET", f.cloud.compute.ServiceURL("os-hosts", host.name, action), "")
		require.NoError(t, err)
	}
	ask("reboot")
	ask("shutdown")
	host.kill()
	ask("startup")
	actions, err := os.ReadFile(log)
	require.NoError(t, err)
	require.Equal(t, "reboot client-1\nshutdown client-1\nstartup client-1\n", string(actions))
}
