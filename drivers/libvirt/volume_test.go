//go:build linux

package libvirt

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain/domaintest"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/qmp"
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
	nodes, err := h.host.monitor(t.Context(), h.guest(spec)).Nodes()
	must(t, err)
	require.Len(t, nodes, 4, "QEMU has closed the other volumes")
	detachWaitsForTheLastFlush(h, spec, l, late)
	l.close()

	t.Log("a rescue system finds the root volume after its own disk")
	rescue := next(spec)
	rescue.Image, rescue.Volumes = b.spec(t, "rescue").Image, []driver.Volume{root.Volume}
	must(t, h.Rescue(t.Context(), rescue))
	waitConsole(t, h.Driver, spec.InstanceID, " memory_kib=", 2)
	l = logIn(t, h.Driver, spec.InstanceID)
	l.require("grep '^/dev/vda' /proc/mounts && [ $(cat /sys/block/vdb/serial) = " + root.ID[:20] + " ]")
	l.close()
}

// shortenDelay gives a volume a reconnect delay of a second, in attempts that end after each command
// in turn.
func (h *testHost) shortenDelay(spec *driver.InstanceSpec, id string) {
	t, g := h.t, h.guest(spec)
	unlock, err := h.locks.Lock(t.Context(), g.id)
	must(t, err)
	defer unlock()
	monitor := h.host.monitor(t.Context(), g)
	_, storage := qmp.NodeNames(g.volume(id))
	for commands, done := 1, false; !done; commands++ {
		must(t, monitor.Execute("block-set-write-threshold", qmp.Object{"node-name": storage, "write-threshold": 0},
			nil))
		left := commands
		done = nbd.SetDelay(func(command string) (string, error) {
			if left--; left < 0 {
				return "", io.ErrUnexpectedEOF
			}
			return monitor(command)
		}, g.volume(id), 1) == nil
		must(t, nbd.SetDelay(monitor, g.volume(id), 1))
	}
}

// volumeFails has the server of a volume refuse the writes of a guest, or stay away for longer than
// the reconnect delay. The guest must wait for it.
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
	h.shortenDelay(spec, s.ID)
	s.kill()
	waitEvent(t, events, spec.InstanceID, driver.EventPaused)
	h.host.watch.resumes.Clear()
	require.ErrorContains(t, h.host.tendVolumes(t.Context(), spec.InstanceID), "connection refused")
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

// detachWaitsForTheLastFlush detaches a volume with unflushed data while its server is away.
func detachWaitsForTheLastFlush(h *testHost, spec *driver.InstanceSpec, l *login, s *volumeServer) {
	l.require("dd if=/dev/zero of=/dev/$(ls /sys/block | grep 'vd[b-z]') count=1 oflag=direct")
	s.kill()
	for range 2 { // the second call no longer finds the disk in the XML
		ctx, cancel := context.WithTimeout(h.t.Context(), time.Second)
		require.ErrorIs(h.t, h.DetachVolume(ctx, volumeRequest(spec, s.Volume)), context.DeadlineExceeded)
		cancel()
	}
	s.start()
	h.detach(spec, s.ID)
}

