//go:build linux

package libvirt

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// open calls use with connections to the disks of a request.
func (h *testHost) open(req *driver.OpenDisksRequest, use func(*driver.OpenedDisks, []*nbd.Conn)) {
	h.t.Helper()
	must(h.t, h.OpenDisks(h.t.Context(), req, func(ctx context.Context, opened *driver.OpenedDisks) error {
		var conns []*nbd.Conn
		for _, d := range opened.Disks {
			conn, err := nbd.Dial(ctx, d.Socket, d.Export)
			must(h.t, err)
			defer conn.Close()
			conns = append(conns, conn)
		}
		use(opened, conns)
		return nil
	}))
	require.Empty(h.t, h.guest(req.Spec).folder.scratchFiles())
}

func readDisk(t testing.TB, conn *nbd.Conn, offset int64, length int) []byte {
	data := make([]byte, length)
	must(t, conn.Read(data, offset))
	return data
}

func TestOpenDisksAreOfOneMoment(t *testing.T) {
	b := realBed(t)
	h := b.host(t, nil)
	volume, spec := b.blankVolume(t, "vdc"), b.spec(t, "backup")
	spec.EphemeralGiB, spec.Volumes = 1, []driver.Volume{volume.Volume}
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	spec.Image.Properties = map[string]string{"hw_qemu_guest_agent": "yes"}
	spec.ImageProperties = spec.Image.Properties
	h.create(spec)
	l := logIn(t, h.Driver, spec.InstanceID)
	defer l.close()
	l.run("/etc/init.d/guest-agent")
	l.writeBlocks() // to the ephemeral disk, then to the volume
	volume.awaitWrites()
	count := func(conn *nbd.Conn) (n int) {
		for strings.TrimSpace(string(readDisk(t, conn, int64(n)*512, 512))) == fmt.Sprint("block ", n) {
			n++
		}
		return n
	}
	require.Eventually(t, func() bool { return h.guest(spec).hasAgent }, bootTime, backupPoll)
	req := &driver.OpenDisksRequest{Spec: next(spec), Quiesce: true,
		Names: []string{driver.EphemeralDiskName(0), volume.ID, driver.RootDisk}}
	h.open(req, func(opened *driver.OpenedDisks, disks []*nbd.Conn) {
		require.True(t, opened.Running)
		require.True(t, opened.Frozen)
		first := count(disks[0])
		require.Positive(t, first)
		volume.awaitWrites()
		require.Contains(t, []int{first - 1, first}, count(disks[1]))
		require.Equal(t, []byte{0x55, 0xaa}, readDisk(t, disks[2], 510, 2), "the boot sector of the base image")
		files := h.guest(spec).folder.scratchFiles()
		require.Less(t, usedBytes(files[0]), 64*mib, "the holes of the ephemeral disk")
		require.Less(t, usedBytes(files[1]), 8*mib, "the holes of the volume")
	})
	l.requireAllBlocks(volume)

	// A driver that was killed during the freeze has left this.
	must(t, h.Quiesce(t.Context(), &next(spec).InstanceRef))
	must(t, sparse(h.guest(spec).folder.file(scratchPrefix+"0"), 0))
	h.restart()
	l.d = h.Driver
	l.require("echo thawed >/file && sync")

	h.stop(spec)
	h.open(req, func(_ *driver.OpenedDisks, disks []*nbd.Conn) {
		require.Equal(t, volume.blocks(), count(disks[0]))
		require.Equal(t, []byte{0x55, 0xaa}, readDisk(t, disks[2], 510, 2))
	})
}

// pulls reports whether the installed QEMU is to export disks itself.
func (h *testHost) pulls() bool {
	version, err := call(h.t.Context(), h.host.link, "ask", func(s *session) (uint64, error) {
		return s.ConnectGetVersion()
	})
	must(h.t, err)
	return version >= 10_000_000
}

