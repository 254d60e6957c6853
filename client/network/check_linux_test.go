package network

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func (h *labHost) shell(script string) {
	h.lab.t.Helper()
	testtool.Need(h.lab.t, "ip")
	out, err := exec.Command("nsenter", "--net="+h.cfg.Namespace, "sh", "-ec", script).CombinedOutput()
	require.NoError(h.lab.t, err, "%s", out)
}

// The check says what another machine finds when it pings a floating IP, and the guest keeps its device.
func TestBridgeCheckAgreesWithFloatingIP(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	if _, err := exec.LookPath("iptables"); err != nil {
		testtool.Missing(t, "iptables is not installed")
	}
	l := newLab(t, 1)
	h, w, external := l.hosts[0], l.newWorld(), l.external()
	n, open := l.network(networks.Network{}, "10.0.0.0/24"), l.group(false)
	l.gatewayHost(l.router(external, n), h)
	l.rule(networks.SecurityGroupRule{GroupID: open})
	p := l.port(h, n, inGroup(open))
	f := l.floatingIP(external, p)
	l.apply()
	h.boot(p)
	h.restart(func(cfg *Config) { delete(cfg.BridgeMappings, inner) })
	l.apply()
	missing := h.agent.Facts().Missing
	const sysctl = " > /proc/sys/net/bridge/bridge-nf-call-iptables"
	for _, step := range []struct{ change, problem string }{
		{"echo 1" + sysctl, ""},
		{"iptables -P FORWARD DROP", "the host drops packets that cross the bridges of networks (knb...); " +
			"the host drops packets that cross bridge br-ex"},
		{"iptables -I FORWARD -i knb+ -o knb+ -j ACCEPT", "the host drops packets that cross bridge br-ex"},
		{"echo 0" + sysctl, ""},
		{"echo 1" + sysctl + "; iptables -I FORWARD -i br-ex -o br-ex -j ACCEPT", ""},
	} {
		h.shell(step.change)
		c := h.agent.Checks()[1]
		if step.problem == "" {
			require.True(t, c.Passed, "%s: %s", step.change, c.Text)
			w.reaches(l, f.Address)
		} else {
			require.Equal(t, step.problem, c.Text)
			require.Equal(t, strings.Contains(c.Text, "knb"), c.Blocks == driver.AbilityNetworks)
			w.misses(l, f.Address)
		}
		require.Equal(t, missing, h.agent.Facts().Missing)
		require.NoError(t, h.agent.Check())
	}
	h.shell("ip6tables -P FORWARD DROP; ip6tables -I FORWARD -i br-ex -j ACCEPT; ip link del knb-agent")
	want := driver.HostCheck{Name: CheckBridge,
		Text: "the host drops IPv6 packets that cross the bridges of networks (knb...)"}
	require.Equal(t, want, h.agent.Checks()[1])
	require.Equal(t, want, Checks(h.cfg)[1], "beside the agent")
	h.shell("nft flush ruleset")
	h.restart(func(*Config) {})
	h.shell("! ip link | grep -e -check -e -agent")
}

func TestModulesOfQoSAndTrunksAreChecked(t *testing.T) {
	t.Parallel()
	h := newLab(t, 1).hosts[0]
	require.NoError(t, inScratch(probePortFeatures))
	require.Equal(t, Checks(h.cfg)[0], h.agent.Checks()[0])
	err := inScratch(func(in *space) error { // a device of another type has the name of the queue
		require.NoError(t, in.LinkAdd(&netlink.Bridge{
			LinkAttrs: netlink.LinkAttrs{Name: deviceName(queuePrefix, scratchPort)}}))
		return probePortFeatures(in)
	})
	for _, missing := range []map[networks.NetworkType]string{nil, {networks.TypeVLAN: "no VLAN"}} {
		c := withPortFeatures(checkModules(missing), err)
		require.False(t, c.Passed)
		require.Empty(t, c.Blocks)
		require.Contains(t, c.Text, "want the kernel module ifb")
	}
}

func TestBridgesThatCannotBeTried(t *testing.T) {
	t.Parallel()
	h := newLab(t, 1).hosts[0]
	h.shell("ip link add stp type bridge stp_state 1; ip link set stp up")
	check := func(bridge string) driver.HostCheck {
		all := Checks(Config{Namespace: h.cfg.Namespace, BridgeMappings: map[string]string{"p": bridge}})
		return all[len(all)-1]
	}
	for bridge, text := range map[string]string{"br9": "br9 of bridge_mappings does not exist", "eth0": "type veth",
		"stp": "not tried: bridge stp", NATBridge: "not tried: bridge kilonova0"} {
		c := check(bridge)
		require.Contains(t, c.Text, text)
		require.Equal(t, strings.HasPrefix(text, "not tried"), c.Passed, bridge)
		require.Equal(t, c.Passed, c.Blocks != "ports on p", bridge)
	}
}

