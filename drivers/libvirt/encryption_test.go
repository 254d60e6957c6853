//go:build linux

package libvirt

import (
	"context"
	"errors"
	"os"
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
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// tpmHost returns a host that finds the TPMs of its libvirtd.
func (b *testBed) tpmHost(t *testing.T) *testHost {
	return b.host(t, map[string]any{"tpm_state_dir": filepath.Join(b.dir, "v", "lib", "swtpm")})
}

func encrypt(spec *driver.InstanceSpec) *driver.InstanceSpec {
	spec.Key, spec.ExtraSpecs = []byte(uuid.NewV4().String()), map[string]string{"hw:ephemeral_encryption": "true"}
	spec.RootGiB, spec.EphemeralGiB, spec.SwapMiB = 1, 1, 4
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	return spec
}

// encryptRoot is encrypt for a guest without further disks.
func encryptRoot(spec *driver.InstanceSpec) *driver.InstanceSpec {
	encrypt(spec)
	spec.EphemeralGiB, spec.SwapMiB = 0, 0
	spec.EphemeralDisks = nil
	return spec
}

// filesWith returns the files below directories that contain a text.
func filesWith(text string, dirs ...string) []string {
	grep := exec.Command("grep", append([]string{"-rlaFs", "-D", "skip", "-f", "-"}, dirs...)...)
	grep.Stdin = strings.NewReader(text) // so that no command line has it
	out, _ := grep.Output()
	return strings.Fields(string(out))
}

// The guest puts its marker together, so that the console does not show it.
const (
	guestMarker = "secret-42-data"
	writeMarker = `m=secret-$((6*7))-data; echo $m >/marker; for d in vdb vdc; do ` +
		`echo $m | dd of=/dev/$d bs=4k seek=900 conv=fsync; done; sync`
	countMarkers = `echo 3 >/proc/sys/vm/drop_caches; echo markers=$({ cat /marker; for d in vdb vdc; do ` +
		`dd if=/dev/$d bs=4k skip=900 count=1; echo; done; } 2>&- | grep -c secret-$((6*7))-data)`
)

// requireMarkers has a guest count the disks with its marker.
func (l *login) requireMarkers(n string) {
	l.t.Helper()
	before := len(console(l.t, l.d, l.id))
	l.run(countMarkers)
	require.Contains(l.t, console(l.t, l.d, l.id)[before:], "markers="+n)
}

// moveCold exports a stopped guest, imports it on another host, and returns the directory of the export.
func moveCold(from, to *testHost, spec *driver.InstanceSpec) string {
	t, dir := from.t, from.t.TempDir()
	_, err := from.ExportDisks(t.Context(), &driver.MigrateRequest{InstanceRef: next(spec).InstanceRef, DiskDir: dir})
	must(t, err)
	spec = next(spec)
	must(t, to.ImportDisks(t.Context(), &driver.MigrateRequest{InstanceRef: spec.InstanceRef, Spec: spec,
		DiskDir: dir}))
	return dir
}

func (h *testHost) destroy(spec *driver.InstanceSpec) {
	must(h.t, h.Destroy(h.t.Context(), &driver.DestroyRequest{InstanceRef: next(spec).InstanceRef, DestroyDisks: true}))
}

func TestEncryptedGuest(t *testing.T) {
	newWorkbench(t).needFirmware(t)
	b, ctx := realBed(t), t.Context()
	pair := b.migrating(t)
	first, second := pair[0].tpmHost(t), pair[1].tpmHost(t)
	spec := encrypt(b.spec(t, "encrypted"))
	spec.ExtraSpecs["hw:tpm_version"] = "2.0"
	id := spec.InstanceID
	requireHidden := func(h *testHost, dirs ...string) {
		t.Helper()
		dirs = append(dirs, pair[0].dir, pair[1].dir, b.image)
		require.Empty(t, filesWith(guestMarker, dirs...))
		require.Empty(t, filesWith(string(spec.Key), dirs...))
		require.Empty(t, processes(t, string(spec.Key)))
		require.FileExists(t, filepath.Join(h.host.cfg.TPMStateDir, id, "tpm2", "tpm2-00.permall"))
		require.False(t, h.host.hasClearTPM(id))
	}
	first.create(spec)
	l := logIn(t, first.Driver, id)
	l.run(writeMarker)
	l.close()
	requireHidden(first)
	wantKind(t, first.Suspend(ctx, &next(spec).InstanceRef), driver.KindConflict)
	wantKind(t, first.Snapshot(ctx, &driver.SnapshotRequest{InstanceRef: next(spec).InstanceRef, Format: "raw",
		Path: filepath.Join(t.TempDir(), "image")}), driver.KindConflict)

	m := &move{t: t, from: first, to: second, spec: spec}
	require.Empty(t, result(m.check().begin()))
	must(t, second.FinishMigration(ctx, m.req))
	l = l.reconnect(second.Driver)
	l.requireMarkers("3")
	l.close()
	requireHidden(second)
	require.Zero(t, first.secrets(spec))
	require.Nil(t, first.keys.instanceKey(id))

	second.stop(spec) // as after a reboot of the host, nothing has the key
	second.restartLibvirtd()
	second.restart()
	require.Error(t, second.Start(ctx, &next(spec).InstanceRef))
	_, err := second.Recover(ctx, next(spec))
	must(t, err)
	rescue := next(spec)
	rescue.Image = b.blankSpec(t).Image
	must(t, second.Rescue(ctx, rescue))
	for _, d := range second.guest(spec).disks {
		require.True(t, d.encrypted, d.path)
	}
	must(t, second.Unrescue(ctx, &next(spec).InstanceRef))
	second.stop(spec)
	larger := next(spec)
	larger.RootGiB = 2
	must(t, second.Resize(ctx, larger))
	require.Equal(t, 2*gib, second.size(spec, domain.Root))
	requireHidden(second)
	larger.RootGiB = 1
	must(t, second.RevertResize(ctx, larger))

	export := moveCold(second, first, spec)
	second.destroy(spec)
	must(t, first.Start(ctx, &next(spec).InstanceRef))
	l = logIn(t, first.Driver, id)
	l.requireMarkers("2") // the swap disk is new
	l.close()
	requireHidden(first, export)

	first.stop(spec)
	plain := &domain.Disk{Path: filepath.Join(t.TempDir(), "plain")}
	key := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(key, spec.Key, 0o600))
	_, err = disktool.Run(ctx, "qemu-img", "convert", "--object", "secret,id=key,file="+key, "-O", "qcow2",
		disktool.ChainOf(first.disk(spec, domain.Root)), plain.Path)
	must(t, err)
	require.NotEmpty(t, filesWith(guestMarker, plain.Path), "the search finds the marker in a decrypted copy")

	rebuilt := next(spec)
	rebuilt.Image = rescue.Image
	_, err = first.Rebuild(ctx, rebuilt)
	must(t, err)
	require.True(t, first.guest(spec).encrypted())
	first.destroy(spec)
	require.Zero(t, first.secrets(spec))
	require.Nil(t, first.keys.instanceKey(id))
	require.Empty(t, first.files())
}

