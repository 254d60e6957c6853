//go:build e2e

package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The README's commands, with a mirror of Debian's images on the outside machine.
func TestReadme(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(readme), "## On a host of its own")
	commands := strings.Split(strings.TrimSpace(strings.Split(section, "```")[1]), "\n")
	login := commands[len(commands)-1]

	l := newLAN(t, 1)
	m := l.boot(1)
	l.run("mkdir -p " + l.dir + "/mirror/trixie/latest; cd " + l.dir + "/mirror/trixie/latest; ln -s " +
		built(t, "debian-guest/disk.qcow2") + " debian-13-generic-amd64.qcow2; sha512sum *.qcow2 >SHA512SUMS")
	l.start("busybox", "httpd", "-f", "-p", gateway+":80", "-h", l.dir+"/mirror")
	m.probeFor("2m")
	deb := built(t, "package/kilonova_*_linux_amd64.deb")
	m.send(deb, filepath.Base(deb))
	m.run("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; echo StrictHostKeyChecking no >.ssh/config")
	for _, command := range commands[:len(commands)-1] {
		if strings.Contains(command, "instance run") {
			m.awaitHost("node-1")
		}
		m.run("export KILONOVA_IMAGE_MIRROR=http://" + gateway + "; echo y | " + command + " 2>&1")
	}
	require.Equal(t, "hello", m.eventually(login+" -attempts 1 -- -o BatchMode=yes hostname"))
	m.requireSplit()
	m.requireQuiet()
}

// From the package to a guest with a volume, and through a restart, an upgrade, a reboot and a removal.
func TestInstall(t *testing.T) {
	l := newLAN(t, 1)
	m := l.boot(1)
	require.Contains(t, m.install(), "sudo kilonova init")
	m.run(`dpkg-query -W -f '${Recommends}' kilonova | tr -d , | xargs dpkg -s >/dev/null`)
	m.run("systemd-analyze verify kilonova.service kilonova-server.service")
	require.Equal(t, "instance", m.run(`. /usr/share/bash-completion/completions/kilonova; complete -p kilonova >&2
		COMP_LINE='kilonova inst' kilonova kilonova inst kilonova`))

	require.Contains(t, m.refuse("kilonova init"), "want root")
	require.Contains(t, m.refuse("sudo kilonova init -nat 192.0.2.77/24"), "overlaps this machine's route")
	require.Contains(t, m.refuse("echo n | sudo kilonova init"), "nothing was changed")
	m.run("test ! -e /var/lib/kilonova; test ! -e /etc/kilonova/agent.hcl")
	m.run("sudo systemctl disable --now libvirt-guests 2>&1")
	require.Contains(t, m.check("libvirt").Cure, "libvirt-guests")
	m.run("sudo systemctl disable --now libvirtd.service libvirtd{,-ro,-admin}.socket 2>&1")
	require.Contains(t, m.run("echo y | sudo kilonova init 2>&1"), "kilonova image create debian-13")
	require.Contains(t, m.run("sudo kilonova init"), "Nothing needs to change")
	require.Contains(t, m.refuse("sudo -u nobody kilonova instance list"), "no credentials")

	m.addImage()
	m.awaitHost("node-1")
	address := m.runGuest("")
	m.routeNAT()
	guest := l.login(address)
	l.requireNAT(guest)
	data := m.addVolume(guest, m.openstack("/etc/kilonova/openrc"))
	require.Contains(t, m.run("cat /proc/$(pgrep -u libvirt-qemu qemu-system)/attr/current"), "(enforce)")
	m.lendVolume(data)

	m.run("sudo systemctl restart kilonova")
	m.awaitHost("node-1")
	data.requireUndisturbed()

	agent := m.run("systemctl show -P MainPID kilonova")
	m.install()
	require.NotEqual(t, agent, m.run("systemctl show -P MainPID kilonova"), "an upgrade restarts the agent")
	m.awaitHost("node-1")
	data.requireUndisturbed()
	m.requireQuiet()

	guest.run("echo 0 >/proc/sys/vm/dirty_writeback_centisecs; echo cached >/unsynced")
	m.reboot()
	data.requireData()
	require.Equal(t, "cached", guest.run("cat /unsynced"), "the guest shuts down with its host")
	data.boot = guest.run("cat /proc/sys/kernel/random/boot_id")
	l.requireNAT(guest)
	m.requireQuiet()

	m.run("sudo apt-get purge -y kilonova 2>&1")
	m.refuse("systemctl is-active kilonova")
	data.requireUndisturbed()
	require.Contains(t, m.install(), "systemctl enable --now kilonova")
	m.run("sudo systemctl enable --now kilonova")
	m.awaitHost("node-1")
	m.run("kilonova instance list | grep 'hello.*ACTIVE'")
	data.requireUndisturbed()
}

