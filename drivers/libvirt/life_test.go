//go:build linux

package libvirt

import (
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// testHost is a driver with directories of its own.
type testHost struct {
	*Driver
	t        testing.TB
	bed      *testBed
	settings map[string]any
	arrivals atomic.Int32 // of migrations through its gate
}

func (b *testBed) host(t testing.TB, settings map[string]any) *testHost {
	h := &testHost{t: t, bed: b, settings: b.ownDirs(t), Driver: New(testLogger(t))}
	if b.address != "" {
		h.openGate(settings)
	}
	h.configure(settings)
	t.Cleanup(func() {
		all, err := h.List(context.Background())
		for _, g := range all {
			err = errors.Join(err, h.Destroy(context.Background(), &driver.DestroyRequest{DestroyDisks: true,
				InstanceRef: driver.InstanceRef{InstanceID: g.InstanceID, Generation: g.Generation}}))
		}
		require.NoError(t, errors.Join(err, h.Close()))
	})
	return h
}

// configure changes settings. The bed's directory stands for the agent's images.
func (h *testHost) configure(settings map[string]any) {
	maps.Copy(h.settings, settings)
	must(h.t, h.Configure(h.t.Context(), &driver.Configuration{ImagesDir: h.bed.dir,
		Settings: h.bed.config(h.t, h.settings)}))
}

// restart replaces the driver, as after its crash.
func (h *testHost) restart() {
	must(h.t, h.Close())
	h.Driver = New(testLogger(h.t))
	h.configure(nil)
}

func (h *testHost) create(spec *driver.InstanceSpec) *driver.InstanceStatus {
	status, err := h.Create(h.t.Context(), spec)
	must(h.t, err)
	return status
}

func (h *testHost) stop(spec *driver.InstanceSpec) {
	must(h.t, h.Stop(h.t.Context(), &driver.StopRequest{InstanceRef: next(spec).InstanceRef}))
}

func (h *testHost) guest(spec *driver.InstanceSpec) *guest {
	g, err := h.host.mustFind(h.t.Context(), spec.InstanceID)
	must(h.t, err)
	return g
}

func (h *testHost) disk(spec *driver.InstanceSpec, role domain.Role) *domain.Disk {
	if role == domain.Root {
		root, err := h.host.rootDisk(h.t.Context(), spec.InstanceID, nil, nil)
		must(h.t, err)
		return root
	}
	return h.host.storage.find(spec.InstanceID, role)
}

// io runs a command of qemu-io on a disk of a stopped guest.
func (h *testHost) io(spec *driver.InstanceSpec, role domain.Role, command string) error {
	_, err := disktool.Run(h.t.Context(), "qemu-io", "-c", command, disktool.ChainOf(h.disk(spec, role)))
	return err
}

func (h *testHost) size(spec *driver.InstanceSpec, role domain.Role) int64 {
	size, err := h.host.storage.qemuImg.Size(h.t.Context(), h.disk(spec, role))
	must(h.t, err)
	return size
}

// files returns what the host has of any instance.
func (h *testHost) files() []string {
	var all []string
	for _, pattern := range []string{h.host.cfg.InstancesDir + "/*", string(h.host.departures) + "/*",
		string(h.host.unrescued) + "/*"} {
		found, err := filepath.Glob(pattern)
		must(h.t, err)
		all = append(all, found...)
	}
	return all
}

// Marks in a disk: one from the image, and one that the guest has written.
const (
	writeImageMark, readImageMark = "write -P 0x11 512k 4k", "read -P 0x11 512k 4k"
	writeMark, readMark           = "write -P 0x22 768k 4k", "read -P 0x22 768k 4k"
)

// marked creates a stopped guest with all kinds of disks and both marks.
func (h *testHost) marked() *driver.InstanceSpec {
	spec := h.bed.blankSpec(h.t)
	spec.PowerOn, spec.RootGiB, spec.EphemeralGiB, spec.SwapMiB = false, 1, 1, 1
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	_, err := disktool.Run(h.t.Context(), "qemu-io", "-f", "raw", "-c", writeImageMark, spec.Image.Path)
	must(h.t, err)
	h.create(spec)
	must(h.t, errors.Join(h.io(spec, domain.Root, writeMark), h.io(spec, domain.Ephemeral, writeMark)))
	return spec
}

func (h *testHost) requireMarks(spec *driver.InstanceSpec) {
	h.t.Helper()
	must(h.t, errors.Join(h.io(spec, domain.Root, readImageMark), h.io(spec, domain.Root, readMark),
		h.io(spec, domain.Ephemeral, readMark)))
}

// next returns the spec of a new operation, as the agent sends it: without the image.
func next(spec *driver.InstanceSpec) *driver.InstanceSpec {
	s := *spec
	s.OperationID, s.Image, s.ImageProperties = uuid.NewV4().String(), nil, spec.Properties()
	return &s
}

func TestEphemeralDisksAreFormattedAsAsked(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	from, to, dir := b.host(t, nil), b.host(t, nil), t.TempDir()
	spec := b.blankSpec(t)
	spec.PowerOn, spec.EphemeralGiB = false, 3
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1, FileSystem: "vfat"}, {GiB: 2, FileSystem: "ext2"}}
	from.create(spec)
	must(t, from.io(spec, domain.Ephemeral1, writeMark))
	move := &driver.MigrateRequest{InstanceRef: next(spec).InstanceRef, Spec: next(spec), DiskDir: dir}
	_, err := from.ExportDisks(t.Context(), move)
	must(t, err)
	must(t, from.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: spec.InstanceRef, DestroyDisks: true}))
	must(t, to.ImportDisks(t.Context(), move))
	must(t, to.io(spec, domain.Ephemeral1, readMark))
	for i, role := range ephemeralRoles {
		found, err := disktool.Run(t.Context(), "blkid", "-p", to.disk(spec, role).Path)
		must(t, err)
		require.Contains(t, string(found), `TYPE="`+spec.EphemeralDisks[i].FileSystem+`"`)
		require.Equal(t, spec.EphemeralDisks[i].GiB*gib, to.size(spec, role))
	}
	must(t, to.Start(t.Context(), &next(spec).InstanceRef))
}