// encryptedImage takes a snapshot with a new key.
func (h *testHost) encryptedImage(spec *driver.InstanceSpec, dir string) *driver.Image {
	id := uuid.NewV4().String()
	image := &driver.Image{ID: id, Path: filepath.Join(dir, id), Format: "qcow2", Key: []byte(uuid.NewV4().String())}
	must(h.t, h.Snapshot(h.t.Context(), &driver.SnapshotRequest{InstanceRef: next(spec).InstanceRef,
		Format: image.Format, Path: image.Path, Key: string(image.Key)}))
	return image
}

// searchMeanwhile searches files and command lines for texts again and again, until the function that it returns is
// called. That returns the findings.
func searchMeanwhile(t *testing.T, texts []string, dirs ...string) (stop func() []string) {
	ctx, cancel := context.WithCancel(t.Context())
	findings := make(chan []string, 1)
	go func() {
		var found []string
		for last := false; !last; {
			last = !wait.Sleep(ctx, 100*time.Millisecond)
			for _, text := range texts {
				found = slices.Concat(found, filesWith(text, dirs...), processes(t, text))
			}
		}
		findings <- found
	}()
	return func() []string {
		cancel()
		return <-findings
	}
}

func TestEncryptedImageOfAGuest(t *testing.T) {
	b, ctx := realBed(t), t.Context()
	h, dir := b.host(t, nil), t.TempDir()
	source := encryptRoot(b.spec(t, "source"))
	h.create(source)
	l := logIn(t, h.Driver, source.InstanceID)
	l.run(`echo secret-$((6*7))-data >/marker; sync`)
	l.close()
	stop := searchMeanwhile(t, []string{guestMarker, string(source.Key)}, dir, h.host.cfg.InstancesDir)
	image := h.encryptedImage(source, dir)
	require.Empty(t, stop())
	require.Empty(t, h.guest(source).folder.scratchFiles())
	require.Equal(t, driver.PowerRunning, h.power(source))
	h.destroy(source)

	// The image of the running guest becomes a disk, and that an image of a stopped guest.
	between := encryptRoot(b.spec(t, "between"))
	between.Image, between.PowerOn = image, false
	stop = searchMeanwhile(t, []string{guestMarker, string(between.Key), string(image.Key)}, dir,
		h.host.cfg.InstancesDir)
	h.create(between)
	second := h.encryptedImage(between, dir)
	require.Empty(t, stop())
	h.destroy(between)

	child := encryptRoot(b.spec(t, "child"))
	child.PowerOn = false
	h.create(child)
	rebuilt, rescue := next(child), next(child)
	rebuilt.Image, rebuilt.RootGiB = second, 2
	_, err := h.Rebuild(ctx, rebuilt)
	must(t, err)
	require.Equal(t, 2*gib, h.size(child, domain.Root))
	rescue.Image = image
	must(t, h.Rescue(ctx, rescue))
	must(t, errors.Join(os.Remove(image.Path), os.Remove(second.Path)))
	l = logIn(t, h.Driver, child.InstanceID)
	l.requireMarkers("1") // of the rescue disk
	l.require(`mkdir /own; mount /dev/vdb2 /own && grep -q secret-$((6*7))-data /own/marker`)
	l.close()
	files, err := h.BackingFiles(ctx, child.InstanceID)
	must(t, err)
	require.Empty(t, files, "no disk needs an image or its key")
	for _, text := range []string{guestMarker, string(image.Key), string(second.Key)} {
		require.Empty(t, filesWith(text, b.dir, h.host.cfg.InstancesDir, h.host.cfg.StateDir))
	}
}

