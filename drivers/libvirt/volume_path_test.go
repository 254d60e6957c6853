//go:build linux

package libvirt

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/nbd"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// lender lends the files of a volumeServer, as a store does.
type lender struct {
	*volumeServer
	h      *testHost
	spec   *driver.InstanceSpec
	layers []driver.FileVolume
}

func (h *testHost) lender(spec *driver.InstanceSpec, s *volumeServer) *lender {
	return &lender{volumeServer: s, h: h, spec: spec, layers: []driver.FileVolume{{Path: s.file, Format: "raw"}}}
}

func (l *lender) request(path driver.VolumePath) *driver.VolumePathRequest {
	req := &driver.VolumePathRequest{InstanceID: l.spec.InstanceID, VolumeID: l.ID, Path: path}
	if path == driver.PathFiles {
		req.Layers, req.DirectIO = l.layers, l.h.host.cache == "none"
	}
	return req
}

// set makes each call twice.
func (l *lender) set(path driver.VolumePath) {
	l.t.Helper()
	for range 2 {
		must(l.t, l.h.SetVolumePath(l.t.Context(), l.request(path)))
	}
}

func (l *lender) lend() {
	l.t.Helper()
	l.set(driver.PathHeld)
	l.kill()
	l.set(driver.PathFiles)
}

// takeBack calls closed while nothing has the files open.
func (l *lender) takeBack(closed ...func()) {
	l.t.Helper()
	l.set(driver.PathHeld)
	for _, f := range closed {
		f()
	}
	l.kill()
	l.start()
	l.set(driver.PathNBD)
}

// cover adds a top layer in dir.
func (l *lender) cover(dir string) {
	path := filepath.Join(dir, fmt.Sprint("layer-", l.ID, len(l.layers)))
	info, err := os.Stat(l.file)
	must(l.t, err)
	_, err = disktool.Run(l.t.Context(), "qemu-img", "create", "-f", "qcow2", "-o", "extended_l2=on,cluster_size=128k",
		"-F", l.layers[len(l.layers)-1].Format, "-b", l.layers[len(l.layers)-1].Path, path, fmt.Sprint(info.Size()))
	must(l.t, err)
	must(l.t, os.Chmod(path, 0o600))
	l.layers = append(l.layers, driver.FileVolume{Path: path, Format: "qcow2"})
}

// flatten merges the layers into the raw file.
func (l *lender) flatten() {
	for ; len(l.layers) > 1; l.layers = l.layers[:len(l.layers)-1] {
		top := l.layers[len(l.layers)-1].Path
		_, err := disktool.Run(l.t.Context(), "qemu-img", "commit", "-d", top)
		must(l.t, err)
		must(l.t, os.Remove(top))
	}
}

// interruptEverywhere ends the monitor's work on a disk after each command in turn, and has the driver go on.
func (l *lender) interruptEverywhere(work func(*nbd.Disk) error, prepare, finish func()) {
	for commands, done := 1, false; !done; commands++ {
		prepare()
		g, left := l.h.guest(l.spec), commands
		monitor := l.h.host.monitor(l.t.Context(), g)
		disk, err := nbd.Inspect(func(command string) (string, error) {
			left--
			if left < 0 {
				return "", io.ErrUnexpectedEOF
			}
			return monitor(command)
		}, g.volume(l.ID))
		must(l.t, err)
		err = work(disk)
		done = err == nil
		if !done {
			require.ErrorIs(l.t, err, io.ErrUnexpectedEOF)
		}
		finish()
	}
}