func TestColdMoveKeepsAndGrowsDisks(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	for _, kinds := range [][2]string{{"qcow2", "raw"}, {"raw", "qcow2"}} {
		from, to := b.host(t, map[string]any{"images_type": kinds[0]}), b.host(t,
			map[string]any{"images_type": kinds[1]})
		spec, dir := from.marked(), t.TempDir()
		machine := from.guest(spec).machine
		_, err := from.ExportDisks(t.Context(),
			&driver.MigrateRequest{InstanceRef: next(spec).InstanceRef, DiskDir: dir})
		must(t, err)
		must(t, from.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: spec.InstanceRef, DestroyDisks: true}))
		must(t, os.Remove(spec.Image.Path))
		require.Empty(t, from.files())

		to.configure(map[string]any{"machine_type": "pc-i440fx-6.2"})
		larger := next(spec)
		larger.RootGiB, larger.EphemeralGiB, larger.SwapMiB = 2, 3, 4
		larger.EphemeralDisks = []driver.EphemeralDisk{{GiB: 3}}
		must(t, to.ImportDisks(t.Context(), &driver.MigrateRequest{InstanceRef: larger.InstanceRef, Spec: larger,
			DiskDir: dir}))
		to.requireMarks(spec)
		require.Equal(t, kinds[1], to.disk(spec, domain.Root).Format)
		require.Equal(t, []int64{2 * gib, 3 * gib, 4 * mib},
			[]int64{to.size(spec, domain.Root), to.size(spec, domain.Ephemeral), to.size(spec, domain.Swap)})
		require.Equal(t, machine, to.guest(spec).machine)
		must(t, to.Start(t.Context(), &next(spec).InstanceRef))
	}
}

func TestImportRefusesDiskThatNamesAnotherFile(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec, dir := h.bed.blankSpec(t), t.TempDir()
	must(t, h.host.storage.qemuImg.Create(t.Context(), &domain.Disk{Path: exportedDisk(dir, domain.Root)}, mib,
		diskOf(spec.Image)))
	err := h.ImportDisks(t.Context(), &driver.MigrateRequest{InstanceRef: spec.InstanceRef, Spec: spec, DiskDir: dir})
	require.ErrorContains(t, err, "refers to another file")
}