// An agent without a data plane builds the networks that it has received once it can.
func TestAgentRecoversItsNetworks(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	n := l.network(networks.Network{}, "10.0.0.0/24")
	a, b := l.port(h, n, nil), l.port(h, n, nil)
	l.apply()
	first, view := h.agent, h.agent.view
	require.NoError(t, first.Apply(&networks.HostView{}))
	var err error
	h.agent, err = New(h.cfg)
	require.NoError(t, err)
	require.ErrorIs(t, h.agent.Resume(view), errClosed)
	checks := h.agent.Checks()
	require.Len(t, checks, 1)
	require.Equal(t, driver.AbilityNetworks, checks[0].Blocks)
	require.Contains(t, h.agent.Facts().Missing[networks.TypeVXLAN], "another Kilonova agent")

	first.Close()
	checks = h.agent.Checks()
	require.Empty(t, checks[0].Blocks)
	require.True(t, checks[1].Passed, checks[1].Text)
	require.Empty(t, h.agent.Facts().Missing[networks.TypeVXLAN])
	h.boot(b)
	h.boot(a).reaches(l, b.FixedIPs[0].Address)
	h.restart(func(*Config) {})
}

func TestBridgeFilterIsLoaded(t *testing.T) { // not parallel: a concurrent fork would keep the script busy
	m := bridgeFilter{t.TempDir()}
	write := func(name, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(m.path(name)), 0o700))
		require.NoError(t, os.WriteFile(m.path(name), []byte(text), 0o700))
	}
	require.ErrorContains(t, m.load(), "modprobe is not installed")
	require.Equal(t, "dnf install -y kmod", m.cure())
	write("sbin/modprobe", "#!/bin/sh\necho FATAL: not found; exit 1")
	require.Regexp(t, "kernel-modules-extra.*FATAL: not found", m.load().Error())
	require.Empty(t, m.cure())
	write("proc/sys/kernel/osrelease", "6.12\n")
	write("lib/modules/6.12/modules.dep", "")
	require.Equal(t, `dnf install -y "kernel-modules-extra-$(uname -r)"`, m.cure())

	write("etc/debian_version", "")
	write("etc/modprobe.d/hardening.conf", "install cramfs /bin/false\ninstall br_netfilter /bin/false\n")
	require.NoError(t, exec.Command("sh", "-ec", strings.Replace(m.cure(), " /etc", " "+m.path("etc"), 1)).Run())
	text, err := os.ReadFile(m.path("etc/modprobe.d/hardening.conf"))
	require.NoError(t, err)
	require.Equal(t, "install cramfs /bin/false\n# install br_netfilter /bin/false\n", string(text))
	require.Contains(t, m.cure(), "linux-image")

	dir := m.path("proc/sys/net/bridge")
	settings := func() string {
		out, err := exec.Command("sh", "-ec", `cat "$0"/*`, dir).Output()
		require.NoError(t, err)
		return string(out)
	}
	write("sbin/modprobe", "#!/bin/sh -e\ntest $1 = br_netfilter; mkdir -p "+dir+
		"\nfor f in ip ip6 arp; do printf 1 > "+dir+"/bridge-nf-call-${f}tables; done")
	require.NoError(t, m.load())
	require.Equal(t, "000", settings())
	write("proc/sys/net/bridge/bridge-nf-call-iptables", "1")
	require.NoError(t, m.load())
	require.Equal(t, "001", settings(), "the setting of another program")
}

func TestHangingChangeFailsTheChecks(t *testing.T) {
	t.Parallel()
	a := newLab(t, 1).hosts[0].agent
	a.checkTimeout = time.Millisecond
	a.build.Lock() // as a change does that hangs in the kernel
	first, second := a.Checks(), a.Checks()
	a.build.Unlock()
	require.Len(t, first, 1)
	require.False(t, first[0].Passed)
	require.Equal(t, driver.AbilityNetworks, first[0].Blocks)
	require.Equal(t, first, second, "a new text would make the host register again")

	a.checkTimeout = checkTimeout
	require.Empty(t, a.Checks()[0].Blocks)
}
