//go:build e2e

package host

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/server/external/cinder/cindertest"
)

// nvmeTarget has functions of the shell that set up the kernel's target:
//
//	port NUMBER ADDRESS
//	subsystem NQN HOST-NQN...            on all ports, for these hosts only
//	namespace NQN NUMBER FILE UUID NGUID replaces one with that number
const nvmeTarget = `modprobe nvmet-tcp; cd /sys/kernel/config/nvmet
port() {
	mkdir ports/$1; echo tcp >ports/$1/addr_trtype; echo ipv4 >ports/$1/addr_adrfam
	echo $2 >ports/$1/addr_traddr; echo 4420 >ports/$1/addr_trsvcid
}
subsystem() {
	s=$PWD/subsystems/$1; mkdir $s; shift
	for host; do mkdir -p hosts/$host; ln -s $PWD/hosts/$host $s/allowed_hosts/; done
	for p in ports/*; do ln -s $s $p/subsystems/; done
}
namespace() {
	n=subsystems/$1/namespaces/$2; mkdir -p $n; echo 0 >$n/enable
	printf $3 >$n/device_path; echo $4 >$n/device_uuid; echo $5 >$n/device_nguid; echo 1 >$n/enable
}
`

const sharedNQN = "nqn.2026-01.example:shared"

// target runs a script as root, with the functions of nvmeTarget.
func (m *machine) target(format string, args ...any) {
	m.t.Helper()
	_, err := m.feed("sudo sh -ex", []byte(nvmeTarget+fmt.Sprintf(format, args...)))
	require.NoError(m.t, err)
}

// requireControllers checks how many NVMe controllers the machine has, and how many links to volumes.
func (m *machine) requireControllers(controllers, links int) {
	m.t.Helper()
	require.Equal(m.t, fmt.Sprintf("%d\n%d", controllers, links),
		m.run("ls /sys/class/nvme | wc -l; ls /dev/kilonova | wc -l"))
}

// bootSector is a system that copies itself to the second sector of its disk, and halts.
func bootSector() []byte {
	sector := make([]byte, 512)
	copy(sector, "\x31\xc0\x8e\xc0"+ // xor ax, ax; mov es, ax
		"\xb8\x01\x03\xbb\x00\x7c"+ // write one sector from the address 7c00
		"\xb9\x02\x00\xb6\x00\xcd\x13"+ // to cylinder 0, sector 2, head 0; int 13
		"\xf4\xeb\xfd") // hlt, for ever
	copy(sector[510:], "\x55\xaa")
	return sector
}

