//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/selftest"
)

const allSelftestSteps = "boot, console log, metadata, full-size packet, security group, floating IP, volume, " +
	"snapshot, cold migration, live migration"

// newSelftestSite has two hosts, the test guest, and an external network whose gateway is the test's machine.
func newSelftestSite(t *testing.T, configure ...func(*site)) *site {
	f := newSite(t, 1, 2, configure...)
	f.cli("image", "create", "guest", guestImage(t))
	f.cli(strings.Fields(fmt.Sprintf("network create -external -physical %s -gateway %s -cidr %s.0/24 "+
		"-pool %[3]s.100-%[3]s.102 outside", providerNetwork, f.wire.outside(), f.net))...)
	return f
}

func (s *site) requireSelftestPasses(args ...string) {
	r := s.selftest(0, args...)
	require.Len(s.t, r.Hosts, 2)
	for _, h := range r.Hosts {
		require.Equal(s.t, allSelftestSteps, r.with(h.Name, selftest.Passed))
		require.Contains(s.t, h.Accelerator, "emulated")
		require.NotEmpty(s.t, h.Versions["libvirt"])
	}
	require.NotContains(s.t, r.lines.String(), "not checked")
	s.requireClean(time.Minute)
}

func TestSelftestGuestsPass(t *testing.T) {
	t.Parallel()
	newSelftestSite(t).requireSelftestPasses("-image", "guest")
}

func TestCloudInitPassesSelftest(t *testing.T) {
	bootsDebian(t, 2)
	f := newSelftestSite(t)
	f.cli("image", "create", "debian-13", "-mirror", debianMirror(t))
	f.requireSelftestPasses("-timeout", "30m")
}

// TestSelftestGuestsFindFaults has one host with a blocked VXLAN port, without the bridge of the external network, and
// without certificates.
func TestSelftestGuestsFindFaults(t *testing.T) {
	t.Parallel()
	f := newSelftestSite(t, func(f *site) {
		host := f.clients[1]
		config, err := os.ReadFile(host.args[1])
		require.NoError(t, err)
		mistyped := strings.Replace(string(config), hostBridge, "br-typo", 1)
		require.NoError(t, os.WriteFile(host.args[1], []byte(mistyped), 0o600))
		require.NoError(t, os.Remove(filepath.Join(host.virt.dir, "address")))
		host.virt.restart()
		f.wire.ip("netns", "exec", host.space, "nft",
			"table inet test { chain input { type filter hook input priority 0; udp dport 4789 drop; }; }")
	})
	r := f.selftest(1, "-image", "guest")
	require.Equal(t, "full-size packet, live migration", r.with("host-1", selftest.Failed))
	require.Equal(t, "full-size packet, floating IP, live migration", r.with("host-2", selftest.Failed))
	require.Contains(t, r.step("host-2", "floating IP").Cause, "br-typo")
	for _, h := range r.Hosts {
		require.Contains(t, r.step(h.Name, "full-size packet").Cause, "VXLAN (UDP port 4789) is blocked")
		require.Contains(t, r.step(h.Name, "live migration").Cause, "certificates")
	}
}

// TestSelftestGuestsFindSmallMTU has a switch that drops large packets, and then hosts that would split them.
func TestSelftestGuestsFindSmallMTU(t *testing.T) {
	t.Parallel()
	f := newSelftestSite(t)
	expect := func(mtu string) {
		r := f.startSelftest("-image", "guest", "-host", "host-1")
		r.awaitLine("full-size packet")
		require.NoError(t, r.cmd.Process.Signal(os.Interrupt))
		step := r.wait(130).step("host-1", "full-size packet")
		require.Contains(t, step.Cause, "MTU of about "+mtu)
		require.Contains(t, step.Cure, "server.network.mtu = "+mtu)
		f.requireClean(time.Minute)
	}
	// The agents' own connections must keep working.
	f.wire.ip("netns", "exec", f.wire.space("wire"), "nft", "table bridge test { chain forward { "+
		"type filter hook forward priority 0; udp dport 4789 ip length > 1480 drop; }; }")
	expect("1480")
	for _, host := range f.clients {
		f.wire.ip("-n", host.space, "link", "set", hostBridge, "mtu", "1400")
	}
	expect("1400")
}