func TestRevertedResizeRestoresTheDisks(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	larger, old := next(spec), next(spec)
	larger.RootGiB, larger.EphemeralGiB, larger.SwapMiB, old.OperationID = 2, 2, 0, larger.OperationID
	larger.EphemeralDisks = []driver.EphemeralDisk{{GiB: 2}}
	variables := h.guest(spec).folder.file(domain.NVRAM)
	must(t, os.WriteFile(variables, []byte("old"), 0o600))
	must(t, h.Resize(t.Context(), larger))
	require.Len(t, h.guest(spec).disks, 2)
	must(t, os.WriteFile(variables, []byte("new"), 0o600))
	must(t, h.io(spec, domain.Root, "write -P 0x33 768k 4k"))
	for range 2 {
		must(t, h.RevertResize(t.Context(), old))
	}
	require.Len(t, h.guest(spec).disks, 3)
	h.requireMarks(spec)
	restored, err := os.ReadFile(variables)
	must(t, err)
	require.Equal(t, "old", string(restored))
	require.Equal(t, []int64{gib, gib}, []int64{h.size(spec, domain.Root), h.size(spec, domain.Ephemeral)})

	// The disks of a resize that was never confirmed must not come back when a later one fails.
	larger.OperationID = uuid.NewV4().String()
	must(t, h.Resize(t.Context(), larger))
	must(t, h.RevertResize(t.Context(), next(larger)))
	require.Equal(t, 2*gib, h.size(spec, domain.Root))

	must(t, h.Resize(t.Context(), next(larger)))
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))
	must(t, h.ConfirmResize(t.Context(), &next(spec).InstanceRef))
	require.NoDirExists(t, h.guest(spec).folder.file(keptDir))
}

func TestResizeEndsOnlyIfTheRemainingDisksExist(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	resized := next(spec)
	must(t, h.Resize(t.Context(), resized))
	must(t, os.Remove(h.disk(spec, domain.Ephemeral).Path))
	status, err := h.Inspect(t.Context(), spec.InstanceID)
	must(t, err)
	require.Contains(t, status.Damage, "ephemeral0 disk is missing")
	require.ErrorIs(t, h.ConfirmResize(t.Context(), &next(spec).InstanceRef), driver.ErrConflict)
	must(t, h.RevertResize(t.Context(), resized))
	h.requireMarks(spec)

	resized = next(spec)
	must(t, h.Resize(t.Context(), resized))
	must(t, os.RemoveAll(h.guest(spec).folder.file(keptDir)))
	require.ErrorIs(t, h.RevertResize(t.Context(), resized), driver.ErrConflict)
}

func TestResizeLeavesTheHostItsFreeSpace(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	h.configure(map[string]any{"min_free_disk_mib": 1 << 30})
	require.ErrorContains(t, h.Resize(t.Context(), next(spec)), "MiB are free")
}

func TestResizeIsRepeatedWithoutItsSwapDisk(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	must(t, os.Remove(h.disk(spec, domain.Swap).Path)) // as a Resize that was killed leaves it
	must(t, h.Resize(t.Context(), next(spec)))
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))
}

func TestGuestCannotForgeAnOverlay(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	must(t, h.host.storage.qemuImg.Create(t.Context(), &domain.Disk{Path: h.disk(spec, domain.Ephemeral).Path}, mib,
		&domain.Disk{Path: h.bed.blankSpec(t).Image.Path, Format: "raw"}))
	files, err := h.BackingFiles(t.Context(), "")
	must(t, err)
	require.Equal(t, []string{spec.Image.Path}, files)
}

func TestExternalDataFileIsNotRead(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	dir := t.TempDir()
	disk := &domain.Disk{Path: dir + "/disk", Format: "qcow2"}
	_, err := disktool.Run(t.Context(), "qemu-img", "create", "-f", "qcow2", "-o", "data_file="+dir+"/secret",
		disk.Path, "1M")
	must(t, err)
	require.ErrorContains(t, disktool.QemuImg("qemu-img").CopyTo(t.Context(), disk, dir+"/copy", "raw"), "external data file")
}

