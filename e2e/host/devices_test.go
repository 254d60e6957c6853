//go:build e2e

package host

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// bootWithSRIOV starts node-1 with an IOMMU and a second card, an Intel 82576, on the same switch.
func (l *lan) bootWithSRIOV() *machine {
	dir := built(l.t, "host-image/emulator")
	l.run("ip tuntap add sriov mode tap; ip link set sriov master switch up")
	m := l.newMachine(1)
	m.bootWith(filepath.Join(dir, "ld-linux-x86-64.so.2"), "--library-path", dir,
		filepath.Join(dir, "qemu-system-x86_64"), "-L", dir, "-global", "pci-device.romfile=",
		"-device", "intel-iommu,intremap=on,caching-mode=on", "-device", "pcie-root-port,id=bay,chassis=1",
		"-netdev", "tap,id=sriov,script=no,downscript=no,ifname=sriov", "-device", "igb,bus=bay,netdev=sriov")
	return m
}

// probeInit is the whole system of a guest. It writes to its disk, and configures its first card.
const probeInit = `#!/busybox sh
/busybox mkdir -p /bin /dev; /busybox --install -s /bin; mount -t devtmpfs dev /dev
for module in /*.ko; do insmod $module; done
echo "disk has $(head -c 10 /dev/vda)"; echo from-guest | dd of=/dev/vda seek=8 conv=fsync
ip address add 192.0.2.50/24 dev eth0; ip link set eth0 up; echo probe done
while :; do sleep 1000; done
`

// addProbeImage adds the image probe, which boots the host's kernel: that of the small test guest has no
// driver for the card and its virtual functions.
func (m *machine) addProbeImage() {
	m.t.Helper()
	m.run("mkdir probe")
	m.send("/bin/busybox", "probe/busybox")
	_, err := m.feed("cat >probe/init; chmod +x probe/*", []byte(probeInit))
	require.NoError(m.t, err)
	m.run(`cd probe; n=10
		for file in $(/sbin/modprobe -a --show-depends virtio_pci virtio_blk igb igbvf | sed -n 's/^insmod //p'); do
			n=$((n+1)); ./busybox xzcat $file >$n.ko
		done
		ls | ./busybox cpio -o -H newc >../ramdisk; cd; printf from-image >disk; truncate -s 1M disk`)
	upload := func(name, flags, file string) string {
		return m.run(fmt.Sprintf("kilonova image create -t '{{.id}}' %s %s %s", flags, name, file))
	}
	upload("probe", fmt.Sprintf("-property kernel_id=%s -property ramdisk_id=%s "+
		"-property os_command_line='console=ttyS0 quiet mitigations=off'",
		upload("kernel", "-disk-format raw", "/boot/vmlinuz-*"), upload("ramdisk", "-disk-format raw", "ramdisk")), "disk")
}

