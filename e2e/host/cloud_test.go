//go:build e2e

package host

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"
)

// install installs the package, as the README does.
func (m *machine) install() string {
	m.t.Helper()
	m.probeFor("2m")
	m.send(built(m.t, "package/kilonova_*_linux_amd64.deb"), "/tmp/kilonova.deb")
	return m.run("sudo apt-get install -y --reinstall /tmp/kilonova.deb 2>&1")
}

// probeFor sets the time limit of the probe of KVM, which is slow in an emulated machine.
func (m *machine) probeFor(limit string) {
	m.t.Helper()
	m.run(`sudo mkdir -p /etc/kilonova; echo 'plugin "libvirt" {
		config { kvm_probe_timeout = "` + limit + `" }
	}' | sudo tee /etc/kilonova/probe.hcl >/dev/null`)
}

// addImage gives the cloud the small test guest, and the key that the outside has.
func (m *machine) addImage() {
	m.t.Helper()
	m.send(built(m.t, "guest-image/disk.qcow2"), "guest.qcow2")
	m.run("qemu-img convert -O vmdk guest.qcow2 guest.vmdk") // which the service must convert without privileges
	m.run("kilonova image create guest guest.vmdk; kilonova keypair create mine .ssh/authorized_keys")
}

// runGuest starts the instance hello, and returns its floating IP.
func (m *machine) runGuest(flags string) string {
	m.t.Helper()
	m.run("kilonova instance run -flavor m1.tiny -image guest -key mine " + flags + " hello 2>&1")
	return m.run("kilonova floating-ip create -instance hello -t '{{.address}}'")
}

// routeNAT tells the outside where the floating IPs behind NAT are.
func (m *machine) routeNAT() { m.lan.run("ip route replace 172.24.4.0/24 via " + m.address) }

// requireNAT pings an address from which nothing leads back to floating IPs.
func (l *lan) requireNAT(guest *shell) {
	l.t.Helper()
	l.run("ip addr replace 198.51.100.1/32 dev lo; ip rule add from 198.51.100.1 to 172.24.4.0/24 unreachable pref " +
		"$(ip rule | wc -l)")
	guest.run("ping -c 1 -W 20 198.51.100.1")
}

// login waits until a guest accepts ssh from the outside.
func (l *lan) login(address string) *shell {
	l.t.Helper()
	guest := l.ssh("root", address)
	guest.eventually("hostname | grep hello")
	return guest
}

// openstack returns the stock client on the outside machine, with a copy of the host's credentials.
func (m *machine) openstack(openrc string) func(args string) string {
	m.t.Helper()
	ca, rc := filepath.Join(m.lan.dir, "ca.pem"), filepath.Join(m.lan.dir, "openrc")
	certificate, err := m.try("sudo cat /var/lib/kilonova/pki/kilonova-ca.pem")
	require.NoError(m.t, err)
	variables, err := m.try("cat " + openrc)
	require.NoError(m.t, err)
	variables = strings.ReplaceAll(variables, "127.0.0.1", m.address) + "\nexport OS_CACERT=" + ca + "\n"
	require.NoError(m.t, os.WriteFile(ca, []byte(certificate), 0o600))
	require.NoError(m.t, os.WriteFile(rc, []byte(variables), 0o600))
	return func(args string) string {
		m.t.Helper()
		return m.lan.run(fmt.Sprintf(". %s; openstack %s", rc, args))
	}
}

// withData is a guest that has written to its root disk and to a volume.
type withData struct {
	*shell
	boot string
}

// addVolume attaches the volume data to the instance hello. It creates the volume if there is none.
func (m *machine) addVolume(guest *shell, openstack func(string) string) *withData {
	m.t.Helper()
	if openstack("volume list -f value") == "" {
		openstack("volume create --size 1 data")
	}
	m.eventually("kilonova volume list | grep -w available")
	openstack("server add volume hello data")
	guest.eventually("test -b /dev/vdb")
	guest.run("echo on the disk >/kept; echo on the volume | dd of=/dev/vdb conv=fsync; sync")
	return &withData{guest, guest.run("cat /proc/sys/kernel/random/boot_id")}
}

// lendVolume makes the volume data a direct one, and has its files taken back and lent again as layers.
func (m *machine) lendVolume(g *withData) {
	m.t.Helper()
	m.openstack("/etc/kilonova/openrc")("volume set --type direct data")
	for _, work := range []string{"true", "kilonova volume snapshot create data moment",
		"kilonova volume snapshot delete moment"} {
		m.run(work)
		m.eventually(`kilonova volume status data | tee /dev/stderr | grep -E '^Path\W+direct$'`)
		g.requireData()
	}
}

// requireData reads past the guest's cache, and writes to the volume again.
func (g *withData) requireData() {
	g.t.Helper()
	require.Equal(g.t, "on the disk\non the volume", g.eventually("echo 3 >/proc/sys/vm/drop_caches; "+
		"cat /kept; head -c 13 /dev/vdb; echo more | dd of=/dev/vdb seek=8 conv=fsync"))
}

// requireUndisturbed also checks that the guest has not booted again.
func (g *withData) requireUndisturbed() {
	g.t.Helper()
	g.requireData()
	require.Equal(g.t, g.boot, g.run("cat /proc/sys/kernel/random/boot_id"))
}

// awaitHost waits until a host takes instances, on KVM.
func (m *machine) awaitHost(name string) {
	m.t.Helper()
	m.eventually("kilonova host status " + name + " >status; grep 'Takes instances *= yes' status; " +
		"grep 'Hypervisor *= KVM' status")
}

// requireQuiet fails if AppArmor has refused QEMU something of Kilonova's, or systemd has restarted the agent.
func (m *machine) requireQuiet() {
	m.t.Helper()
	require.Empty(m.t, m.run(`sudo journalctl -q -k -g 'DENIED.*kilonova' || true`))
	require.Equal(m.t, "0", m.run("systemctl show -P NRestarts kilonova"))
	require.Equal(m.t, "0", m.run("systemctl show -P NRestarts kilonova-server"))
}

// apiProcess is the folder in /proc of the process that listens on the API's port.
const apiProcess = `/proc/$(sudo ss -Hltnp 'sport = 4746' | grep -oP 'pid=\K\d+')`

// requireSplit checks that the API's process has no privileges, and that its user reaches no data of a guest.
func (m *machine) requireSplit() {
	m.t.Helper()
	require.Equal(m.t, "kilonova", m.run("stat -c %U "+apiProcess))
	m.run("grep 'CapBnd:.0*$' " + apiProcess + "/status")
	const files = "sudo find /var/lib/kilonova/{client,drivers} /run/kilonova* -type f,s"
	disk := m.run(`sudo virsh -q domblklist $(sudo virsh list --uuid) | awk '$1 == "vda" { print $2 }'`)
	m.run(files + " | grep -Fx " + disk)
	require.Empty(m.t, m.run(files+` | sudo -u kilonova sh -c '
		while read -r f; do if [ -w "$f" ] || [ -f "$f" -a -r "$f" ]; then echo "$f"; fi; done'`))
	m.refuse("sudo -u kilonova virsh -c qemu:///system list")
	m.run("kilonova instance console hello >/dev/null")
}