// TestLentVolumes is not parallel, because it restarts libvirtd. borrowingVersions has the versions on which it passes.
func TestLentVolumes(t *testing.T) {
	b := realBed(t)
	h, spec := b.host(t, nil), b.spec(t, "borrower")
	plain, encrypted := h.lender(spec, b.blankVolume(t, "vdb")), h.lender(spec, b.encryptedVolume(t, "vdc"))
	plain.Limits = &driver.VolumeLimits{TotalIOPS: 5000}
	spec.MemoryMiB, spec.Volumes = 128, []driver.Volume{plain.Volume, encrypted.Volume}
	h.create(spec)
	l := logIn(t, h.Driver, spec.InstanceID)
	l.writeBlocks()
	plain.awaitWrites()
	monitor := h.host.monitor(t.Context(), h.guest(spec))
	before, err := monitor.Nodes()
	must(t, err)

	wantKind(t, h.SetVolumePath(t.Context(), plain.request(driver.PathFiles)), driver.KindConflict)
	for _, v := range []*lender{plain, encrypted} {
		v.lend()
		plain.awaitWrites()
	}
	h.restartLibvirtd()
	plain.awaitWrites()
	usage, err := h.VolumeUsage(t.Context())
	must(t, err)
	require.NotEmpty(t, usage)

	t.Log("layers, and a driver that is replaced while a volume is held")
	for _, v := range []*lender{plain, encrypted} {
		l.close()
		v.set(driver.PathHeld)
		h.restart()
		require.Equal(t, driver.PowerRunning, h.power(spec))
		v.cover(b.dir)
		v.cover(b.dir)
		v.set(driver.PathFiles)
		l = l.reconnect(h.Driver)
		l.awaitBlocks()
		v.takeBack(v.flatten)
		plain.awaitWrites()
	}

	t.Log("interruptions")
	for _, v := range []*lender{plain, encrypted} {
		v.interruptEverywhere(func(d *nbd.Disk) error {
			if err := d.OpenExport(domain.ReconnectDelay); err != nil {
				return err
			}
			return d.Use()
		}, func() { v.set(driver.PathHeld) }, func() { v.set(driver.PathNBD) })
		v.interruptEverywhere(func(d *nbd.Disk) error {
			if err := d.AddWall(); err != nil {
				return err
			}
			return d.Close()
		}, func() {
			v.lend()
			must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
		}, func() {
			v.takeBack()
			require.Equal(t, driver.PowerPaused, h.power(spec), "the guest was asked to pause")
			must(t, h.Unpause(t.Context(), &next(spec).InstanceRef))
		})
		plain.awaitWrites()
	}

	t.Log("a full disk")
	lentDiskFills(plain, l)

	t.Log("a change that nobody completes")
	l.close()
	plain.set(driver.PathHeld)
	h.restart()
	longAgo := time.Now().Add(-pathPauseLimit)
	must(t, os.Chtimes(h.guest(spec).folder.borrowing(), longAgo, longAgo))
	awaitIOError(h, spec)
	plain.set(driver.PathNBD)
	plain.awaitWrites()
	l = l.reconnect(h.Driver)
	h.replaceServers(spec, l, plain.volumeServer, encrypted.volumeServer)
	l.requireAllBlocks(plain.volumeServer)

	monitor = h.host.monitor(t.Context(), h.guest(spec))
	after, err := monitor.Nodes()
	must(t, err)
	require.Len(t, after, len(before))
	eventually(t, time.Minute, func() string {
		sets, err := monitor(`{"execute": "query-fdsets"}`)
		must(t, err)
		if strings.Contains(sets, lentDescriptor) {
			return "QEMU has kept descriptors: " + sets
		}
		return ""
	})

	plain.lend()
	h.detach(spec, plain.ID)
	wantKind(t, h.SetVolumePath(t.Context(), plain.request(driver.PathHeld)), driver.KindNotFound)
	l.close()
	encrypted.set(driver.PathHeld)
	soon, cancel := context.WithTimeout(t.Context(), pathPauseLimit*2/3)
	defer cancel()
	must(t, h.Stop(soon, &driver.StopRequest{InstanceRef: next(spec).InstanceRef}))
	wantKind(t, h.SetVolumePath(t.Context(), encrypted.request(driver.PathHeld)), driver.KindNotFound)
}

// awaitBlocks returns when the guest of writeBlocks has written to both disks again.
func (l *login) awaitBlocks() {
	l.run(`writes() { set -- $(cat /sys/block/vdc/stat); echo $5; }; goal=$(($(writes) + 3))`)
	l.await(`[ $(writes) -ge $goal ]`)
}

func awaitIOError(h *testHost, spec *driver.InstanceSpec) {
	eventually(h.t, bootTime, func() string {
		if reason := inspect(h.t, h.Driver, spec.InstanceID).Reason; !strings.Contains(reason, "I/O error") {
			return "the guest is not paused by an I/O error, but: " + reason
		}
		return ""
	})
}

// lentDiskFills lends a top layer on a file system without room. The guest waits, and loses nothing.
func lentDiskFills(v *lender, l *login) {
	t, dir := v.t, v.t.TempDir()
	must(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"))
	defer func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	v.set(driver.PathHeld)
	v.kill()
	v.cover(dir)
	req := v.request(driver.PathFiles)
	req.DirectIO = false
	must(t, v.h.SetVolumePath(t.Context(), req))
	l.awaitBlocks()

	freeFirstTable(t, v.layers[len(v.layers)-1].Path)
	ballast := filepath.Join(dir, "ballast")
	require.ErrorIs(t, os.WriteFile(ballast, make([]byte, 8*mib), 0o600), syscall.ENOSPC)
	awaitIOError(v.h, v.spec)
	require.ErrorContains(t, v.h.SetVolumePath(t.Context(), v.request(driver.PathHeld)), "cannot be flushed")
	must(t, os.Remove(ballast))
	v.takeBack(v.flatten)
	v.awaitWrites()
}

// freeFirstTable gives the room of the first L2 table of a qcow2 file back, as a file system with copy on write would.
// The guest has not flushed, so QEMU has the table's entries in memory only, and needs room to write them.
func freeFirstTable(t testing.TB, path string) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer func() { must(t, f.Close()) }()
	offsetAt := func(position int64) int64 {
		var offset uint64
		must(t, binary.Read(io.NewSectionReader(f, position, 8), binary.BigEndian, &offset))
		return int64(offset & (1<<56 - 1)) // the rest are flags
	}
	const l1Field = 40 // of the header
	table := offsetAt(offsetAt(l1Field))
	require.NotZero(t, table)
	must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, table, 128<<10))
}

func TestPathLockEndsAlthoughItIsKeptAgain(t *testing.T) {
	t.Parallel()
	var locks pathLocks
	unlocked := make(chan struct{})
	locks.keep(&pathLock{"i", "v", func() { close(unlocked) }, time.Now().Add(50 * time.Millisecond)})
	require.Nil(t, locks.take("i", "other"))
	eventually(t, time.Minute, func() string {
		if lock := locks.take("i", "v"); lock != nil {
			locks.keep(lock)
			return "the lock is still kept"
		}
		return ""
	})
	<-unlocked
	locks.release("i") // a second unlock would panic
}