// The first machine is also the storage, with two portals. The volumes a, b and c share a subsystem.
func TestNVMe(t *testing.T) {
	const ownNQN, otherHost = "nqn.2026-01.example:own", "nqn.2026-01.example:other-host"
	const secondHost = "nqn.2026-01.example:node-2"
	l := newLAN(t, 2)
	first := l.boot(1)
	first.prepareCalls()
	first.run("sudo ip addr add " + secondPortal + "/24 dev br0; sudo rm /etc/nvme/hostnqn /etc/nvme/hostid")
	check := first.driverCheck("nvme")
	require.False(t, check.Passed, check)
	_, err := first.feed("sudo sh -e", []byte(check.Cure))
	require.NoError(t, err)
	var connector driver.VolumeConnector
	first.call(&connector, "VolumeConnector", nil)
	require.Equal(t, map[string]string{"nqn": first.run("cat /etc/nvme/hostnqn"),
		"nvme_hostid": first.run("cat /etc/nvme/hostid"), "nvme_native_multipath": "true"}, connector.Attributes)

	uuids, nguids := map[string]string{}, map[string]string{}
	for _, name := range []string{"a", "b", "c", "d"} {
		uuids[name], nguids[name] = uuid.NewV4().String(), uuid.NewV4().String()
	}
	namespace := func(nqn string, number int, name string) string {
		return fmt.Sprintf("namespace %s %d /srv/%s %s %s\n", nqn, number, name, uuids[name], nguids[name])
	}
	_, err = first.feed("sudo tee /srv/a >/dev/null", bootSector())
	require.NoError(t, err)
	first.target(`for v in b c d; do echo $v >/srv/$v; done; truncate -s 16M /srv/a /srv/b /srv/c /srv/d
		port 1 %s; port 2 %s; subsystem %s %s %s; subsystem %s %s; %s`,
		first.address, secondPortal, sharedNQN, connector.Attributes["nqn"], secondHost, ownNQN, otherHost,
		namespace(sharedNQN, 1, "a")+namespace(sharedNQN, 2, "b")+namespace(sharedNQN, 3, "c")+namespace(ownNQN, 1, "d"))
	requireBoot := func() {
		t.Helper()
		first.eventually("sudo cmp -n 512 /srv/a /srv/a 0 512")
		first.run("sudo dd if=/dev/zero of=/srv/a seek=1 count=1 conv=notrunc,fsync status=none")
	}

	id := uuid.NewV4().String()
	ref := func() driver.InstanceRef {
		return driver.InstanceRef{InstanceID: id, OperationID: uuid.NewV4().String(), Generation: 1}
	}
	portals := []string{first.address + ":4420", secondPortal + ":4420"}
	spec := &driver.InstanceSpec{InstanceRef: ref(), Hostname: "guest", VCPUs: 1, MemoryMiB: 32, PowerOn: true,
		ImageProperties: map[string]string{"hw_scsi_model": "virtio-scsi"},
		Volumes: []driver.Volume{{ID: "a", Bus: "virtio",
			NVMe: &driver.NVMeVolume{Portals: portals, NQN: sharedNQN, UUID: uuids["a"]}}}}
	extra := func(name string, v driver.NVMeVolume) *driver.VolumeRequest { // this guest releases only SCSI disks
		return &driver.VolumeRequest{InstanceRef: ref(),
			Volume: driver.Volume{ID: name, BootIndex: -1, Bus: "scsi", NVMe: &v}}
	}
	b := extra("b", driver.NVMeVolume{Portals: portals, NQN: sharedNQN, NGUID: nguids["b"]})
	c := extra("c", driver.NVMeVolume{Portals: portals, NQN: sharedNQN, NSID: 2})
	// Nothing listens at the first portal.
	d := extra("d", driver.NVMeVolume{Portals: []string{first.address + ":4421", portals[0]}, NQN: ownNQN,
		HostNQN: otherHost, NSID: 1})
	requireOwnData := func(names ...string) {
		t.Helper()
		for _, name := range names {
			require.Equal(t, name, first.run(fmt.Sprintf(
				"sudo dd if=$(echo /dev/kilonova/*_%s_*) iflag=direct bs=4k count=1 status=none | head -n 1", name)))
		}
	}
	check = first.driverCheck("nvme", "Create", spec, "AttachVolume", b, "AttachVolume", d)
	require.True(t, check.Passed, check)
	requireBoot()
	requireOwnData("b", "d")
	first.requireControllers(3, 3)
	first.call(nil, "DetachVolume", b, "DetachVolume", d)
	first.requireControllers(2, 1)
	first.io(id, "a", "write -P 0x61 1M 4k")
	first.requireStored("/srv/a", 1<<20, 'a')

	// The target announces no more changes. Then b and c exchange their numbers, and a grows.
	first.run("for c in /dev/nvme?; do sudo nvme set-feature $c --feature-id=11 --value=0; done")
	first.target("echo 0 >subsystems/%s/namespaces/3/enable; %s", sharedNQN,
		namespace(sharedNQN, 2, "c")+namespace(sharedNQN, 3, "b"))
	require.Equal(t, "2", first.run("cat $(dirname $(grep -l "+nguids["b"]+" /sys/block/nvme?n?/nguid))/nsid"),
		"the kernel has not noticed it")
	first.call(nil, "AttachVolume", b, "AttachVolume", c)
	requireOwnData("b", "c")
	first.run("sudo truncate -s 48M /srv/a")
	first.call(nil, "DetachVolume", b, "DetachVolume", c,
		"ExtendVolume", &driver.ExtendVolumeRequest{InstanceRef: ref(), VolumeID: "a", SizeBytes: 48 << 20})
	first.io(id, "a", "write -P 0x62 40M 4k")
	first.requireStored("/srv/a", 40<<20, 'b')

	for i, portal := range []string{first.address, secondPortal} { // one of them is the path in use
		mend := first.cut(portal, "4420")
		first.io(id, "a", fmt.Sprintf("write -P %d 1M 4k", 'c'+i))
		first.requireStored("/srv/a", 1<<20, byte('c'+i))
		first.eventually("grep connecting /sys/class/nvme/*/state")
		mend()
		first.eventually("cat /sys/class/nvme/*/state | grep -c live | grep 2")
	}

	// Both operators use the subsystem, too: one swaps to c, and the other one has a controller.
	first.run("c=/dev/disk/by-id/nvme-uuid." + uuids["c"] + "; sudo mkswap $c; sudo swapon $c")
	second := l.boot(2)
	second.prepareCalls()
	second.run("echo " + secondHost + " | sudo tee /etc/nvme/hostnqn; sudo modprobe nvme-tcp; " +
		"sudo nvme connect -t tcp -s 4420 -a " + secondPortal + " -n " + sharedNQN)
	first.migrate(second, ref(), spec)
	first.requireControllers(2, 0)
	first.run("sudo swapoff /dev/disk/by-id/nvme-uuid." + uuids["c"])
	first.call(nil, "Destroy", &driver.DestroyRequest{InstanceRef: ref()})
	first.requireControllers(0, 0)
	second.io(id, "a", "write -P 0x65 2M 4k")
	first.requireStored("/srv/a", 2<<20, 'e')
	second.call(nil, "Recover", spec, "Reboot", &driver.RebootRequest{InstanceRef: ref(), Type: driver.RebootHard})
	requireBoot()
	second.call(nil, "Destroy", &driver.DestroyRequest{InstanceRef: ref(), DestroyDisks: true})
	second.requireControllers(1, 0)
	require.Contains(t, second.run("cat /sys/class/nvme/*/address"), "traddr="+secondPortal)
}

