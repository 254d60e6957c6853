//go:build linux

package libvirt

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func volumeRequest(spec *driver.InstanceSpec, v driver.Volume) *driver.VolumeRequest {
	return &driver.VolumeRequest{InstanceRef: next(spec).InstanceRef, Volume: v}
}

// attach attaches a volume twice, and adds it to the spec.
func (h *testHost) attach(spec *driver.InstanceSpec, v driver.Volume) *driver.AttachedDevice {
	h.t.Helper()
	device, err := h.AttachVolume(h.t.Context(), volumeRequest(spec, v))
	must(h.t, err)
	again, err := h.AttachVolume(h.t.Context(), volumeRequest(spec, v))
	must(h.t, err)
	require.Equal(h.t, device, again)
	spec.Volumes = append(spec.Volumes, v)
	return device
}

// detach detaches a volume twice, by its id alone.
func (h *testHost) detach(spec *driver.InstanceSpec, id string) {
	h.t.Helper()
	for range 2 {
		must(h.t, h.DetachVolume(h.t.Context(), volumeRequest(spec, driver.Volume{ID: id})))
		g := h.guest(spec)
		defined, err := h.host.inactiveXML(h.t.Context(), g)
		must(h.t, err)
		require.Nil(h.t, g.device(id))
		require.Nil(h.t, findVolume(defined.Devices.Disks, id))
	}
}

func (h *testHost) extend(spec *driver.InstanceSpec, id string, size int64) {
	h.t.Helper()
	for range 2 {
		must(h.t, h.ExtendVolume(h.t.Context(),
			&driver.ExtendVolumeRequest{InstanceRef: next(spec).InstanceRef, VolumeID: id, SizeBytes: size}))
	}
}

func (h *testHost) power(spec *driver.InstanceSpec) driver.PowerState {
	return inspect(h.t, h.Driver, spec.InstanceID).Power
}

// secrets counts those that libvirtd has for an instance.
func (h *testHost) secrets(spec *driver.InstanceSpec) int {
	list, err := disktool.Run(h.t.Context(), "virsh", "-c", "qemu:///system?socket="+h.bed.socket, "secret-list",
		"--ephemeral", "--private")
	must(h.t, err)
	return strings.Count(string(list), domain.SecretPrefix(spec.InstanceID, ""))
}

// replaceServers replaces servers under a guest that writes to the first one, and checks that the
// guest is not paused meanwhile.
func (h *testHost) replaceServers(spec *driver.InstanceSpec, l *login, servers ...*volumeServer) {
	h.t.Helper()
	servers[0].awaitWrites()
	for _, s := range servers {
		s.kill()
		l.run("usleep 500000") // the writer meets the gap, and the shell shows that the guest runs
		require.Equal(h.t, driver.PowerRunning, h.power(spec))
		s.start()
		servers[0].awaitWrites()
	}
}

