//go:build e2e

package host

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"uuid"

	"al.essio.dev/pkg/shellescape"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const driverSettings = `{"virt_type": "qemu", "volume_use_multipath": true, "call_timeout": "3m", "tb_cache_mib": 16,
	"live_migration_uri": "qemu+tcp://%s/system"}`

// call makes calls of the libvirt driver, each a method and its request, and decodes the last result.
// Each time the driver is a new process, with the restrictions of the agent's unit.
func (m *machine) call(result any, calls ...any) {
	m.t.Helper()
	unit, err := os.ReadFile("../../packaging/systemd/kilonova.service")
	require.NoError(m.t, err)
	argv := []string{"sudo", "systemd-run", "--pipe", "--wait", "--quiet", "--collect"}
	values := map[string]string{} // the unit adds up the lines of a key, and systemd-run does not
	restriction := regexp.MustCompile(`(?m)^((?:Capability|NoNew|Lock|Restrict|SystemCall)\w*=)(.*)`)
	for _, line := range restriction.FindAllStringSubmatch(string(unit), -1) {
		values[line[1]] += " " + line[2]
	}
	for key, value := range values {
		argv = append(argv, "-p", key+strings.TrimSpace(value))
	}
	var list []map[string]any
	for i := 0; i < len(calls); i += 2 {
		list = append(list, map[string]any{"Method": calls[i], "Request": calls[i+1]})
	}
	input, err := json.Marshal(list)
	require.NoError(m.t, err)
	argv = append(argv, "/usr/local/bin/"+asDriver, cmp.Or(m.settings, driverSettings))
	out, err := m.feed(shellescape.QuoteCommand(argv), input)
	require.NoError(m.t, err)
	m.t.Logf("%s: %s: %.300s", m.name, calls[len(calls)-2], out)
	require.NoError(m.t, json.Unmarshal([]byte(out), &result))
}

// io has the QEMU of a guest run a command of qemu-io on a volume, and fails if that does. QEMU prints the
// outcome to its log.
func (m *machine) io(id, volume, command string) {
	m.t.Helper()
	out := m.run(fmt.Sprintf(`sudo virsh qemu-monitor-command %s --hmp \
		'qemu-io -d /machine/peripheral/ua-volume-%s/virtio-backend "%s"'; sudo sh -c 'tail -n 3 /var/log/libvirt/qemu/*.log'`,
		id, volume, command))
	require.NotContains(m.t, strings.ToLower(out), "failed")
	require.NotContains(m.t, out, "Error")
}

// requireLoggedOut fails if the machine has anything left of iSCSI volumes.
func (m *machine) requireLoggedOut() {
	m.t.Helper()
	require.Empty(m.t, m.run(`sudo sh -c 'find /sys/class/iscsi_session /dev/kilonova -mindepth 1
		ls /sys/block | grep -E "^(sd|dm-)"; grep -rl chap-s3cret /etc/iscsi /var/lib/iscsi /var/lib/kilonova' || true`))
}

// secondPortal is another address of the first machine.
const secondPortal = "192.0.2.21"

// prepareCalls lets the machine take calls of the driver and live migrations.
func (m *machine) prepareCalls() {
	m.t.Helper()
	program, err := os.Executable()
	require.NoError(m.t, err)
	m.send(program, asDriver)
	m.run(`sudo install ` + asDriver + ` /usr/local/bin
		printf 'auth_tcp="none"\nhost_uuid="` + uuid.NewV4().String() + `"\n' | sudo tee -a /etc/libvirt/libvirtd.conf
		sudo systemctl stop libvirtd; sudo systemctl start libvirtd-tcp.socket`)
}

// requireStored checks one byte of a file.
func (m *machine) requireStored(file string, offset int, mark byte) {
	m.t.Helper()
	require.Equal(m.t, string(mark), m.run(fmt.Sprintf("sudo dd if=%s bs=1 skip=%d count=1 status=none", file, offset)))
}