func TestGuestSurvivesTheReaderOfItsDisks(t *testing.T) {
	b := realBed(t)
	h := b.host(t, nil)
	volume, spec := b.blankVolume(t, "vdc"), b.spec(t, "reader")
	spec.EphemeralGiB, spec.Volumes = 1, []driver.Volume{volume.Volume}
	spec.EphemeralDisks = []driver.EphemeralDisk{{GiB: 1}}
	started := h.create(spec).StartedAt
	l := logIn(t, h.Driver, spec.InstanceID)
	defer l.close()
	l.writeBlocks()
	req := &driver.OpenDisksRequest{Spec: next(spec), Names: []string{driver.EphemeralDiskName(0), volume.ID}}
	h.open(req, func(opened *driver.OpenedDisks, _ []*nbd.Conn) {
		for _, d := range slices.Repeat(opened.Disks, 5) {
			require.Equal(t, h.pulls(), d.Socket == h.guest(spec).folder.privateSocket(pullSocket))
			reader := exec.Command("qemu-img", "bench", "-c", "1000000000", "-d", "16", "-s", "1M", "-f", "raw",
				fmt.Sprintf("nbd+unix:///%s?socket=%s", d.Export, d.Socket))
			must(t, reader.Start())
			volume.awaitWrites()
			must(t, reader.Process.Kill())
			require.EqualError(t, reader.Wait(), "signal: killed")
		}
	})
	require.NoFileExists(t, h.guest(spec).folder.privateSocket(pullSocket))
	require.Equal(t, started, inspect(t, h.Driver, spec.InstanceID).StartedAt)
	l.requireAllBlocks(volume)
}

func TestBackupJobEndsEarly(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	h := b.host(t, nil)
	volume, spec := b.blankVolume(t, "vdb"), b.blankSpec(t)
	volume.kill()
	volume.startWith("driver=null-co,size=268435456,latency-ns=1000000000") // its copy takes 16 s
	spec.Volumes = []driver.Volume{volume.Volume}
	started := h.create(spec).StartedAt
	var free atomic.Int64
	h.host.spaceOf = func(string) (int64, int64, error) { return 2 * gib, free.Load(), nil }
	open := func(ctx context.Context) error {
		req := &driver.OpenDisksRequest{Spec: next(spec), Names: []string{driver.RootDisk, volume.ID}}
		return h.OpenDisks(ctx, req, func(ctx context.Context, _ *driver.OpenedDisks) error {
			<-ctx.Done()
			return ctx.Err()
		})
	}
	awaitJob := func(want bool) {
		t.Helper()
		eventually(t, bootTime, func() string {
			g := h.guest(spec)
			j, err := h.host.job(t.Context(), g)
			must(t, err)
			if files := g.folder.scratchFiles(); j.backsUp() != want || (len(files) > 0) != want {
				return fmt.Sprint("the job is ", j, ", the files are ", files)
			}
			return ""
		})
	}
	// interrupt returns the error of a call during whose copy something happens.
	interrupt := func(event func(cancel func())) error {
		free.Store(gib)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		result := make(chan error, 1)
		go func() { result <- open(ctx) }()
		awaitJob(true)
		event(cancel)
		err := <-result
		awaitJob(false)
		status := inspect(t, h.Driver, spec.InstanceID)
		require.Equal(t, driver.PowerRunning, status.Power)
		require.Equal(t, started, status.StartedAt)
		return err
	}

	free.Store(400 * mib)
	tooLarge := &driver.OpenDisksRequest{Spec: next(spec), Names: []string{driver.RootDisk, volume.ID}}
	err := h.OpenDisks(t.Context(), tooLarge, func(context.Context, *driver.OpenedDisks) error { return nil })
	if h.pulls() {
		must(t, err)
	} else {
		wantKind(t, err, driver.KindExhausted)
		require.ErrorContains(t, err, "needs 266 MiB in "+h.host.cfg.InstancesDir)
	}
	wantKind(t, interrupt(func(func()) { free.Store(100 * mib) }), driver.KindExhausted)
	require.ErrorIs(t, interrupt(func(cancel func()) { cancel() }), context.Canceled)
	whileRead := &driver.OpenDisksRequest{Spec: next(spec), Names: []string{driver.RootDisk}}
	wantKind(t, h.OpenDisks(t.Context(), whileRead, func(ctx context.Context, _ *driver.OpenedDisks) error {
		free.Store(100 * mib)
		<-ctx.Done()
		return ctx.Err()
	}), driver.KindExhausted)
	awaitJob(false)
	wantKind(t, interrupt(func(func()) { // like a killed driver, this one cannot end the job
		h.host.link.close()
		must(t, h.Close())
		require.Len(t, newFolder(h.settings["instances_dir"].(string), spec.InstanceID).scratchFiles(), 2)
		h.restart()
	}), driver.KindUnavailable)

	// A volume that hangs does not keep the end of a lease from stopping the guest.
	result := make(chan error, 1)
	go func() { result <- open(t.Context()) }()
	awaitJob(true)
	must(t, volume.process.Process.Signal(syscall.SIGSTOP))
	h.stop(spec)
	wantKind(t, <-result, driver.KindConflict)
	awaitJob(false)
}

