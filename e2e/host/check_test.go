//go:build e2e

package host

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

type check struct {
	Name, Text, Cure, Blocks string
	Passed                   bool
}

// check returns one result of `kilonova host check`.
func (m *machine) check(name string) check {
	m.t.Helper()
	out, err := m.try("sudo kilonova host check -json")
	require.NotContains(m.t, out, "no sign of life within 2m", "the probe of KVM hangs")
	var checks []check
	require.NoError(m.t, json.Unmarshal([]byte(out), &checks), "%v", err)
	for _, c := range checks {
		if c.Name == name {
			require.True(m.t, c.Passed || c.Blocks == "" || err != nil, "%s blocks, and the exit code is 0", name)
			return c
		}
	}
	require.FailNow(m.t, "no such check", "%s in %s", name, out)
	return check{}
}

// cure requires that a check fails, and that it passes after its printed cure.
func (m *machine) cure(name string) {
	m.t.Helper()
	c := m.check(name)
	require.False(m.t, c.Passed, "%+v", c)
	require.NotEmpty(m.t, c.Cure, "%+v", c)
	m.t.Logf("%s: %s; the cure:\n%s", name, c.Text, c.Cure)
	_, err := m.feed("sudo sh -e", []byte(c.Cure))
	require.NoError(m.t, err)
	c = m.check(name)
	require.True(m.t, c.Passed, "%+v", c)
}

// Each check fails once, beside a running agent. TestJoin has the clock.
func TestChecks(t *testing.T) {
	l := newLAN(t, 1)
	m := l.installed(1)
	m.probeFor("1ms")
	// The agent starts without networks, and must find them later.
	m.run("echo 'install br_netfilter /bin/false' | sudo tee /etc/modprobe.d/hardening.conf")
	require.Contains(t, m.refuse("sudo kilonova init -yes"), "To cure it")
	failed := func(name string) string {
		return "kilonova host status node-1 >status; grep -E '^(FAILED|warning) +" + name + " ' status"
	}
	cure := func(name string) {
		m.eventually(failed(name))
		m.cure(name)
		m.eventually(failed(name) + " && exit 1; true")
	}
	cure("modules")
	cure("kvm") // by emulation
	m.probeFor("2m")
	m.run("sudo rm /etc/kilonova/zz-emulation.hcl; sudo systemctl reload kilonova")
	m.awaitHost("node-1")
	m.run("sudo modprobe -r kvm_amd")
	cure("kvm")

	m.run("sudo systemctl disable --now libvirtd.service libvirtd{,-ro,-admin}.socket 2>&1")
	cure("libvirt")
	m.run("sudo rm /etc/apparmor.d/abstractions/libvirt-qemu.d/kilonova")
	cure("security")
	m.run("sudo chmod 700 /var/lib/kilonova/drivers")
	cure("disk")

	m.addImage()
	m.run("sudo ufw allow ssh; sudo ufw --force enable")
	m.eventually(failed("bridge"))
	require.Contains(t, m.refuse("kilonova instance run -flavor m1.tiny -image guest refused"), "No valid host")
	cure("bridge")
	cure("ports")
	m.run("kilonova instance run -flavor m1.tiny -image guest taken 2>&1")

	m.run("sudo systemctl stop kilonova; sudo mount -o bind,ro /var/lib/kilonova /var/lib/kilonova")
	m.cure("data")
}
