//go:build linux

package libvirt

import (
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

var withCeph = flag.Bool("ceph", false, "run the tests that start a Ceph cluster")

// cephHosts are two hosts with their disks in one pool.
type cephHosts struct {
	*cephtest.Cluster
	t             *testing.T
	settings      map[string]any
	first, second *testHost
}

func newCephHosts(t *testing.T) *cephHosts {
	if !*withCeph {
		t.Skip("make e2e-volumes runs it, with -ceph")
	}
	b := realBed(t)
	// The cluster ends with the thread that has started it, and the driver ends threads.
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	c := &cephHosts{Cluster: cephtest.Start(t), t: t}
	conf, key := filepath.Join(b.dir, t.Name()+".conf"), filepath.Join(t.TempDir(), "key")
	must(t, copyFile(c.ConfigFile, conf))
	must(t, os.Chmod(conf, 0o644))
	must(t, os.WriteFile(key, []byte(c.Admin(t, "ceph", "auth", "get-key", "client."+c.User)+"\n"), 0o600))
	c.settings = map[string]any{"images_type": "rbd", "images_rbd_pool": c.Pool, "images_rbd_ceph_conf": conf,
		"rbd_user": c.User, "rbd_key_file": key}
	pair := b.migrating(t)
	c.first, c.second = pair[0].host(t, c.settings), pair[1].host(t, c.settings)
	return c
}

// images returns the images of the pool, without the id of an instance.
func (c *cephHosts) images(spec *driver.InstanceSpec) []string {
	return strings.Fields(strings.ReplaceAll(c.Admin(c.t, "rbd", "ls", c.Pool), spec.InstanceID+"_", ""))
}

func (c *cephHosts) requireEmpty() {
	c.t.Helper()
	require.Empty(c.t, c.Admin(c.t, "rbd", "ls", c.Pool)+c.Admin(c.t, "rbd", "trash", "ls", "--all", c.Pool))
	require.Empty(c.t, append(c.first.files(), c.second.files()...))
}

func TestPoolTrait(t *testing.T) {
	t.Parallel()
	require.Equal(t, "CUSTOM_CEPH_POOL_VMS_SSD_2", poolTrait("vms.ssd-2"))
}

func TestGuestInCeph(t *testing.T) {
	c, ctx := newCephHosts(t), t.Context()
	first, second := c.first, c.second
	spec := first.bed.spec(t, "pooled")
	spec.RootGiB, spec.EphemeralGiB, spec.SwapMiB = 1, 1, 4
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	id := spec.InstanceID
	spec.HostID = "first"
	first.create(spec)
	l := logIn(t, first.Driver, id)
	l.run(writeMarker)
	l.close()
	require.Empty(t, filesWith(guestMarker, first.bed.dir))
	images := c.images(spec)
	require.Subset(t, images, []string{"root_1", "ephemeral0_1", "swap_1"})
	snapshot := &driver.SnapshotRequest{InstanceRef: next(spec).InstanceRef, Format: "qcow2",
		Path: filepath.Join(t.TempDir(), "image")}
	must(t, first.Snapshot(ctx, snapshot))
	require.NotEmpty(t, filesWith(guestMarker, snapshot.Path))

	spec.HostID = "second"
	m := (&move{t: t, from: first, to: second, spec: spec}).check()
	must(t, second.RollbackMigration(ctx, m.req))
	for p := range m.check().begin() {
		require.Empty(t, p.Err)
		require.Zero(t, p.DiskTotal)
	}
	must(t, second.FinishMigration(ctx, m.req))
	require.Empty(t, first.files())
	require.Equal(t, images, c.images(spec))
	old := l.reconnect(second.Driver)
	old.requireMarkers("3")

	// The second host counts as lost, and its guest goes on. The first evacuation fails.
	evacuated := *spec
	evacuated.HostID, evacuated.LostHostID, evacuated.OperationID, evacuated.PowerOn = "first", "second", "fails", false
	first.create(&evacuated)
	first.destroy(spec)
	evacuated.OperationID, evacuated.PowerOn = "again", true
	first.create(&evacuated)
	old.run("echo >/marker; dd if=/dev/zero of=/dev/vdb bs=4k seek=900 count=1; sync")
	old.close()
	l = logIn(t, first.Driver, id)
	l.requireMarkers("2") // the swap disk is new
	second.destroy(spec)
	l.requireMarkers("2")
	l.close()
	require.Len(t, c.images(spec), 4)

	// Now the first host dies, while its QEMU has the locks of the images.
	l = l.reconnect(first.Driver)
	l.run("echo later-$((6*7)) >/later; sync")
	l.close()
	pid, err := os.ReadFile(filepath.Join(first.bed.dir, "v", "run", "qemu", domainName(id)+".pid"))
	must(t, err)
	must(t, exec.Command("kill", "-KILL", strings.TrimSpace(string(pid))).Run())
	evacuated.HostID, evacuated.LostHostID, evacuated.OperationID, evacuated.PowerOn = "second", "first", "back", false
	second.create(&evacuated)
	first.destroy(spec)
	snapshot.InstanceRef = next(spec).InstanceRef
	must(t, second.Snapshot(ctx, snapshot))
	require.NotEmpty(t, filesWith("later-42", snapshot.Path))
	second.destroy(spec)
	c.requireEmpty()
	require.Zero(t, first.secrets(spec))
}

func TestDisksInCeph(t *testing.T) {
	c, ctx := newCephHosts(t), t.Context()
	first, second := c.first, c.second
	spec := first.bed.blankSpec(t)
	spec.PowerOn, spec.RootGiB = false, 1
	must(t, os.WriteFile(spec.Image.Path, []byte(strings.Repeat("image...", 1<<17)), 0o600))
	write := func(h *testHost, text string) {
		file := filepath.Join(t.TempDir(), "data")
		must(t, os.WriteFile(file, []byte(strings.Repeat(text, 1024)), 0o600))
		must(t, h.host.storage.qemuImg.CopyInto(ctx, &domain.Disk{Path: file, Format: "raw"},
			h.disk(spec, domain.Root)))
	}
	requireDisk := func(h *testHost, text string, size int64) {
		t.Helper()
		path := filepath.Join(t.TempDir(), "image")
		must(t, h.Snapshot(ctx, &driver.SnapshotRequest{InstanceRef: next(spec).InstanceRef, Format: "qcow2",
			Path: path}))
		got, err := h.host.storage.qemuImg.Size(ctx, &domain.Disk{Path: path, Format: "qcow2"})
		must(t, err)
		require.Equal(t, size, got)
		require.NotEmpty(t, filesWith(text, path), text)
		require.NotEmpty(t, filesWith("image...", path))
	}
	first.create(spec)
	other := first.bed.blankSpec(t)
	other.PowerOn, other.Image = false, spec.Image
	second.create(other)
	require.Len(t, c.images(spec), 3, "one import serves both hosts")
	second.destroy(other)

	write(first, "first...")
	larger := next(spec)
	larger.RootGiB = 2
	must(t, first.Resize(ctx, larger))
	write(first, "second..")
	requireDisk(first, "second..", 2*gib)
	larger.RootGiB = 1
	must(t, first.RevertResize(ctx, larger))
	requireDisk(first, "first...", gib)
	require.Empty(t, c.Admin(t, "rbd", "snap", "ls", c.Pool+"/"+first.disk(spec, domain.Root).Image()))

	larger.RootGiB = 2
	export := moveCold(first, second, larger)
	require.Zero(t, usedBytes(exportedDisk(export, domain.Root)))
	write(second, "third...")
	second.destroy(spec) // a revert
	requireDisk(first, "first...", gib)
	note := func(key, value string) {
		must(t, first.host.storage.pool.Note(ctx, first.disk(spec, domain.Root).Image(), key, value))
	}
	note(noteHost+second.host.id, "twin")
	note(noteHost+first.host.id, "")
	require.ErrorContains(t, second.ImportDisks(ctx, &driver.MigrateRequest{InstanceRef: larger.InstanceRef,
		Spec: larger, DiskDir: export}), "host twin has the same file host-id")
	second.destroy(spec)
	note(noteHost+first.host.id, hostname())
	note(noteHost+second.host.id, "")
	note(noteDeep, "99")
	moveCold(first, second, larger)
	first.destroy(spec)
	require.Empty(t, c.Admin(t, "rbd", "trash", "ls", "--all", c.Pool), "the clone was flattened")
	requireDisk(second, "first...", 2*gib)

	rescue := next(larger)
	rescue.Image = other.Image
	must(t, second.Rescue(ctx, rescue))
	must(t, second.Unrescue(ctx, &next(spec).InstanceRef))
	files := first.bed.host(t, nil)
	move := &driver.MigrateRequest{InstanceRef: next(spec).InstanceRef, Spec: next(spec), Destination: "127.0.0.1",
		DiskDir: export}
	answer, err := files.CheckMigrateDestination(ctx, move)
	must(t, err)
	move.CheckData = answer.Data
	answer, err = second.CheckMigrateSource(ctx, move)
	must(t, err)
	require.Contains(t, answer.Reason, "does not use")
	require.ErrorContains(t, files.ImportDisks(ctx, move), "the same images_rbd_pool")
	files.destroy(spec)
	rescue.OperationID, rescue.RootGiB = "rebuild", 1
	_, err = second.Rebuild(ctx, rescue)
	must(t, err)
	requireDisk(second, "image...", gib)
	second.destroy(spec)
	c.requireEmpty()

	// An evacuation takes the disk of the lost host, and never that of another dead one.
	evacuate := func(h *testHost, from, to string) {
		s := next(spec)
		s.Image, s.LostHostID, s.HostID = spec.Image, from, to
		h.create(s)
	}
	third := first.bed.host(t, c.settings)
	evacuate(first, "", "first")
	evacuate(second, "first", "second")
	write(first, "current.")
	must(t, first.host.undefine(ctx, first.guest(spec), false)) // the third host has the same libvirtd
	evacuate(third, "first", "third")
	requireDisk(third, "current.", gib)
	third.destroy(spec)
	evacuate(third, "with-files", "third")
	notes, err := third.host.storage.pool.Notes(ctx, third.disk(spec, domain.Root).Image())
	must(t, err)
	require.Empty(t, notes[noteDeep], "the disk is new")
	third.destroy(spec)
	first.destroy(spec)

	// The sweep removes the disks that Destroy could not.
	key := c.settings["rbd_key_file"].(string)
	must(t, os.Rename(key, key+".away"))
	require.Error(t, second.Destroy(ctx, &driver.DestroyRequest{InstanceRef: next(spec).InstanceRef,
		DestroyDisks: true}))
	must(t, os.Rename(key+".away", key))
	second.host.sweep(time.Time{})
	c.requireEmpty()

	files.create(other) // a cold move brings files into the pool
	moveCold(files, second, other)
	require.NotNil(t, second.disk(other, domain.Root).Pool)
	second.destroy(other)

	f := second.host.fingerprint(ctx)
	require.InDelta(t, 190, f.Inventory.DiskGiB, 15, "the size of the pool")
	require.Contains(t, f.Traits, poolTrait(c.Pool))
	require.NotContains(t, f.Traits, domain.EncryptionTrait)
	require.NotContains(t, f.Traits, driver.TraitEncryptedImages)
	for key, value := range map[string]string{"images_rbd_pool": "absent", "rbd_key_file": "/absent"} {
		wrong := first.bed.ownDirs(t)
		maps.Copy(wrong, c.settings)
		wrong[key] = value
		disk := Check(ctx, &driver.Configuration{Settings: first.bed.config(t, wrong)})[3]
		require.Equal(t, driver.AbilityInstances, disk.Blocks)
		require.Contains(t, disk.Text, "absent")
	}
}