// driverCheck makes calls as call does, and then returns one check of the driver's fingerprint.
func (m *machine) driverCheck(name string, calls ...any) driver.HostCheck {
	m.t.Helper()
	var fingerprint driver.Fingerprint
	m.call(&fingerprint, append(calls, "Fingerprint", nil)...)
	i := slices.IndexFunc(fingerprint.Checks, func(c driver.HostCheck) bool { return c.Name == name })
	require.NotEqual(m.t, -1, i, fingerprint.Checks)
	return fingerprint.Checks[i]
}

// cut has the machine reject its connections to a port, until the returned function is called.
func (m *machine) cut(address, port string) (mend func()) {
	m.run(`sudo nft 'add table ip cut; add chain ip cut out { type filter hook output priority 0; }
		add rule ip cut out ip daddr ` + address + ` tcp dport ` + port + ` reject with tcp reset'`)
	return func() { m.run("sudo nft delete table ip cut") }
}

// migrate moves a guest live, with the calls that the agents make.
func (m *machine) migrate(to *machine, ref driver.InstanceRef, spec *driver.InstanceSpec) {
	m.t.Helper()
	move := &driver.MigrateRequest{InstanceRef: ref, Spec: spec, Destination: to.address}
	var answer driver.MigrateCheck
	to.call(&answer, "CheckMigrateDestination", move)
	move.CheckData = answer.Data
	m.call(&answer, "CheckMigrateSource", move)
	require.True(m.t, answer.OK, answer.Reason)
	move.CheckData = answer.Data
	to.call(nil, "PrepareMigration", move)
	var progress driver.MigrateProgress
	m.call(&progress, "LiveMigrate", move)
	require.True(m.t, progress.Done && progress.Err == "", progress.Err)
	to.call(nil, "FinishMigration", move)
}