// filesComeAndGo attaches a qcow2 file and a read-only raw one to a guest without a SCSI controller.
func filesComeAndGo(h *testHost, spec *driver.InstanceSpec, l *login) {
	t := h.t
	qcow2 := driver.Volume{ID: uuid.NewV4().String(), Device: "vdk", Bus: "scsi", BootIndex: -1,
		Limits: &driver.VolumeLimits{TotalIOPS: 500}, File: &driver.FileVolume{Path: h.bed.volumeFile(t), Format: "qcow2"}}
	raw := driver.Volume{ID: uuid.NewV4().String(), Device: "vdk", Bus: "scsi", BootIndex: -1, ReadOnly: true,
		File: &driver.FileVolume{Path: h.bed.volumeFile(t), Format: "raw"}}
	must(t, h.host.storage.qemuImg.Create(t.Context(), &domain.Disk{Path: qcow2.File.Path}, mib, nil))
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
	file := driver.Volume{ID: uuid.NewV4().String(), Device: "vdd", BootIndex: -1, Cache: driver.CacheNone,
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

	m.check()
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

func TestVolumesThatCannotMigrate(t *testing.T) {
	t.Parallel()
	p := domaintest.Plan(t, `volume {"File": {"Path": "/v", "Format": "raw"}, "Cache": "writeback"}`,
		domaintest.Host(), "/i")
	built, err := p.Build()
	must(t, err)
	g := &guest{volumes: built.Devices.Disks[1:]}
	require.ErrorContains(t, checkVolumesMove(g, &destination{}), "not connected")
	require.ErrorContains(t, checkVolumesMove(g, &destination{Volumes: p.Spec.Volumes}), "cache mode writeback")
}

func TestSecretsFollowTheirVolumes(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	const secret = "c2VjcmV0IG9mIGEgdGVzdA=="
	ceph := driver.Volume{ID: "ceph", Device: "vdb", BootIndex: -1,
		Encryption: &driver.VolumeEncryption{Format: "luks", Passphrase: []byte(secret)},
		RBD: &driver.RBDVolume{Monitors: []string{"192.0.2.1:6789"}, Pool: "p", Image: "i", User: "u",
			Key: secret}}
	chap := driver.Volume{ID: "chap", Device: "vdc", BootIndex: -1,
		ISCSI: &driver.ISCSIVolume{Portals: []string{"192.0.2.1:3260"}, IQN: "iqn.a", User: "u", Password: secret}}
	h, spec := b.host(t, nil), b.blankSpec(t)
	spec.PowerOn, spec.Volumes = false, []driver.Volume{ceph}
	h.create(spec)
	require.Equal(t, 2, h.secrets(spec))
	h.attach(spec, chap)
	require.Equal(t, 3, h.secrets(spec))
	found, _ := exec.Command("grep", "-rlF", "-D", "skip", secret, filepath.Dir(h.host.cfg.StateDir),
		filepath.Join(b.dir, "v")).Output()
	require.Empty(t, string(found))
	h.detach(spec, ceph.ID)
	require.Equal(t, 1, h.secrets(spec))
	spec.Volumes = []driver.Volume{ceph}
	must(t, h.Redefine(t.Context(), next(spec)))
	require.Equal(t, 2, h.secrets(spec))
	h.restart()
	must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: spec.InstanceRef}))
	require.Zero(t, h.secrets(spec))
}

func TestVolumesThatAreRefused(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	wrongKey, sata, away := b.encryptedVolume(t, "vdb"), b.blankVolume(t, "vdb"), b.blankVolume(t, "vdb")
	wrongKey.Encryption.Passphrase, sata.Bus = []byte("wrong"), "sata"
	away.kill()
	h, spec := b.host(t, nil), b.blankSpec(t)
	h.create(spec)
	overlay := driver.Volume{ID: "overlay", File: &driver.FileVolume{Path: b.volumeFile(t), Format: "qcow2"}}
	must(t, h.host.storage.qemuImg.Create(t.Context(), &domain.Disk{Path: overlay.File.Path}, mib,
		diskOf(spec.Image)))
	for want, v := range map[string]driver.Volume{
		"Invalid password": wrongKey.Volume, "stop it first": sata.Volume, "is an overlay": overlay,
	} {
		_, err := h.AttachVolume(t.Context(), volumeRequest(spec, v))
		require.ErrorContains(t, err, want)
	}
	require.Zero(t, h.secrets(spec))
	require.Empty(t, h.guest(spec).devices)

	h.stop(spec)
	h.attach(spec, away.Volume)
	h.configure(map[string]any{"call_timeout": "3s"})
	wantKind(t, h.Start(t.Context(), &next(spec).InstanceRef), driver.KindUnavailable)
}