// TestGuestWithVolumes is not parallel, because it restarts libvirtd.
func TestGuestWithVolumes(t *testing.T) {
	b := realBed(t)
	root, plain, encrypted := b.rootVolume(t), b.blankVolume(t, "vdb"), b.encryptedVolume(t, "vdc")
	late := b.blankVolume(t, "vdd")
	h, spec := b.host(t, nil), b.spec(t, "volumes")
	spec.Image, spec.MemoryMiB, spec.Volumes = nil, 128, []driver.Volume{root.Volume}
	require.Equal(t, "vda", h.create(spec).Devices[0].Name)
	require.Nil(t, h.host.storage.find(spec.InstanceID, domain.Root))
	l := logIn(t, h.Driver, spec.InstanceID)

	device := h.attach(spec, plain.Volume)
	l.await("[ -e /sys/bus/pci/devices/" + device.Address + "/virtio*/block/" + device.Name + " ]")
	l.require("[ $(cat /sys/block/vdb/serial) = " + plain.ID[:20] + " ]")
	h.attach(spec, encrypted.Volume)
	l.await("[ -b /dev/vdc ]")
	l.writeBlocks()
	h.replaceServers(spec, l, plain, encrypted)
	root.kill()
	l.run("(dd if=/dev/vda of=/dev/null count=1 iflag=direct && touch /tmp/read) & usleep 500000")
	root.start()
	l.await("[ -e /tmp/read ]")

	t.Log("a volume fails")
	volumeFails(h, spec, plain)

	t.Log("suspend and resume, while libvirtd and the driver forget the secret")
	l.close()
	must(t, h.Suspend(t.Context(), &next(spec).InstanceRef))
	wantKind(t, h.DetachVolume(t.Context(), volumeRequest(spec, plain.Volume)), driver.KindConflict)
	h.restart()
	_, err := h.Recover(t.Context(), next(spec))
	must(t, err)
	h.restartLibvirtd()
	require.Zero(t, h.secrets(spec))
	must(t, h.Resume(t.Context(), &next(spec).InstanceRef))
	l = l.reconnect(h.Driver)
	h.replaceServers(spec, l, plain, encrypted)
	l.requireAllBlocks(plain)
	require.Zero(t, encrypted.blocks())

	t.Log("idle volumes grow")
	h.extend(spec, plain.ID, plain.grow(16*mib))
	h.extend(spec, encrypted.ID, encrypted.grow(8*mib)) // with its header
	l.await("[ $(cat /sys/block/vdb/size)-$(cat /sys/block/vdc/size) = 65536-49152 ]")
	encrypted.grow(8 * mib)
	h.extend(spec, encrypted.ID, 32*mib) // without it
	h.extend(spec, plain.ID, mib)
	l.await("[ $(cat /sys/block/vdb/size)-$(cat /sys/block/vdc/size) = 65536-65536 ]")
	l.require("dd if=/dev/vdb of=/dev/vdc skip=65535 seek=65535 count=1 oflag=direct")

	t.Log("files on SCSI")
	filesComeAndGo(h, spec, l)

	t.Log("a paused guest")
	must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
	h.detach(spec, encrypted.ID)
	require.Zero(t, h.secrets(spec))
	h.attach(spec, late.Volume)
	require.Equal(t, driver.PowerPaused, h.power(spec))
	must(t, h.Unpause(t.Context(), &next(spec).InstanceRef))
	h.detach(spec, plain.ID)
	l.await("[ $(ls -d /sys/block/vd* | wc -l) = 2 ]")
	l.close()
	nodes, err := h.host.monitor(t.Context(), h.guest(spec)).Nodes()
	must(t, err)
	require.Len(t, nodes, 4, "QEMU has closed the other volumes")
}

// volumeFails has the server of a volume refuse the writes of a guest, which must then wait for it.
func volumeFails(h *testHost, spec *driver.InstanceSpec, s *volumeServer) {
	t := h.t
	events, err := h.Events(t.Context())
	must(t, err)
	fail := func() {
		s.kill()
		s.startFailing()
		require.Contains(t, waitEvent(t, events, spec.InstanceID, driver.EventPaused).Detail, "I/O error")
	}
	fail()
	s.kill()
	s.start()
	s.awaitWrites()

	drainEvents(events)
	fail()
	must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
	s.kill()
	s.start()
	h.host.watch.resumes.Clear()
	must(t, h.host.tendVolumes(t.Context(), spec.InstanceID))
	require.Equal(t, driver.PowerPaused, h.power(spec), "the guest was asked to pause")
	must(t, h.Unpause(t.Context(), &next(spec).InstanceRef))
	s.awaitWrites()
}

// filesComeAndGo attaches a qcow2 file and a read-only raw one to a guest without a SCSI controller.
func filesComeAndGo(h *testHost, spec *driver.InstanceSpec, l *login) {
	t := h.t
	qcow2 := driver.Volume{ID: uuid.NewString(), Device: "vdk", Bus: "scsi", BootIndex: -1,
		Limits: &driver.VolumeLimits{TotalIOPS: 500}, File: &driver.FileVolume{Path: h.bed.volumeFile(t), Format: "qcow2"}}
	raw := driver.Volume{ID: uuid.NewString(), Device: "vdk", Bus: "scsi", BootIndex: -1, ReadOnly: true,
		File: &driver.FileVolume{Path: h.bed.volumeFile(t), Format: "raw"}}
	must(t, h.host.storage.qemuImg.Create(t.Context(), qcow2.File.Path, mib, nil))
	must(t, sparse(raw.File.Path, mib))
	require.Equal(t, &driver.AttachedDevice{ID: qcow2.ID, Name: "sdk", Bus: "scsi", Address: "0:0:0:10"},
		h.attach(spec, qcow2))
	l.await("[ -b /dev/sda ]")
	require.Equal(t, "sda", h.attach(spec, raw).Name, "the name that it asks for is taken")
	h.extend(spec, qcow2.ID, 2*mib)
	l.await("echo 1 >/sys/block/sda/device/rescan; [ $(cat /sys/block/sda/size)-$(cat /sys/block/sdb/ro) = 4096-1 ]")
	h.detach(spec, qcow2.ID)
	h.detach(spec, raw.ID)
	require.FileExists(t, qcow2.File.Path)
}