// The first machine is also the storage: an iSCSI target with two portals, and an NFS server. The guest
// has no system; its QEMU reads and writes for it.
func TestMultipathAndNFS(t *testing.T) {
	const iqn = "iqn.2026-01.example:volumes"
	l := newLAN(t, 2)
	first, second := l.boot(1), l.boot(2)
	var prepared sync.WaitGroup
	for _, m := range []*machine{first, second} {
		prepared.Go(func() {
			m.prepareCalls()
			m.run(`sudo truncate -s 1M /var/lib/blank
				echo InitiatorName=iqn.2026-01.example:$(hostname) | sudo tee /etc/iscsi/initiatorname.iscsi
				sudo systemctl start iscsid multipathd`)
		})
	}
	prepared.Wait()
	require.False(t, t.Failed())
	first.run(`sudo sh -ec 'ip addr add ` + secondPortal + `/24 dev br0; mkdir /srv/nfs
		truncate -s 16M /srv/1 /srv/2 /srv/nfs/v; chmod 666 /srv/nfs/v
		echo "/srv/nfs 192.0.2.0/24(rw,insecure,no_subtree_check)" >/etc/exports; systemctl start tgt rpcbind nfs-server
		tgtadm -m target -o new -t 1 -T ` + iqn + `; tgtadm -m target -o bind -t 1 -I ALL
		tgtadm -m account -o new -u user -p chap-s3cret; tgtadm -m account -o bind -t 1 -u user
		for n in 1 2; do tgtadm -m logicalunit -o new -t 1 -l $n -b /srv/$n; done'`)
	unit := func(id string, lun int) driver.Volume {
		return driver.Volume{ID: id, BootIndex: -1, ISCSI: &driver.ISCSIVolume{Portals: []string{first.address + ":3260"},
			IQN: iqn, LUN: lun, User: "user", Password: "chap-s3cret", Paths: []driver.ISCSIPath{
				{Portal: first.address + ":3260", IQN: iqn, LUN: lun},
				{Portal: secondPortal + ":3260", IQN: iqn, LUN: lun}}}}
	}

	var connector driver.VolumeConnector
	second.call(&connector, "VolumeConnector", nil)
	require.Equal(t, driver.VolumeConnector{Host: "node-2", InitiatorName: "iqn.2026-01.example:node-2",
		Multipath: true, Attributes: connector.Attributes}, connector)
	id := uuid.NewV4().String()
	ref := func() driver.InstanceRef {
		return driver.InstanceRef{InstanceID: id, OperationID: uuid.NewV4().String(), Generation: 1}
	}
	spec := &driver.InstanceSpec{InstanceRef: ref(), Hostname: "guest", VCPUs: 1, MemoryMiB: 32, PowerOn: true,
		Image: &driver.Image{ID: "blank", Path: "/var/lib/blank", Format: "raw"},
		Volumes: []driver.Volume{unit("a", 1),
			{ID: "n", BootIndex: -1, NFS: &driver.NFSVolume{Server: first.address, Path: "/srv/nfs/v", Format: "raw"}}}}
	// A guest without a system releases only SCSI disks.
	extra := &driver.VolumeRequest{InstanceRef: ref(), Volume: unit("b", 2)}
	extra.Volume.Bus = "scsi"
	spec.ImageProperties = map[string]string{"hw_scsi_model": "virtio-scsi"}
	check := second.driverCheck("multipath", "Create", spec, "AttachVolume", extra)
	require.True(t, check.Passed, check)
	require.Equal(t, "4", second.run("ls /sys/block/dm-*/slaves | grep -c ^sd"))
	second.call(nil, "DetachVolume", extra)
	require.Equal(t, "2", second.run("ls /sys/block | grep -c ^sd"), "the other unit keeps the sessions")
	second.io(id, "a", "write -P 0x61 0 4k")
	second.io(id, "n", "write -P 0x6e 0 4k")
	first.requireStored("/srv/1", 0, 'a')
	first.requireStored("/srv/nfs/v", 0, 'n')

	first.run(`sudo sh -ec 'truncate -s 32M /srv/1; tgtadm -m logicalunit -o delete -t 1 -l 1
		tgtadm -m logicalunit -o new -t 1 -l 1 -b /srv/1'`)
	second.call(nil,
		"ExtendVolume", &driver.ExtendVolumeRequest{InstanceRef: ref(), VolumeID: "a", SizeBytes: 32 << 20},
		"ExtendVolume", &driver.ExtendVolumeRequest{InstanceRef: ref(), VolumeID: "n", SizeBytes: 32 << 20})
	require.Equal(t, fmt.Sprint(32<<20), first.run("stat -c %s /srv/nfs/v"))
	second.io(id, "a", "write -P 0x62 24M 4k")
	first.requireStored("/srv/1", 24<<20, 'b')

	for i, portal := range []string{first.address, secondPortal} { // one of them is the path in use
		mend := second.cut(portal, "3260")
		second.io(id, "a", fmt.Sprintf("write -P %d 1M 4k", 'c'+i))
		first.requireStored("/srv/1", 1<<20, byte('c'+i))
		second.eventually("sudo multipathd show paths format %t | grep failed")
		mend()
		second.eventually("sudo multipathd show paths format %t | grep -c active | grep 2")
	}

	spec.Image = nil
	second.migrate(first, ref(), spec)
	second.requireLoggedOut()
	first.call(nil, "Recover", spec, "Reboot", &driver.RebootRequest{InstanceRef: ref(), Type: driver.RebootHard})
	first.io(id, "a", "write -P 0x65 2M 4k")
	first.io(id, "n", "write -P 0x6f 24M 4k")
	first.requireStored("/srv/1", 2<<20, 'e')
	first.requireStored("/srv/nfs/v", 24<<20, 'o')
	first.call(nil, "Destroy", &driver.DestroyRequest{InstanceRef: ref(), DestroyDisks: true})
	first.requireLoggedOut()
}
