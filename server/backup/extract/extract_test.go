package extract

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const instanceID = "7c9e6679-7425-40de-944b-e07fc1f90ae7"

func sample() *target.Manifest {
	return &target.Manifest{ID: "abc1",
		Instance: target.Instance{ID: instanceID, Name: "../<web>\n& \x1b1", Driver: "libvirt",
			MachineType: "pc-q35-7.2", Flavor: target.Flavor{VCPUs: 2, MemoryMiB: 128},
			ImageProperties: map[string]string{"hw_firmware_type": "uefi", "hw_vif_model": "e1000"}},
		Ports: []target.Port{{MAC: "fa:16:3e:00:00:02"}, {MAC: "fa:16:3e:00:00:01"}},
		Disks: []target.Disk{{Name: "root", Size: 2*target.ChunkSize + 512, Device: "vda", Bus: "virtio", BootIndex: 1},
			{Name: "../volume", Size: 1 << 20, Device: "vdb", Bus: "scsi", BootIndex: -1, Volume: &target.Volume{}},
			{Name: "v2", Size: 1 << 20, Device: "sda", Bus: "sata", CDROM: true, Volume: &target.Volume{}}},
		UEFIVariables: []byte("variables"), TPMState: []byte("state"), TPMKey: []byte("key")}
}

// stored returns a target in dir with the sample, and the content of its root disk.
func stored(t *testing.T, dir string) (*target.Target, *target.Manifest, []byte) {
	ctx, m := t.Context(), sample()
	to, err := target.New(target.Options{Name: "near", Dir: dir, Passphrase: []byte("correct horse")})
	require.NoError(t, err)
	require.NoError(t, to.Claim(ctx, target.Writer{Cluster: "c1"}))
	root := make([]byte, m.Disks[0].Size)
	for _, index := range []int64{0, 2} {
		chunk := root[index*target.ChunkSize:][:m.Disks[0].ChunkLength(index)]
		copy(chunk, "QFI\xfb looks like an image")
		sum, err := to.Folder(instanceID).Put(ctx, chunk)
		require.NoError(t, err)
		m.Disks[0].Chunks = append(m.Disks[0].Chunks, target.Chunk{Index: index, Sum: sum})
	}
	_, err = to.Folder(instanceID).Commit(ctx, m)
	require.NoError(t, err)
	return to, m, root
}

func TestListAndFind(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	from, m, _ := stored(t, dir)
	m.ID = "abc12"
	_, err := from.Folder(instanceID).Commit(ctx, m)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "instances", instanceID, "manifests", "bad"), nil, 0o600))
	all, err := List(ctx, from)
	require.NoError(t, err)
	require.Len(t, all, 3)
	require.Contains(t, all[0].Error, "is corrupt")
	require.Equal(t, Entry{ID: "abc1", InstanceID: instanceID, InstanceName: m.Instance.Name,
		DiskBytes: 10<<20 + 512, DataBytes: 4<<20 + 512}, all[1])

	found, err := Find(ctx, from, "abc1")
	require.NoError(t, err)
	require.Equal(t, "abc1", found.ID)
	for id, want := range map[string]string{"a": "the ids of 2 backups", "b": "is corrupt", "c": "has no backup",
		"": "has no backup"} {
		_, err := Find(ctx, from, id)
		require.ErrorContains(t, err, want)
	}
}