// One guest has its disks in LVM, and both virtual functions of the host.
func TestLVMAndSRIOV(t *testing.T) {
	l := newLAN(t, 1)
	m := l.bootWithSRIOV()
	m.install()
	card := m.run("ls /sys/bus/pci/drivers/igb/*/net")
	m.run(`sudo sh -ec 'truncate -s 8G /srv/lvm; vgcreate guests $(losetup --find --show /srv/lvm)
		ip link set ` + card + ` up; echo 2 >/sys/class/net/` + card + `/device/sriov_numvfs'
		echo 'client { device_spec = ["vendor_id=8086,product_id=10ca,physical_network=Fast"] }
		plugin "libvirt" {
			config {
				images_type = "lvm"
				images_volume_group = "guests"
				call_timeout = "3m"
			}
		}' | sudo tee /etc/kilonova/devices.hcl; echo y | sudo kilonova init 2>&1`)
	openstack := m.openstack("/etc/kilonova/openrc")
	m.addProbeImage()
	m.run(`kilonova flavor create -memory 256 -disk 1 -swap 8 small; kilonova flavor create -memory 256 -disk 2 large
		kilonova network create -physical Fast -cidr 192.0.2.0/24 -pool 192.0.2.49-192.0.2.59 flat
		kilonova network create -physical Fast -vlan 7 -cidr 198.51.100.0/24 tagged`)
	port := func(flags string) string {
		return openstack("port create --vnic-type direct -f value -c mac_address " + flags)
	}
	flat, tagged := port("--network flat --fixed-ip ip-address=192.0.2.50 flat"), port("--network tagged tagged")
	m.awaitHost("node-1")
	id := openstack("server create --flavor small --image probe --port flat --port tagged -f value -c id hello")
	awaitStatus := func(status string) {
		t.Helper()
		require.Equal(t, status,
			m.eventually("kilonova instance status hello -t '{{.status}}' | grep -E 'ERROR|"+status+"'"))
	}
	awaitStatus("ACTIVE")
	require.Contains(t, m.eventually("kilonova instance console hello | grep -B 9 'probe done'"), "disk has from-image")

	l.eventually("busybox ping -c 1 -W 5 192.0.2.50")
	require.Contains(t, l.run("ip neighbour show 192.0.2.50"), flat)
	require.Regexp(t, tagged+`.*vlan 7\b`, m.run("ip link show "+card))
	require.Equal(t, "hw_veb\nACTIVE", openstack("port show flat -f value -c binding_vif_type -c status"))
	require.NotContains(t, m.run("ip -brief link show type tun"), "tap", "direct ports have no taps")

	root := "/dev/guests/" + id + "_root"
	written := "sudo dd if=" + root + " skip=8 count=1 status=none | head -c 10"
	require.Equal(t, "from-guest", m.run(written))
	require.Equal(t, "swap", m.run("sudo blkid -p -o value -s TYPE /dev/guests/"+id+"_swap"))
	m.run("kilonova instance snapshot hello copy 2>&1")
	m.run("sudo virsh destroy " + id) // the guest ignores the power button
	awaitStatus("SHUTOFF")
	m.run("kilonova instance resize -flavor large -confirm hello 2>&1")
	require.Equal(t, fmt.Sprint(2<<30), m.run("sudo blockdev --getsize64 "+root))
	require.Equal(t, "from-guest", m.run(written))

	m.run("kilonova instance delete hello 2>&1")
	m.eventually(`test -z "$(sudo lvs --noheadings guests)"`)
	require.Equal(t, "0", m.run("sudo head -c 16M /srv/lvm | grep -c from-guest || true"), "the volume is erased")
	require.Equal(t, "2", m.run("ls -d /sys/bus/pci/drivers/igbvf/0000:* | wc -l"), "the host has its functions back")
	require.NotContains(t, m.run("ip link show "+card), "vlan 7")
	m.requireQuiet()
}

// A flavor's alias gives a guest the whole card, and nothing else connects it to the switch.
func TestPCIAlias(t *testing.T) {
	l := newLAN(t, 1)
	m := l.bootWithSRIOV()
	m.install()
	const hostsCard = "ls /sys/bus/pci/drivers/igb/*/net"
	card := m.run(hostsCard)
	mac := m.run("cat /sys/class/net/" + card + "/address")
	m.run(`echo 'client { device_spec = ["vendor_id=8086,product_id=10c9"] }
		server {
			scheduler { pci_aliases = { card = "vendor_id=8086,product_id=10c9,device_type=type-PF" } }
		}' | sudo tee /etc/kilonova/devices.hcl; sudo kilonova init -yes 2>&1`)
	m.addProbeImage()
	m.run("kilonova flavor create -memory 256 -disk 1 -spec pci_passthrough:alias=card:1 direct")
	m.awaitHost("node-1")
	const run = "kilonova instance run -flavor direct -image probe -network none "
	m.run(run + "hello 2>&1")
	m.eventually("kilonova instance console hello | grep 'probe done'")
	l.eventually("busybox ping -c 1 -W 5 192.0.2.50")
	require.Contains(t, l.run("ip neighbour show 192.0.2.50"), mac)
	m.refuse(hostsCard)
	require.Contains(t, m.refuse(run+"-dry-run second"), "PciPassthroughFilter")

	m.run("kilonova instance delete hello 2>&1")
	m.eventually(hostsCard + " | grep -x " + card)
	m.eventually(run + "-dry-run second")
	m.requireQuiet()
}