func TestOpenEncryptedDisks(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	h := b.host(t, nil)
	volume, spec := b.encryptedVolume(t, "vdb"), encrypt(b.blankSpec(t))
	spec.PowerOn, spec.Volumes = false, []driver.Volume{volume.Volume}
	spec.EphemeralGiB, spec.SwapMiB = 0, 0
	spec.EphemeralDisks = nil
	h.create(spec)
	marker, names := []byte(fmt.Sprintf("%-512s", guestMarker)), []string{driver.RootDisk, volume.ID}
	h.open(&driver.OpenDisksRequest{Spec: next(spec), Names: names, Write: true},
		func(_ *driver.OpenedDisks, disks []*nbd.Conn) {
			for _, disk := range disks {
				must(t, disk.Write(marker, 2*mib))
			}
			require.Empty(t, processes(t, string(spec.Key)))
		})
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))
	secrets := h.secrets(spec)
	h.open(&driver.OpenDisksRequest{Spec: next(spec), Names: names}, func(_ *driver.OpenedDisks, disks []*nbd.Conn) {
		for _, disk := range disks {
			require.Equal(t, marker, readDisk(t, disk, 2*mib, len(marker)))
		}
		require.Equal(t, 16*mib, disks[1].Size)
		require.Empty(t, filesWith(guestMarker, h.host.cfg.InstancesDir, volume.file))
	})
	require.Equal(t, secrets, h.secrets(spec))
}