func TestEncryptedImageIsRefusedBeforeADiskIsLost(t *testing.T) {
	t.Parallel()
	h, ctx := realBed(t).host(t, nil), t.Context()
	health, err := h.Fingerprint(ctx)
	must(t, err)
	require.Contains(t, waitHealth(t, health, true).Traits, driver.TraitEncryptedImages)
	secret, plain := encryptRoot(h.bed.blankSpec(t)), h.marked()
	secret.PowerOn = false
	h.create(secret)
	image := h.encryptedImage(secret, t.TempDir())
	keyless, unencrypted := *image, *plain.Image
	keyless.Key, unencrypted.Key = nil, image.Key
	for want, bad := range map[string]*driver.Image{"would not be": image, "does not have its key": &keyless,
		"is not encrypted": &unencrypted} {
		spec := next(plain)
		spec.Image = bad
		_, err := h.Rebuild(ctx, spec)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, h.Rescue(ctx, spec), want)
	}
	h.requireMarks(plain)
	wantKind(t, h.Snapshot(ctx, &driver.SnapshotRequest{InstanceRef: next(plain).InstanceRef, Format: "qcow2",
		Path: filepath.Join(t.TempDir(), "image"), Key: string(image.Key)}), driver.KindConflict)
}

func TestEncryptionIsNeverDropped(t *testing.T) {
	t.Parallel()
	pair, ctx := realBed(t).migrating(t), t.Context()
	shared := map[string]any{"shared_storage": true, "disk_cache": "none"}
	m := &move{t: t, from: pair[0].host(t, shared), to: pair[1].host(t, shared), spec: encrypt(pair[0].blankSpec(t))}
	spec, dir := m.spec, t.TempDir()
	spec.PowerOn, spec.EphemeralGiB, spec.SwapMiB = false, 0, 0
	spec.EphemeralDisks = nil
	keyless := *spec
	keyless.Key = nil
	_, err := m.from.Create(ctx, &keyless)
	require.ErrorContains(t, err, "has no key")
	m.from.create(spec)
	plain := next(spec)
	plain.ExtraSpecs = nil
	require.ErrorContains(t, m.from.Resize(ctx, plain), "cannot be turned on or off")
	_, err = m.from.ExportDisks(ctx, &driver.MigrateRequest{InstanceRef: next(spec).InstanceRef, DiskDir: dir})
	must(t, err)
	require.ErrorContains(t, m.to.ImportDisks(ctx, &driver.MigrateRequest{InstanceRef: plain.InstanceRef, Spec: plain,
		DiskDir: dir}), "cannot be turned on or off")
	m.to.destroy(spec)

	require.Empty(t, result(m.prepare().begin()))
	must(t, m.to.FinishMigration(ctx, m.req))
	require.True(t, m.to.guest(spec).encrypted())
	m.requireRunsOn(m.to, m.from)
}