// releasedUnit is the unit that the manual of the released program has.
const releasedUnit = `[Unit]
After=network-online.target
Wants=network-online.target
[Service]
ExecStart=/usr/local/bin/kilonova agent -config /etc/kilonova
Restart=on-failure
KillMode=process
[Install]
WantedBy=multi-user.target
`

const releasedConfig = `data_dir = "/var/lib/kilonova"
server {
  enabled          = true
  bootstrap_expect = 1
}
client {
  enabled = true
  network {
    bridge_mappings = { provider = "br0" }
  }
}
plugin "libvirt" {
  config { virt_type = "kvm" }
}
`

const backupTarget = `server {
  backup {
    target "disk" {
      dir             = "/srv/backups"
      passphrase_file = "/etc/kilonova/passphrase"
    }
  }
}
`

// A host that was set up by the manual of the released program changes to the package, and is then split.
func TestUpgrade(t *testing.T) {
	l := newLAN(t, 1)
	m := l.boot(1)
	m.send(built(t, "released/kilonova"), "kilonova")
	m.run("sudo install kilonova /usr/local/bin; sudo mkdir /etc/kilonova; sudo modprobe br_netfilter")
	m.run("sudo tee /etc/kilonova/agent.hcl >/dev/null <<E\n" + releasedConfig + "E")
	m.run("sudo tee /etc/systemd/system/kilonova.service >/dev/null <<E\n" + releasedUnit + "E")
	m.run("sudo systemctl enable --now kilonova 2>&1")
	m.eventually("sudo kilonova identity bootstrap -openrc >openrc")
	m.run(`sudo cat /var/lib/kilonova/pki/kilonova-ca.pem >ca.pem; echo "export OS_CACERT=$PWD/ca.pem" >>openrc
		sed -i '1i . ~/openrc' .bashrc`)
	openstack := m.openstack("openrc")
	openstack("flavor create --vcpus 1 --ram 128 --disk 1 m1.tiny")
	openstack("keypair create --public-key " + built(t, "host-image/key.pub") + " mine")
	m.send(built(t, "guest-image/disk.qcow2"), "guest.qcow2")
	m.run(`kilonova image create guest guest.qcow2
		kilonova network create -external -physical provider -cidr 192.0.2.0/24 -pool 192.0.2.100-192.0.2.109 public
		kilonova network create -cidr 10.1.0.0/24 -router main private
		kilonova security-group allow -protocol tcp -port 22 default`)
	m.awaitHost("node-1")
	data := m.addVolume(l.login(m.runGuest("")), openstack)

	m.run("cd /etc; sudo rm -f /usr/local/bin/kilonova systemd/system/kilonova.service modules-load.d/kilonova.conf")
	m.install()
	require.Equal(t, "/usr/bin/kilonova", m.run("sudo readlink /proc/$(systemctl show -P MainPID kilonova)/exe"))
	m.awaitHost("node-1")
	data.requireUndisturbed()
	m.run("sudo kilonova host check")

	require.Equal(t, "root", m.run("stat -c %U "+apiProcess))
	require.Contains(t, m.run("sudo kilonova init -yes 2>&1"), "The cloud has an administrator")
	m.refuse("test -e /etc/kilonova/clouds.yaml")
	m.awaitHost("node-1")
	m.requireSplit()
	data.requireUndisturbed()

	server := m.run("systemctl show -P MainPID kilonova-server")
	m.run("sudo sh -ec 'umask 077; mkdir /srv/backups; cd /etc/kilonova; openssl rand -base64 32 >passphrase; " +
		"cat >backup.hcl' <<E\n" + backupTarget + "E\nsudo systemctl restart kilonova")
	require.NotEqual(t, server, m.run("systemctl show -P MainPID kilonova-server"))
	m.awaitHost("node-1")
	m.run("kilonova backup create hello 2>&1; sudo systemctl reload kilonova")
	m.requireBackup()
	m.eventually("sudo journalctl -u kilonova-server -g 'configuration reloaded'")
	data.requireUndisturbed()
	m.requireQuiet()

	m.reboot()
	data.requireData()
	m.requireSplit()
	m.requireQuiet()
}

// requireBackup reads the only backup without the cloud, and looks for what addVolume has written.
func (m *machine) requireBackup() {
	m.t.Helper()
	const extract = "sudo kilonova backup extract -config /etc/kilonova/backup.hcl "
	m.run(extract + `$(kilonova backup list -t '{{range .}}{{.id}}{{end}}') extracted 2>&1
		sudo chown -R alice extracted; cd extracted; for f in *.qcow2; do qemu-img convert -O raw $f $f.raw; done`)
	m.run("for text in 'on the disk' 'on the volume'; do grep -aqF \"$text\" extracted/*.raw; done")
}