func TestDestroyRemovesATPMThatTheDomainLacks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	h := realBed(t).host(t, map[string]any{"tpm_state_dir": dir})
	spec := h.marked()
	must(t, os.Mkdir(filepath.Join(dir, spec.InstanceID), 0o700))
	must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: next(spec).InstanceRef, DestroyDisks: true}))
	require.NoDirExists(t, filepath.Join(dir, spec.InstanceID))
}

func TestRebuildReplacesDisksOnlyForAGoodImage(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	rebuilt := next(spec)
	rebuilt.Image = &driver.Image{ID: "missing", Path: "/nowhere", Format: "raw"}
	_, err := h.Rebuild(t.Context(), rebuilt)
	wantKind(t, err, driver.KindInvalid)
	h.requireMarks(spec)

	rebuilt.Image = spec.Image
	_, err = h.Rebuild(t.Context(), rebuilt)
	must(t, err)
	must(t, h.io(spec, domain.Root, readImageMark))
	require.Error(t, h.io(spec, domain.Root, readMark))
	require.Error(t, h.io(spec, domain.Ephemeral, readMark))
}

func TestNewSettingsReachAnExistingGuest(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.bed.blankSpec(t)
	machine := h.create(spec).MachineType
	h.configure(map[string]any{"cpu_model": "Nehalem", "machine_type": "pc-i440fx-6.2"})
	must(t, h.Redefine(t.Context(), next(spec)))
	must(t, h.Reboot(t.Context(), &driver.RebootRequest{InstanceRef: next(spec).InstanceRef, Type: driver.RebootHard}))
	require.Contains(t, processes(t, spec.InstanceID)[0], "-cpu Nehalem")
	require.Equal(t, machine, inspect(t, h.Driver, spec.InstanceID).MachineType, "a guest keeps its machine type")
}

func TestRedefineEndsARescue(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	rescue := next(spec)
	rescue.Image = h.bed.blankSpec(t).Image
	must(t, h.Rescue(t.Context(), rescue))
	require.Equal(t, rescue.Image.Path, h.guest(spec).disks[0].base.Path)
	must(t, h.Redefine(t.Context(), next(spec)))
	must(t, h.Reboot(t.Context(), &driver.RebootRequest{InstanceRef: next(spec).InstanceRef, Type: driver.RebootHard}))
	require.Equal(t, spec.Image.Path, h.guest(spec).disks[0].base.Path)
	require.Nil(t, h.disk(spec, domain.Rescue))
}

// An operator's snapshot has put an overlay on the root disk. A new definition would drop it.
func TestDisksMadeWithVirshAreNotDropped(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.bed.blankSpec(t)
	name := h.create(spec).HypervisorName
	_, err := disktool.Run(t.Context(), "virsh", "-c", "qemu:///system?socket="+h.bed.socket,
		"snapshot-create-as", name,
		"--disk-only", "--no-metadata")
	must(t, err)
	require.ErrorContains(t, h.Redefine(t.Context(), next(spec)), "which the driver has not made")
}

func TestHeaderCannotNameAFileOfTheHost(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	_, err := disktool.Run(t.Context(), "qemu-img", "rebase", "-u", "-F", "raw", "-b", "/etc/shadow",
		h.disk(spec, domain.Root).Path)
	must(t, err)
	err = h.Snapshot(t.Context(), &driver.SnapshotRequest{InstanceRef: next(spec).InstanceRef, Format: "raw",
		Path: filepath.Join(t.TempDir(), "snapshot")})
	require.ErrorContains(t, err, "no image of this host")
}