func TestWrite(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	from, m, root := stored(t, t.TempDir())
	dir := filepath.Join(t.TempDir(), "a:b, c")
	var left int64 = -1
	paths, err := Write(t.Context(), from, m, Options{Dir: dir,
		Progress: func(done, total int64, _ string) { left = total - done }})
	require.NoError(t, err)
	require.Zero(t, left)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	var names []string
	for _, entry := range entries {
		info, err := entry.Info()
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode())
		require.Contains(t, paths, filepath.Join(dir, entry.Name()))
		names = append(names, entry.Name())
	}
	require.Equal(t, []string{"disk0.qcow2", "disk1.qcow2", "disk2.qcow2", "domain.xml", "manifest.json",
		"uefi-variables.fd"}, names)
	requireContent(t, paths[0], root)
	text, err := os.ReadFile(filepath.Join(dir, ManifestFile))
	require.NoError(t, err)
	require.Contains(t, string(text), `"file": "disk2.qcow2"`)
	require.NotRegexp(t, "chunks|tpm_|uefi_", string(text))

	_, err = Write(t.Context(), from, m, Options{Dir: dir})
	require.ErrorContains(t, err, "is not empty")
	require.FileExists(t, paths[0])

	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(m.UEFIVariables)
	require.NoError(t, w.Close())
	dir, m.UEFIVariables = t.TempDir(), packed.Bytes()
	paths, err = Write(t.Context(), from, m, Options{Dir: dir, TPM: true})
	require.NoError(t, err)
	require.Subset(t, paths, []string{filepath.Join(dir, tpmStateFile), filepath.Join(dir, tpmKeyFile)})
	got, err := os.ReadFile(filepath.Join(dir, variablesFile))
	require.NoError(t, err)
	require.Equal(t, "variables", string(got))
}

func requireContent(t *testing.T, qcow2 string, want []byte) {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "raw")
	require.NoError(t, os.WriteFile(raw, want, 0o600))
	output, err := exec.Command("qemu-img", "compare", "-f", "qcow2", "-F", "raw", qcow2, raw).CombinedOutput()
	require.NoError(t, err, "%s", output)
}

func TestFailureLeavesNoCompleteFile(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	from, m, root := stored(t, t.TempDir())
	dir := filepath.Join(t.TempDir(), "new")
	requireOnlyStaging := func() {
		names, err := filepath.Glob(filepath.Join(dir, "*"))
		require.NoError(t, err)
		require.Equal(t, []string{filepath.Join(dir, stagingFolder)}, names)
	}
	for _, at := range []string{"", DiskFile(1)} {
		ctx, cancel := context.WithCancel(t.Context())
		_, err := Write(ctx, from, m, Options{Dir: dir, Progress: func(_, _ int64, converting string) {
			if converting == at {
				_, err := Write(t.Context(), from, m, Options{Dir: dir})
				assert.ErrorIs(t, err, filelock.ErrHeld)
				cancel()
			}
		}})
		cancel()
		require.ErrorIs(t, err, context.Canceled)
		requireOnlyStaging()
	}
	for _, sum := range []target.Sum{{}, m.Disks[0].Chunks[1].Sum} { // missing, and too short
		m.Disks[1].Chunks = []target.Chunk{{Sum: sum}}
		_, err := Write(t.Context(), from, m, Options{Dir: dir})
		require.ErrorIs(t, err, target.ErrDamaged)
		requireOnlyStaging()
	}
	m.Disks[1].Chunks = []target.Chunk{{Index: 1}}
	_, err := Write(t.Context(), from, m, Options{Dir: dir})
	require.ErrorContains(t, err, "beyond its end")
	m.Disks[1].Chunks = nil
	paths, err := Write(t.Context(), from, m, Options{Dir: dir})
	require.NoError(t, err)
	requireContent(t, paths[0], root)
	require.NoDirExists(t, filepath.Join(dir, stagingFolder))

	own := filepath.Join(t.TempDir(), stagingFolder)
	require.NoError(t, os.Mkdir(own, 0o700))
	require.ErrorContains(t, Check(filepath.Dir(own)), "is not empty", "the user's folder would be deleted")
	require.NoError(t, os.WriteFile(filepath.Join(own, lockFile), nil, 0o600))
	require.NoError(t, os.Chmod(own, 0o777))
	_, err = Write(t.Context(), from, m, Options{Dir: filepath.Dir(own)})
	require.ErrorContains(t, err, "open to other users")
	if os.Geteuid() == 0 {
		require.NoError(t, errors.Join(os.Chmod(own, 0o700), os.Chown(own, 65534, -1)))
		_, err = Write(t.Context(), from, m, Options{Dir: filepath.Dir(own)})
		require.ErrorContains(t, err, "belongs to another user")
	}
}