// restartLibvirtd kills libvirtd, and returns when the driver has found the new one.
func (h *testHost) restartLibvirtd() {
	health, err := h.Fingerprint(h.t.Context())
	must(h.t, err)
	waitHealth(h.t, health, true)
	must(h.t, h.bed.libvirtd(h.t).Kill())
	waitHealth(h.t, health, false)
	eventually(h.t, bootTime, func() string {
		_, err := h.bed.startLibvirtd()
		return strings.TrimPrefix(fmt.Sprint(err), "<nil>")
	})
	waitHealth(h.t, health, true)
}

func TestLiveMigrationOfAWritingGuest(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	pair := b.migrating(t)
	here := []*volumeServer{b.blankVolume(t, "vdb"), b.encryptedVolume(t, "vdc")}
	there := []*volumeServer{here[0].elsewhere(b), here[1].elsewhere(b)}
	file := driver.Volume{ID: uuid.NewString(), Device: "vdd", BootIndex: -1, Cache: driver.CacheNone,
		File: &driver.FileVolume{Path: b.volumeFile(t), Format: "raw"}}
	must(t, sparse(file.File.Path, mib))
	m := &move{t: t, from: pair[0].host(t, nil), to: pair[1].host(t, nil), spec: b.spec(t, "writing"),
		volumes: []driver.Volume{there[0].Volume, there[1].Volume, file}}
	m.spec.Volumes = []driver.Volume{here[0].Volume, here[1].Volume}
	m.from.create(m.spec)
	l := logIn(t, m.from.Driver, m.spec.InstanceID)
	m.from.attach(m.spec, file)
	l.writeBlocks()
	l.close()

	m.prepare()
	require.NotContains(t, string(m.req.CheckData), base64.StdEncoding.EncodeToString([]byte(passphrase)))
	var copied int64
	for p := range m.begin() {
		require.Empty(t, p.Err)
		copied = max(copied, p.DiskTotal)
	}
	require.LessOrEqual(t, copied, m.to.size(m.spec, domain.Root), "only the root disk is copied")
	must(t, m.to.FinishMigration(t.Context(), m.req))
	require.Equal(t, []int{0, 1}, []int{m.from.secrets(m.spec), m.to.secrets(m.spec)})
	for _, s := range here {
		s.kill()
	}
	l = l.reconnect(m.to.Driver)
	m.to.replaceServers(m.spec, l, there...)
	l.requireAllBlocks(there[0])
	l.close()

	t.Log("the paused guest moves back, and its volume grows there")
	must(t, m.to.Pause(t.Context(), &next(m.spec).InstanceRef))
	for _, s := range here {
		s.start()
	}
	m.from, m.to, m.spec.Volumes, m.volumes = m.to, m.from, m.volumes, m.spec.Volumes
	require.Empty(t, result(m.check().begin()))
	must(t, m.to.FinishMigration(t.Context(), m.req))
	for _, s := range there {
		s.kill()
	}
	m.to.extend(m.spec, here[0].ID, here[0].grow(16*mib))
	require.Equal(t, driver.PowerPaused, m.to.power(m.spec))
	must(t, m.to.Unpause(t.Context(), &next(m.spec).InstanceRef))
	l = l.reconnect(m.to.Driver)
	l.await("[ $(cat /sys/block/vdb/size) = 65536 ]")
	l.close()
	must(t, m.to.Reboot(t.Context(), &driver.RebootRequest{InstanceRef: next(m.spec).InstanceRef,
		Type: driver.RebootHard}))
}