func TestDamagedDiskDoesNotStartAfterACrash(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	crash := func() {
		must(t, h.Start(t.Context(), &next(spec).InstanceRef))
		must(t, exec.Command("pkill", "-9", "-f", "uuid "+spec.InstanceID).Run())
		require.Eventually(t, func() bool { return inspect(t, h.Driver, spec.InstanceID).Power == driver.PowerCrashed },
			bootTime, 10*time.Millisecond)
	}
	crash()
	crash()                      // a sound disk starts
	const refcounts = "128k 64k" // the third cluster of a new file
	_, err := disktool.Run(t.Context(), "qemu-io", "-f", "raw", "-c", "write -z "+refcounts, h.disk(spec,
		domain.Root).Path)
	must(t, err)
	require.ErrorContains(t, h.Start(t.Context(), &next(spec).InstanceRef), "not sound after a crash")
}

func TestDomainGetsTheNameThatTheAPIShows(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	first, second := h.bed.blankSpec(t), h.bed.blankSpec(t)
	for _, spec := range []*driver.InstanceSpec{first, second} {
		spec.HypervisorName, spec.PowerOn = "instance-0000002a", false
	}
	require.Equal(t, "instance-0000002a", h.create(first).HypervisorName)
	require.Equal(t, domainName(second.InstanceID), h.create(second).HypervisorName, "the name is taken")
	must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: first.InstanceRef, DestroyDisks: true}))
	must(t, h.Redefine(t.Context(), next(second)))
}

func TestFolderOfAnotherHostIsLeftAlone(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: spec.InstanceRef}))
	f := newFolder(h.host.cfg.InstancesDir, spec.InstanceID)
	must(t, os.WriteFile(f.file("host"), []byte("other"), 0o600))
	must(t, os.WriteFile(f.file("host-id"), []byte("other"), 0o600))
	_, err := h.Create(t.Context(), spec)
	require.ErrorContains(t, err, "host other has the same instances_dir")
	must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: spec.InstanceRef, DestroyDisks: true}))
	h.requireMarks(spec)
}

func TestRenamedHostKeepsItsFolders(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, nil)
	spec := h.marked()
	f := newFolder(h.host.cfg.InstancesDir, spec.InstanceID)
	rename := func() { must(t, os.WriteFile(f.file("host"), []byte("former-name"), 0o600)) }
	recoverGuest := func() {
		_, err := h.Recover(t.Context(), spec)
		must(t, err)
	}
	for _, learnID := range []func(){h.restart, func() { rename(); recoverGuest() }} {
		must(t, os.Remove(f.file("host-id")))
		learnID()
		rename()
		must(t, h.host.undefine(t.Context(), h.guest(spec), false))
		h.restart()
		recoverGuest()
	}
	h.requireMarks(spec)
}

func TestGuestKeepsTheBasicProcessor(t *testing.T) {
	t.Parallel()
	from := realBed(t).host(t, map[string]any{"cpu_model": domain.BasicCPU})
	old := from.marked()
	from.configure(map[string]any{"cpu_model": ""})
	must(t, from.Redefine(t.Context(), next(old)))
	require.Equal(t, domain.BasicCPU, from.guest(old).cpuModel)

	for _, c := range []struct {
		spec *driver.InstanceSpec
		lose string
		want string
	}{{old, "", domain.BasicCPU}, {from.marked(), "", ""}, {from.marked(), cpuFile, domain.BasicCPU}} {
		req := &driver.MigrateRequest{InstanceRef: next(c.spec).InstanceRef, Spec: c.spec, DiskDir: t.TempDir()}
		_, err := from.ExportDisks(t.Context(), req)
		must(t, err)
		if c.lose != "" {
			must(t, os.Remove(filepath.Join(req.DiskDir, c.lose)))
		}
		must(t, from.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: req.InstanceRef, DestroyDisks: true}))
		to := from.bed.host(t, nil)
		must(t, to.ImportDisks(t.Context(), req))
		require.Equal(t, c.want, to.guest(c.spec).cpuModel)
	}
}

func TestFullHostTakesNoInstances(t *testing.T) {
	t.Parallel()
	h := realBed(t).host(t, map[string]any{"min_free_disk_mib": 1 << 40})
	f := h.host.fingerprint(t.Context())
	require.True(t, f.Healthy, "its guests can still be stopped and deleted")
	require.Contains(t, f.Traits, "COMPUTE_STATUS_DISABLED")
	require.Contains(t, f.HealthDescription, "min_free_disk_mib")
}
