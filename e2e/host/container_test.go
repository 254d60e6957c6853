//go:build e2e

package host

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// containerInit gets an address by DHCP, and serves its name from the metadata service on the ports of ssh and HTTP.
// Before that it starts processes until the kernel refuses one.
const containerInit = `#!/bin/sh
busybox --install -s /bin; ip link set eth0 up
printf '#!/bin/sh\n[ $1 != bound ] || { ip addr add $ip/$mask dev eth0; ip route add default via $router; }' >/lease
chmod +x /lease; udhcpc -q -s /lease; mkdir -p /www
until wget -q -O /www/name http://169.254.169.254/latest/meta-data/hostname; do sleep 1; done
sh -c 'for i in $(seq 100); do sleep 1000 & echo $! >>/pids; echo $i >/www/forks; done'
while read pid; do kill $pid; done </pids; sleep 1
stat -c %u:%g /set-id >/www/owner
httpd -p 22 -h /www; httpd -p 80 -h /www; echo container ready
while :; do sleep 1000; done
`

// bootForContainers starts a host, and prepares it as the manual says.
func (l *lan) bootForContainers() *machine {
	l.t.Helper()
	m := l.installed(1)
	m.run(`sudo mkdir /etc/systemd/system/kilonova.service.d
		printf '[Service]\nRestrictSUIDSGID=no\nCapabilityBoundingSet=CAP_FSETID\n' |
			sudo tee /etc/systemd/system/kilonova.service.d/lxc.conf; sudo systemctl daemon-reload
		echo 'plugin "libvirt" {
			config {
				virt_type     = "lxc"
				max_processes = 64
			}
		}' | sudo tee /etc/kilonova/lxc.hcl; echo y | sudo kilonova init 2>&1`)
	m.run("kilonova keypair create mine .ssh/authorized_keys")
	m.eventually("kilonova host status node-1 >status; grep 'Takes instances *= yes' status; " +
		"grep 'Hypervisor *= LXC' status")
	return m
}

func TestContainer(t *testing.T) {
	l := newLAN(t, 1)
	m := l.bootForContainers()
	m.run("mkdir -p root/bin root/sbin")
	m.send("/bin/busybox", "root/bin/busybox")
	_, err := m.feed("cat >root/sbin/init", []byte(containerInit))
	require.NoError(t, err)
	m.run(`cd root; ln -s busybox bin/sh; touch set-id; chmod 755 bin/busybox sbin/init; chmod 6755 set-id
		tar --owner 0 --group 0 -cf ../root.tar .; cd
		kilonova image create -disk-format raw -property hw_vm_mode=exe guest root.tar`)
	address := m.runGuest("")
	m.eventually("kilonova instance console hello | grep 'container ready'")
	require.Equal(t, "6755", m.run("sudo sh -c 'stat -c %a /var/lib/kilonova/drivers/libvirt/instances/*/rootfs/set-id'"))
	m.run("sudo systemctl daemon-reload")
	m.eventually("grep -x 64 /sys/fs/cgroup/machine.slice/machine-lxc*/pids.max")
	m.routeNAT()
	get := "timeout 20 busybox wget -q -O - http://" + address
	require.Contains(t, l.eventually(get+":22/name"), "hello")
	l.refuse(get + ":80/name") // the default security group admits only ssh
	forks, err := strconv.Atoi(l.run(get + ":22/forks"))
	require.NoError(t, err)
	require.InDelta(t, 56, forks, 7, "init, the shell and the threads of libvirt's controller count too")
	require.Equal(t, "0:0", l.run(get+":22/owner"))

	m.run("kilonova instance run -flavor m1.tiny -image guest -key mine other 2>&1")
	m.eventually("kilonova instance console other | grep 'container ready'")
	users := m.run("ps -C httpd -o uid:10= | sort -u")
	require.Len(t, strings.Fields(users), 2, "each container has its own root")

	m.run("sudo systemctl restart kilonova")
	l.eventually(get + ":22/name")
	m.eventually("kilonova host status node-1 | grep 'Takes instances *= yes'")
	m.run("kilonova instance delete hello 2>&1; kilonova instance delete other 2>&1")
	require.Empty(t, m.run("sudo losetup --list"))
	m.requireQuiet()
}

// Debian with systemd, netplan and cloud-init.
func TestDebianContainer(t *testing.T) {
	l := newLAN(t, 1)
	m := l.bootForContainers()
	m.send(built(t, "debian-guest/rootfs.tar"), "rootfs.tar")
	m.run(`dir=etc/systemd/network/10-netplan-eth0.network.d
		mkdir -p $dir
		printf '[Match]\nPermanentMACAddress=\n' >$dir/container.conf
		tar --owner 0 --group 0 -rf rootfs.tar $dir
		kilonova image create -disk-format raw -property hw_vm_mode=exe -property os_shutdown_timeout=600 \
			guest rootfs.tar`)
	guest := l.ssh("debian", m.runGuest(""))
	m.routeNAT()
	requireBooted := func() {
		t.Helper()
		guest.eventually("hostname | grep hello")
		guest.run("systemctl is-system-running --wait || { systemctl --failed; false; }")
		require.Contains(t, guest.run("sudo cloud-init status --long"), "DataSourceOpenStack")
		require.Contains(t, guest.run("networkctl list eth0"), "routable")
	}
	requireBooted()
	require.Equal(t, "lxc-libvirt", guest.run("systemd-detect-virt"))

	m.run("kilonova instance stop hello 2>&1")
	require.Contains(t, m.run("kilonova instance console hello | tail -n 40"), "poweroff.target")
	m.run("kilonova instance start hello 2>&1")
	requireBooted()

	m.run("kilonova instance delete hello 2>&1")
	require.Empty(t, m.run("sudo losetup --list"))
	m.requireQuiet()
}