// An older host has ignored the key of the instance.
func TestClearTPMKeepsWorking(t *testing.T) {
	t.Parallel()
	newWorkbench(t).needFirmware(t)
	h := realBed(t).tpmHost(t)
	spec := h.bed.blankSpec(t)
	spec.ExtraSpecs = map[string]string{"hw:tpm_version": "2.0"}
	h.create(spec)
	h.stop(spec)
	spec.Key = []byte("key")
	must(t, h.Redefine(t.Context(), next(spec)))
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))
	require.True(t, h.host.hasClearTPM(spec.InstanceID))
}

// After a restore, the cluster may lack the key of a guest that it has adopted.
func TestHostKeepsTheLastKeyOfATPM(t *testing.T) {
	t.Parallel()
	newWorkbench(t).needFirmware(t)
	h, ctx := realBed(t).tpmHost(t), t.Context()
	spec := h.bed.blankSpec(t)
	spec.Key, spec.ExtraSpecs = []byte("key"), map[string]string{"hw:tpm_version": "2.0"}
	h.create(spec)
	spec.Key = nil
	for _, key := range []string{"key", ""} { // the second time, only libvirtd has it
		h.stop(spec)
		err := h.Redefine(ctx, next(spec))
		wantKind(t, err, driver.KindInvalid)
		require.ErrorContains(t, err, "does not have its key")
		_, err = h.Recover(ctx, next(spec))
		must(t, err)
		require.Equal(t, key, string(h.keys.instanceKey(spec.InstanceID)))
		must(t, h.Start(ctx, &next(spec).InstanceRef))
		h.restart()
	}
	h.destroy(spec)
	require.Zero(t, h.secrets(spec))
}

func TestRepeatedRebuildAndRescueBringTheKey(t *testing.T) {
	t.Parallel()
	h, ctx := realBed(t).host(t, nil), t.Context()
	spec := encrypt(h.bed.blankSpec(t))
	spec.PowerOn, spec.EphemeralGiB, spec.SwapMiB = false, 0, 0
	spec.EphemeralDisks = nil
	h.create(spec) // as the first attempt of a rebuild leaves the guest
	must(t, h.host.setSecrets(ctx, spec.InstanceID, ""))
	spec.PowerOn = true
	_, err := h.Rebuild(ctx, spec)
	must(t, err)

	h.stop(spec)
	rescue := next(spec)
	rescue.Image = spec.Image
	_, err = h.host.defineRescue(ctx, h.guest(spec), power{}, rescue)
	must(t, err)
	must(t, h.host.setSecrets(ctx, spec.InstanceID, ""))
	must(t, h.Rescue(ctx, rescue))
}
