//go:build e2e

package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// token returns a join token, and keeps it out of the log.
func (m *machine) token(flags string) string {
	m.t.Helper()
	token, err := m.try("kilonova join-token create " + flags)
	require.NoError(m.t, err)
	return token
}

func (m *machine) join(token, flags string) {
	m.t.Helper()
	out, err := m.feed("sudo kilonova join -yes "+flags+" -", []byte(token))
	require.NoError(m.t, err)
	m.t.Log(out)
}

// Two machines with ufw. The guest runs on the second one, and has a volume on the first one and an
// interface in a VLAN. Until the second machine has the bridge, the floating IP leads through VXLAN.
func TestJoin(t *testing.T) {
	l := newLAN(t, 2)
	first, second := l.installed(1), l.installed(2)
	for _, m := range []*machine{first, second} {
		m.run("sudo ufw allow ssh; sudo ufw --force enable")
	}
	first.run("sudo kilonova init -yes -bridge br0 -pool 192.0.2.100-192.0.2.109 2>&1")
	openstack := first.openstack("/etc/kilonova/openrc")
	openstack("volume create --size 1 data") // while there is only one host
	token := first.token("")
	second.join(token, "")
	first.awaitHost("node-2")
	require.Contains(t, second.run("sudo kilonova host check"), "node-1")

	first.addImage()
	guest := l.login(first.runGuest("-zone nova:node-2"))
	openstack("volume service set --disable node-2@local cinder-volume") // or the volume would follow its guest
	first.addVolume(guest, openstack).requireData()
	first.run("sudo ss -Htn state established '( sport >= 20000 and sport <= 24999 )' | grep " + second.address)

	second.run(`echo 'client {
		network { bridge_mappings = { public = "br0" } }
	}' | sudo tee -a /etc/kilonova/kilonova.hcl; sudo systemctl restart kilonova`)
	second.join(token, "-bridge br0") // for the firewall's rules
	first.eventually("kilonova host status node-2 | grep 'Physical networks *= public'")
	guest.eventually("true")
	first.run(`kilonova network create -physical public -vlan 100 -cidr 10.100.0.0/24 -pool 10.100.0.10-10.100.0.19 tagged
		sudo ip link add link br0 name vlan100 up type vlan id 100; sudo ip addr add 10.100.0.2/24 dev vlan100`)
	openstack("server add network hello tagged")
	guest.eventually("ip link set eth1 up")
	guest.run("udhcpc -n -q -t 10 -i eth1 -s /bin/true 2>&1 | sed -n 's/.*lease of \\([0-9.]*\\).*/\\1/p' >/tmp/ip; " +
		"ip addr add $(cat /tmp/ip)/24 dev eth1")
	guest.run("ping -c 1 -W 20 10.100.0.2")
	first.run("sudo ip link delete vlan100; sudo ip addr add 10.100.0.2/24 dev br0")
	guest.refuse("ping -c 2 -W 5 10.100.0.2")

	// init and join have set up all that a live migration needs.
	first.run("kilonova instance migrate -live hello 2>&1; kilonova instance status hello | grep 'Host *= node-1'")
	guest.eventually("true")

	second.run("sudo date -s '+2 minutes'")
	second.cure("clock")
	first.requireQuiet()
	second.requireQuiet()
}

// A program without a package makes a machine that is only a server, with the fewest rights. A second
// server joins it, and then becomes a compute host too.
func TestServerWithoutPackage(t *testing.T) {
	l := newLAN(t, 2)
	m := l.boot(1)
	m.send(built(t, "package/kilonova_*_linux_amd64.deb"), "/tmp/kilonova.deb")
	m.run("dpkg-deb -x /tmp/kilonova.deb unpacked; sudo unpacked/usr/bin/kilonova init -yes -client=false 2>&1")
	process := func(file string) string { return "/proc/$(systemctl show -P MainPID kilonova)/" + file }
	require.Equal(t, "/usr/local/bin/kilonova", m.run("sudo readlink "+process("exe")))
	require.Equal(t, "kilonova", m.run("stat -c %U "+process("")))
	m.run("grep 'CapBnd:.0*$' " + process("status"))
	m.addImage()

	m.run("sudo rm /usr/local/bin/kilonova")
	m.install()
	require.Equal(t, "/usr/bin/kilonova", m.run("sudo readlink "+process("exe")))
	m.eventually("kilonova image list | grep 'guest.*active'")
	m.requireQuiet()

	second := l.installed(2)
	token := m.token("-server")
	second.join(token, "")
	require.Equal(t, "kilonova", second.run("stat -c %U "+process("")))
	m.eventually("kilonova operator raft list-peers | grep node-2")
	second.run("echo 'client { enabled = true }' | sudo tee -a /etc/kilonova/kilonova.hcl")
	second.join(token, "")
	m.awaitHost("node-2")
	second.requireQuiet()
}