// changingDisk is the Source of one disk.
type changingDisk struct {
	data  []byte
	reads atomic.Int64
	end   error
}

func (d *changingDisk) Chunk(_ context.Context, _ int, c target.Chunk) ([]byte, error) {
	d.reads.Add(1)
	return d.data[c.Index*target.ChunkSize:][:target.ChunkSize], nil
}

func (d *changingDisk) Confirm(context.Context) error { return d.end }

// set gives each chunk a first byte, and returns the manifest.
func (d *changingDisk) set(firsts ...byte) *target.Manifest {
	d.data = make([]byte, len(firsts)*target.ChunkSize)
	disk := target.Disk{Size: int64(len(d.data)), Bus: "virtio"}
	for i, first := range firsts {
		chunk := d.data[i*target.ChunkSize:][:target.ChunkSize]
		chunk[0] = first
		if first != 0 {
			disk.Chunks = append(disk.Chunks, target.Chunk{Index: int64(i), Sum: sha256.Sum256(chunk)})
		}
	}
	d.reads.Store(0)
	return &target.Manifest{Disks: []target.Disk{disk}}
}

func TestRepetitionReadsOnlyWhatDiffers(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	disk, o := &changingDisk{end: io.EOF}, Options{Dir: t.TempDir()}
	_, err := WriteFrom(t.Context(), disk, disk.set(1, 2, 3, 0), o)
	require.ErrorIs(t, err, io.EOF)
	disk.end = nil
	paths, err := WriteFrom(t.Context(), disk, disk.set(1, 9, 0, 0, 5), o)
	require.NoError(t, err)
	require.EqualValues(t, 2, disk.reads.Load())
	requireContent(t, paths[0], disk.data)
}

func TestDomain(t *testing.T) {
	t.Parallel()
	text, err := newDomain(sample(), "guest").Marshal()
	require.NoError(t, err)
	var d libvirtxml.Domain
	require.NoError(t, d.Unmarshal(text))
	require.Equal(t, []string{"web-1", "../<web> & 1", instanceID, "pc-q35-7.2", "efi"},
		[]string{d.Name, d.Title, d.UUID, d.OS.Type.Machine, d.OS.Firmware})
	require.Equal(t, filepath.Join("guest", variablesFile), d.OS.NVRam.NVRam)
	var got []string
	for _, disk := range d.Devices.Disks {
		got = append(got, disk.Device+" "+disk.Target.Dev+" "+disk.Target.Bus+" "+disk.Serial)
	}
	for _, nic := range d.Devices.Interfaces {
		got = append(got, nic.MAC.Address+" "+nic.Model.Type)
	}
	require.Equal(t, []string{"disk vda virtio ", "disk sda scsi ", "cdrom sdb sata v2", "fa:16:3e:00:00:02 e1000",
		"fa:16:3e:00:00:01 e1000"}, got)
	require.Equal(t, []uint{2, 1}, []uint{d.Devices.Disks[0].Boot.Order, d.Devices.Disks[2].Boot.Order})
	require.Nil(t, d.Devices.Disks[1].Boot)
}

func TestDomainsFitTheSchemaOfLibvirt(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "virsh")
	bios, secure := sample(), sample()
	arm := sample()
	bios.Instance, bios.UEFIVariables = target.Instance{ID: "i1"}, nil
	bios.Disks[0].Bus = "ide"
	secure.Instance.ImageProperties["os_secure_boot"] = "required"
	arm.Instance.MachineType = "virt-7.2"
	for _, m := range []*target.Manifest{sample(), bios, secure, arm} {
		dir := t.TempDir()
		text, err := newDomain(m, dir).Marshal()
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, DomainFile), []byte(text), 0o600))
		// libvirt's test driver runs inside virsh.
		output, err := exec.Command("virsh", "-c", "test:///default", "define", "--validate",
			filepath.Join(dir, DomainFile)).CombinedOutput()
		require.NoError(t, err, "%s\n%s", output, text)
	}
}
