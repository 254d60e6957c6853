// Package testovs runs Open vSwitch with DPDK, the back end of vhost-user ports, for tests.
package testovs

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// Switch is the directory of a running Open vSwitch, in which every user can make sockets. Its bridge br-int has
// the address 192.0.2.1/24, in a network namespace of its own.
type Switch string

// Start runs a switch until the test ends. top is the top of the checkout.
func Start(t *testing.T, top string) Switch {
	t.Helper()
	testtool.Slow(t)
	testtool.Need(t, "/usr/lib/openvswitch-switch-dpdk/ovs-vswitchd-dpdk")
	if os.Getuid() != 0 {
		testtool.Missing(t, "Open vSwitch needs root")
	}
	dir, err := os.MkdirTemp("/tmp", "kovs") // short, for the paths of sockets
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	require.NoError(t, os.Chmod(dir, 0o733|os.ModeSticky))
	cmd := exec.Command(filepath.Join(top, "scripts", "openvswitch", "run"), dir)
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _, _ = stdin.Close(), cmd.Wait() })
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	log, _ := os.ReadFile(filepath.Join(dir, "ovs-vswitchd-dpdk.log"))
	require.Equal(t, "ready\n", line, "%s", log)
	return Switch(dir)
}

// Control runs ovs-vsctl, and returns its output.
func (s Switch) Control(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.Command("ovs-vsctl", append([]string{"--timeout=60"}, args...)...)
	cmd.Env = append(os.Environ(), "OVS_RUNDIR="+string(s))
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return strings.TrimSpace(string(output))
}