func TestFirmwareGoesToANewGuest(t *testing.T) {
	t.Parallel()
	newWorkbench(t).needFirmware(t)
	h := realBed(t).tpmHost(t)
	create := func(on bool) *driver.InstanceSpec {
		spec := h.bed.blankSpec(t)
		spec.PowerOn, spec.Key = on, []byte("key")
		spec.ExtraSpecs = map[string]string{"hw:tpm_version": "2.0"}
		spec.ImageProperties = map[string]string{"hw_firmware_type": "uefi"}
		h.create(spec)
		return spec
	}
	read := func(spec *driver.InstanceSpec) (state driver.Firmware) {
		h.open(&driver.OpenDisksRequest{Spec: next(spec)}, func(opened *driver.OpenedDisks, _ []*nbd.Conn) {
			state = opened.Firmware
		})
		return state
	}
	const mark = "mark in unused space"
	old, fresh := create(true), create(false)
	require.NotEmpty(t, read(old).TPMState)
	h.stop(old)
	path := h.guest(old).folder.file(domain.NVRAM)
	variables, err := os.ReadFile(path)
	must(t, err)
	copy(variables[32<<10:], mark)
	must(t, os.WriteFile(path, variables, 0o600))
	state := read(old)
	require.Zero(t, read(fresh))

	req := &driver.OpenDisksRequest{Spec: next(fresh), Write: true,
		Firmware: &driver.Firmware{TPMState: []byte(`{"tpm-tpm2-../file": "AA=="}`)}}
	wantKind(t, h.OpenDisks(t.Context(), req, nil), driver.KindInvalid)
	req.Firmware = &state
	h.open(req, func(*driver.OpenedDisks, []*nbd.Conn) {})
	require.Equal(t, state, read(fresh))

	// Only a TPM that reads the old state needs the old key.
	wrong := next(fresh)
	wrong.Key = []byte("another key")
	must(t, h.Redefine(t.Context(), wrong))
	require.Error(t, h.Start(t.Context(), &next(fresh).InstanceRef))
	must(t, h.Redefine(t.Context(), next(fresh)))
	must(t, h.Start(t.Context(), &next(fresh).InstanceRef))
	h.stop(fresh)
	variables, err = os.ReadFile(h.guest(fresh).folder.file(domain.NVRAM))
	must(t, err)
	require.True(t, bytes.Contains(variables, []byte(mark)))
}

func TestOpenDisksInFiles(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	h, spec := b.host(t, map[string]any{"images_type": "raw"}), b.blankSpec(t)
	spec.PowerOn = false
	names := []string{driver.RootDisk, "raw", "qcow2"}
	for _, format := range names[1:] {
		path := b.volumeFile(t)
		_, err := disktool.Run(t.Context(), "qemu-img", "create", "-f", format, path, "1M")
		must(t, err)
		spec.Volumes = append(spec.Volumes, driver.Volume{ID: format, BootIndex: -1,
			File: &driver.FileVolume{Path: path, Format: format}})
	}
	h.create(spec)
	data := bytes.Repeat([]byte{7}, 1024)
	h.open(&driver.OpenDisksRequest{Spec: next(spec), Names: names, Write: true},
		func(_ *driver.OpenedDisks, disks []*nbd.Conn) {
			for _, disk := range disks {
				must(t, disk.Write(data, 4096))
				must(t, disk.Zero(4096, 512))
			}
		})
	clear(data[:512])
	spec.Volumes[0].ReadOnly = true
	must(t, h.Redefine(t.Context(), next(spec)))
	must(t, h.Start(t.Context(), &next(spec).InstanceRef))
	must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
	h.open(&driver.OpenDisksRequest{Spec: next(spec), Names: names}, func(_ *driver.OpenedDisks, disks []*nbd.Conn) {
		for _, disk := range disks {
			require.Equal(t, data, readDisk(t, disk, 4096, len(data)))
		}
	})
	require.Equal(t, driver.PowerPaused, h.power(spec))
}

func TestCopyOutlastsAPollWithoutAnswer(t *testing.T) {
	b := realBed(t)
	h := b.host(t, nil)
	spec := b.spec(t, "slow-poll")
	h.create(spec)
	g := h.guest(spec)
	p, err := h.host.power(t.Context(), g)
	must(t, err)
	job := &backupJob{what: "copy"}
	job.add("vda", &domain.Disk{Path: g.folder.snapshot(), Format: "qcow2"})
	_, err = h.host.beginBackup(t.Context(), g, p, job)
	must(t, err)

	// A second host waits for the copy, so that no other call shares its connection. That connection fails
	// the first polls. After it is dropped, the host connects to the real libvirtd.
	watcher := bareHost(h.host.cfg, testLogger(t))
	watcher.ctx = t.Context()
	defer watcher.link.close()
	time.AfterFunc(3*backupPoll, deafSession(t, watcher.link).drop)
	ctx, cancel := context.WithTimeout(t.Context(), bootTime)
	defer cancel()
	must(t, watcher.awaitBackup(ctx, g, job))
}