// serveCinder serves a simulated Cinder on the outside machine, and returns its URL. All users belong to the
// project that the function returns.
func (l *lan) serveCinder(cinder *cindertest.Server, project func() string) string {
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Auth-Token") != cindertest.ServiceToken {
			r.Header.Set("X-Auth-Token", project())
		}
		r.URL.Path = strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/volume/v3"), "/"+project())
		cinder.ServeHTTP(w, r)
	}))
	require.NoError(l.t, front.Listener.Close())
	require.NoError(l.t, nsthread.Inside("/run/netns/"+l.space, func() (err error) {
		front.Listener, err = net.Listen("tcp", gateway+":0")
		return err
	}))
	front.Start()
	l.t.Cleanup(front.Close)
	return front.URL
}

const targetUnit = `[Unit]
After=network-online.target
Wants=network-online.target
Before=kilonova.service libvirt-guests.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -e /etc/target.sh
[Install]
WantedBy=multi-user.target
`

// A real guest boots from a volume of a simulated Cinder and has a second one, each with one form of the
// connection data. The host is also the storage.
func TestCinderWithNVMe(t *testing.T) {
	l := newLAN(t, 1)
	m := l.installed(1)
	var project atomic.Value
	project.Store("")
	cinder := cindertest.New(t)
	url := l.serveCinder(cinder, func() string { return project.Load().(string) })

	rootUUID := uuid.NewV4().String()
	m.send(built(t, "guest-image/disk.qcow2"), "guest.qcow2")
	m.run("sudo qemu-img convert guest.qcow2 /srv/root; sudo truncate -s 128M /srv/root /srv/data")
	m.run(fmt.Sprintf("sudo tee /etc/target.sh >/dev/null <<'E'\n%sport 1 %s; subsystem %s $(cat /etc/nvme/hostnqn)\n"+
		"namespace %[3]s 1 /srv/root %s %[4]s; namespace %[3]s 2 /srv/data %[5]s %[5]s\nE",
		nvmeTarget, m.address, sharedNQN, rootUUID, uuid.NewV4().String()))
	m.run("sudo tee /etc/systemd/system/target.service >/dev/null <<E\n" + targetUnit + "E\n" +
		"sudo systemctl enable --now target.service 2>&1")
	m.run(`echo 'server {
			volume {
				mode = "cinder"
				endpoint = "` + url + `/volume/v3"
				auth_url = "` + url + `/v3"
				username = "kilonova"
				password_file = "/etc/kilonova/cinder-password"
				project = "service"
			}
		}' | sudo tee /etc/kilonova/cinder.hcl; echo any | sudo sh -c 'umask 077; cat >/etc/kilonova/cinder-password'
		sudo kilonova init -yes 2>&1; kilonova keypair create mine .ssh/authorized_keys`)
	require.True(t, m.check("nvme").Passed)
	openstack := m.openstack("/etc/kilonova/openrc")
	project.Store(openstack("token issue -f value -c project_id"))
	add := func(info map[string]any) string {
		return cinder.Add(cindertest.Volume{Project: project.Load().(string), Bootable: true, Protocol: "nvmeof",
			Info: info})
	}
	root := add(map[string]any{"target_nqn": sharedNQN, "vol_uuid": rootUUID, "qos_specs": nil,
		"portals": [][]any{{m.address, 4420, "tcp"}}})
	data := add(map[string]any{"nqn": sharedNQN, "target_portal": m.address, "target_port": "4420",
		"transport_type": "tcp", "ns_id": "2"})
	awaitCinder := func(want ...string) {
		t.Helper()
		require.Eventually(t, func() bool { return slices.Equal(want, cinder.Summary()) }, patience, time.Second)
	}

	m.awaitHost("node-1")
	openstack("server create --flavor m1.tiny --key-name mine --volume " + root + " hello")
	require.Equal(t, "ACTIVE", m.eventually("kilonova instance status hello -t '{{.status}}' | grep -E 'ERROR|ACTIVE'"))
	nqn := m.run("cat /etc/nvme/hostnqn")
	cinder.Change(root, func(v *cindertest.Volume) { require.Equal(t, nqn, v.Connector.NQN) })
	m.routeNAT()
	guest := l.login(m.run("kilonova floating-ip create -instance hello -t '{{.address}}'"))
	openstack("server add volume hello " + data)
	guest.eventually("test -b /dev/vdb")
	guest.run("echo on the disk >/kept; echo on the volume | dd of=/dev/vdb conv=fsync; sync")
	written := &withData{guest, guest.run("cat /proc/sys/kernel/random/boot_id")}
	require.Equal(t, "on the volume", m.run("sudo head -c 13 /srv/data"))

	m.run("sudo systemctl restart kilonova")
	m.awaitHost("node-1")
	written.requireUndisturbed()
	m.requireQuiet()
	m.reboot()
	written.requireData()

	openstack("server remove volume hello " + data)
	awaitCinder("available", "in-use @node-1")
	m.requireControllers(1, 1)
	guest.run("test ! -e /dev/vdb; echo detached >/kept; sync")
	m.run("kilonova instance delete hello 2>&1")
	awaitCinder("available", "available")
	m.requireControllers(0, 0)
	m.requireQuiet()
}
