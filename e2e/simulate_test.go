//go:build e2e

package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// simulate starts `operator simulate`, and waits until its hosts have registered.
func simulate(t *testing.T, hosts int, args ...string) (interrupt func(), kill func()) {
	bin, err := binary()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), bin, append([]string{"operator", "simulate", "-hosts", fmt.Sprint(hosts)},
		args...)...)
	out := &output{}
	cmd.Stdout, cmd.Stderr = out, out
	require.NoError(t, cmd.Start())
	eventually(t, time.Minute, "simulator ready", func() error {
		if !strings.Contains(out.String(), fmt.Sprintf("All %d simulated hosts are registered.", hosts)) {
			return fmt.Errorf("output: %s", tail(out.String(), 20))
		}
		return nil
	})
	return func() {
		require.NoError(t, cmd.Process.Signal(syscall.SIGINT))
		require.NoError(t, cmd.Wait(), out)
	}, func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
}

func TestSimulateWithDevAgent(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	in.first = newDev(t, "-hosts", "0")
	in.run(fmt.Sprintf("echo 'export OS_CLIENT_CONFIG_FILE=%s/clouds.yaml OS_CLOUD=kilonova-admin' >admin.openrc",
		in.first.dir))
	in.await("host status", "up", 0)
	interrupt, _ := simulate(t, 40, "-retry-join", in.first.ip, "-peers")
	in.await("host status", "up", 40)
	in.await("server members", "alive", 42)
	in.run("kilonova instance run -flavor m1.tiny -image kilonova-guest first; kilonova instance console first")
	_, err := createVolume(login(t, in.first.url(), "admin", "kilonova", "admin"))
	require.NoError(t, err)
	require.NotContains(t, in.run("kilonova host top 2>&1"), "does not measure")

	interrupt()
	in.await("host status", "up", 0)
	in.await("server members", "left", 41)

	interrupt, _ = simulate(t, 51, "-retry-join", in.first.ip)
	in.await("host status", "up", 51)
	in.await("server members", "alive", 53)
	require.Contains(t, in.run("kilonova host top 2>&1"), "does not measure", "a large simulation keeps no history")
	interrupt()
}

func TestSimulatorSaysWhyItWaits(t *testing.T) {
	t.Parallel()
	bin, err := binary()
	require.NoError(t, err)
	server := newDev(t, "-hosts", "0")
	for args, want := range map[string]string{
		"-hosts 1 -retry-join " + server.ip + ":1": "no server found yet",
		"-hosts 80 -retry-join " + server.ip:       "hosts are not registering",
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -n 50; exec "$0" operator simulate "$@" `+args,
			bin, "-data-dir", filepath.Join(t.TempDir(), "simulator"))
		out := &output{}
		cmd.Stderr = out
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // the context kills it
		eventually(t, time.Minute, want, func() error {
			if !strings.Contains(out.String(), want) {
				return fmt.Errorf("output: %s", tail(out.String(), 20))
			}
			return nil
		})
	}
}

func TestSimulateWithToken(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	_, _, token := in.followGuide(1, 0)
	args := []string{"-join", token, "-bind", in.net + ".9", "-data-dir", filepath.Join(in.dir, "simulator")}
	_, kill := simulate(t, 40, args...)
	in.await("server members", "alive", 42)
	kill()

	in.run("kilonova join-token list | awk 'NR > 1 { print $1 }' | xargs -n 1 kilonova join-token revoke")
	interrupt, _ := simulate(t, 40, args...)
	in.await("host status", "up", 40)
	in.run("kilonova operator gossip keyring rotate") // the server calls each host, and checks its certificate
	interrupt()
}