func TestEachKindOfNBDDiskGetsItsDelay(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	server := b.blankVolume(t, "")
	h, spec := b.host(t, map[string]any{"machine_type": "q35"}), b.blankSpec(t)
	volumes := []driver.Volume{
		{CDROM: true}, {Bus: "sata", Cache: driver.CacheWritethrough}, {Bus: "usb", Cache: driver.CacheUnsafe},
		{Bus: "scsi", Shared: true}, {ReadOnly: true}, {Limits: &driver.VolumeLimits{TotalIOPS: 10}},
	}
	for i := range volumes {
		volumes[i].ID, volumes[i].BootIndex, volumes[i].NBD = fmt.Sprint(i), -1, server.NBD
	}
	spec.Volumes = slices.Clone(volumes[:3])
	h.create(spec)
	for _, v := range volumes[3:] {
		h.attach(spec, v)
	}
	g := h.guest(spec)
	nodes, err := h.host.monitor(t.Context(), g).Nodes()
	must(t, err)
	for _, v := range volumes {
		format, storage := qmp.NodeNames(g.volume(v.ID))
		require.NotZero(t, nodes[storage].WriteThreshold, "the mark of the delay of %+v", v)
		require.Equal(t, v.ReadOnly || v.CDROM, nodes[format].ReadOnly)
	}
}

func TestDetachWaitsForTheGuest(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	v := b.blankVolume(t, "vdb")
	h, spec := b.host(t, nil), b.blankSpec(t) // without a system, it releases nothing
	h.create(spec)
	h.attach(spec, v.Volume)
	must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
	ctx, cancel := context.WithTimeout(t.Context(), unplugEvery+time.Second)
	defer cancel()
	require.ErrorIs(t, h.DetachVolume(ctx, volumeRequest(spec, v.Volume)), context.DeadlineExceeded)
	require.Equal(t, driver.PowerPaused, h.power(spec))
	h.stop(spec)
	require.NotNil(t, h.guest(spec).device(v.ID), "the definition keeps the volume")
}

func TestVolumesStayBehindInAColdMove(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	here := b.rootVolume(t)
	there := here.elsewhere(b)
	from, to, spec, dir := b.host(t, nil), b.host(t, nil), b.spec(t, "moved"), t.TempDir()
	spec.Image, spec.PowerOn, spec.Volumes = nil, false, []driver.Volume{here.Volume}
	from.create(spec)
	files, err := from.ExportDisks(t.Context(), &driver.MigrateRequest{InstanceRef: spec.InstanceRef, DiskDir: dir})
	must(t, err)
	require.Len(t, files, 2, "only the machine type and the processor")
	must(t, from.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: spec.InstanceRef, DestroyDisks: true}))
	here.kill()
	spec = next(spec)
	spec.Volumes, spec.RootGiB = []driver.Volume{there.Volume}, 1
	must(t, to.ImportDisks(t.Context(),
		&driver.MigrateRequest{InstanceRef: spec.InstanceRef, Spec: spec, DiskDir: dir}))
	_, err = disktool.Run(t.Context(), "qemu-img", "compare", b.image, there.file)
	must(t, err)

	rebuilt := next(spec)
	rebuilt.Image, rebuilt.PowerOn = b.blankSpec(t).Image, true
	_, err = to.Rebuild(t.Context(), rebuilt)
	must(t, err)
	require.Nil(t, to.host.storage.find(spec.InstanceID, domain.Root))
}

func TestBackoff(t *testing.T) {
	t.Parallel()
	var b backoff
	var allowed []int
	for second := range 100 {
		if b.allow("i", time.Unix(int64(second), 0)) {
			allowed = append(allowed, second)
		}
	}
	require.Equal(t, []int{0, 1, 2, 4, 8, 16, 32, 62, 92}, allowed)
	require.True(t, b.allow("i", time.Unix(200, 0)))
	require.True(t, b.allow("i", time.Unix(201, 0)), "a quiet minute ends the backoff")
}
