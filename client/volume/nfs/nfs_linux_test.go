package nfs

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/shared"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func requireKind(t *testing.T, kind structs.Kind, err error) {
	t.Helper()
	require.True(t, structs.IsKind(err, kind), "want the kind %q, got %v", kind, err)
}

// attached returns a volume of the host "a" whose first block has ones.
func attached(t *testing.T, dir string) (*storetest.Cluster, *storetest.Volume, *driver.Volume) {
	cluster := storetest.NewCluster(t, open(t, dir, 0), "a")
	v := cluster.Place("a")
	v.Must("", storetest.Create(volume.Source{}))
	disk := v.Attach("a")
	storetest.Fill(t, disk, 0, 1)
	return cluster, v, disk
}

func TestHostsAgreeOnTheID(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ids := make([]string, 8)
	var hosts sync.WaitGroup
	for i := range ids {
		hosts.Go(func() {
			if info, err := (&directory{cfg: Config{Dir: dir}}).Info(t.Context()); err == nil {
				ids[i] = info.Shared
			}
		})
	}
	hosts.Wait()
	require.NotContains(t, ids, "")
	require.Len(t, slices.Compact(ids), 1)
}

func TestMissingDirectoryIsNotCreated(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "missing")
	s, err := open(t, dir, 0)(storetest.Host{ID: "a", RunDir: t.TempDir()})
	require.NoError(t, err)
	defer s.(*shared.Store).Close()
	_, err = s.Info(t.Context())
	require.ErrorContains(t, err, "is it mounted")
	require.NoDirExists(t, dir)
}

func TestUnmountedDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cluster, v, _ := attached(t, dir)
	require.NoError(t, errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	_, err := cluster.Store("a").Info(t.Context())
	requireKind(t, structs.KindUnavailable, err)
	requireKind(t, structs.KindUnavailable, v.Try("", storetest.Connect))
	requireKind(t, structs.KindUnavailable, v.Try("", storetest.Delete))
	require.NoError(t, v.Try("", storetest.Disconnect))

	require.NoError(t, os.Remove(dir), "the mount point stays empty")
	require.NoError(t, os.Rename(dir+".away", dir))
	storetest.Expect(t, v.Connect("a"), 0, 1)
}

// TestHungStorage replaces the id by a pipe, which blocks its readers as a dead server does.
func TestHungStorage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cluster, v, disk := attached(t, dir)
	id, pipe := filepath.Join(dir, idFile), filepath.Join(dir, "pipe")
	require.NoError(t, errors.Join(os.Link(id, id+".real"), syscall.Mkfifo(pipe, 0o600), os.Link(pipe, pipe+".new"),
		os.Rename(pipe+".new", id)))
	defer func() {
		require.NoError(t, os.Rename(id+".real", id))
		writer, err := os.OpenFile(pipe, os.O_RDWR, 0)
		require.NoError(t, errors.Join(err, writer.Close()))
		v.Must("", storetest.Fence)
	}()

	before := blockedReaders()
	for range 20 {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		_, err := cluster.Store("a").Info(ctx)
		requireKind(t, structs.KindUnavailable, err)
		requireKind(t, structs.KindUnavailable, storetest.Connect(ctx, cluster.Store("a"), v.Layout()))
		cancel()
	}
	require.Less(t, blockedReaders()-before, 10)
	require.NoError(t, v.Try("", storetest.Disconnect))
	require.NoFileExists(t, disk.NBD.Socket)
}

// blockedReaders counts the goroutines that are reading an id, also those of other tests.
func blockedReaders() int {
	stacks := make([]byte, 8<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("(*directory).Identify("))
}

func TestSnapshotsAreSparse(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, v, _ := attached(t, dir)
	v.Must("", storetest.Snapshot("used"))
	v.Detach("a")
	v.Must("", storetest.Snapshot("idle"))
	v.Must("", storetest.Revert("used"))
	for _, snapshot := range []structs.SnapshotID{"", "used", "idle"} {
		i, err := (&directory{cfg: Config{Dir: dir}}).find(v.ID, snapshot)
		require.NoError(t, err)
		require.Less(t, diskspace.Allocated(string(i)), int64(4<<20), i)
	}
}

// ramfs stands for a file system of the network.
func TestMountThatFollowsLinksIsRefused(t *testing.T) {
	t.Parallel()
	dir := mount(t, "-t", "ramfs", "none")
	d := &directory{cfg: Config{Dir: dir}}
	_, err := d.Info(t.Context())
	requireKind(t, structs.KindUnavailable, err)
	require.ErrorContains(t, err, sharedfs.Options)
	require.NoError(t, exec.Command("mount", "-o", "remount,bind,"+sharedfs.Options, dir).Run())
	_, err = d.Info(t.Context())
	require.NoError(t, err)
}

// remounted is a backend whose mount is unsafe while a flag is set.
type remounted struct {
	*directory
	unsafe *atomic.Bool
}

func (r remounted) Identify(ctx context.Context) (string, error) {
	id, err := r.directory.Identify(ctx)
	if r.cfg.HostID == "a" && r.unsafe.Load() {
		err = structs.Errorf(structs.KindUnavailable, "%w", sharedfs.ErrUnsafe)
	}
	return id, err
}

// openWrapped is open for a backend around the directory.
func openWrapped(t *testing.T, dir string, wrap func(*directory) shared.Backend) storetest.Open {
	open(t, dir, 0) // for its checks of the machine
	return func(h storetest.Host) (volume.Store, error) {
		d := &directory{cfg: Config{Dir: dir, HostID: h.ID}, poll: 100 * time.Millisecond, step: h.Step}
		return shared.New(wrap(d), shared.Config{RunDir: h.RunDir, HostID: h.ID, Step: d.step, PollInterval: d.poll,
			PollAlways: true})
	}
}

func TestHostWithAnUnsafeMountServesUntilItIsLeftOut(t *testing.T) {
	t.Parallel()
	var unsafe atomic.Bool
	wrap := func(d *directory) shared.Backend { return remounted{d, &unsafe} }
	v := storetest.NewCluster(t, openWrapped(t, t.TempDir(), wrap), "a", "b").Place("b")
	v.Must("", storetest.Create(volume.Source{}))
	disk := v.Attach("a")
	unsafe.Store(true)
	require.ErrorContains(t, v.Try("a", storetest.Connect), sharedfs.ErrUnsafe.Error())
	storetest.Fill(t, disk, 0, 1)

	storetest.Fill(t, v.Attach("b"), 0, 2) // it waits for the end of the other host's daemon
	unsafe.Store(false)
	v.Detach("b")
}

func TestVolumeIsNeverAQcow2File(t *testing.T) {
	t.Parallel()
	d := &directory{cfg: Config{Dir: t.TempDir()}}
	require.NoError(t, os.MkdirAll(d.volumeDir("v"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(d.volumeDir("v"), qcow2File), nil, 0o600))
	_, err := d.Disk(t.Context(), "v", "")
	requireKind(t, structs.KindNotFound, err)
}

// lateForger is a backend on which another host changes the header of a snapshot right after each check of it.
type lateForger struct {
	*directory
	header []byte
}

func (f lateForger) Disk(ctx context.Context, id structs.VolumeID, snapshot structs.SnapshotID) (qemuimg.Disk, error) {
	i, err := f.find(id, snapshot)
	if err == nil && !i.isRaw() {
		err = os.WriteFile(string(i), f.header, 0o600)
	}
	disk, _ := f.directory.Disk(ctx, id, snapshot) // find has its error
	return disk, err
}

func TestHeaderOfASnapshotNamesNoFileOfTheHost(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "qemu-img")
	if os.Geteuid() != 0 {
		testtool.Missing(t, "only root has files that its programs cannot read")
	}
	dir := mount(t, "-t", "tmpfs", "-o", "size=8g", "tmpfs") // with reflinks, a snapshot would have no header
	own := t.TempDir()
	forged, private := filepath.Join(own, qcow2File), filepath.Join(own, "private")
	require.NoError(t, exec.Command("qemu-img", "create", "-f", "qcow2", "-o", "data_file_raw=on,data_file="+private,
		forged, "1G").Run())
	require.NoError(t, os.Chmod(private, 0o600))
	header, err := os.ReadFile(forged)
	require.NoError(t, err)
	wrap := func(d *directory) shared.Backend { return lateForger{d, header} }
	cluster := storetest.NewCluster(t, openWrapped(t, dir, wrap), "a")
	v := cluster.Place("a")
	v.Must("", storetest.Create(volume.Source{}))
	v.Attach("a")
	v.Must("", storetest.Snapshot("used"))

	_, _, err = cluster.Store("a").Export(t.Context(), v.Layout(), "used")
	require.ErrorContains(t, err, "has a data file")
	target := image(filepath.Join(own, rawFile))
	require.NoError(t, errors.Join(os.WriteFile(string(target), nil, 0o600), os.Truncate(string(target), gib)))
	require.ErrorContains(t, qemuimg.Copy(t.Context(), image(forged).disk(), target.disk(), true), "Permission denied")
}

func TestSnapshotNeedsSpace(t *testing.T) {
	t.Parallel()
	dir := mount(t, "-t", "tmpfs", "-o", "size=2g", "tmpfs")
	if err := os.WriteFile(filepath.Join(dir, "probe"), nil, 0o600); err != nil || !opensDirectly(dir+"/probe") {
		t.Skip("tmpfs has direct I/O since Linux 6.6")
	}
	_, v, disk := attached(t, dir)
	for n := range int64(64) {
		storetest.Fill(t, disk, n<<20, 1) // a snapshot needs a cluster of 64 KiB for each
	}
	require.NoError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, "size=2m"))
	requireKind(t, structs.KindNoCapacity, v.Try("", storetest.Snapshot("new")))
	storetest.Fill(t, disk, 0, 2)
	require.NoError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, "size=2g"))
	v.Must("", storetest.Snapshot("new"))
}

func opensDirectly(path string) bool {
	f, err := os.OpenFile(path, syscall.O_DIRECT, 0)
	return err == nil && f.Close() == nil
}

func TestLocalLockOption(t *testing.T) {
	t.Parallel()
	const mounts = "30 1 0:40 / /a rw - nfs4 s:/a rw,vers=4.2,hard,local_lock=none,addr=10.0.0.1\n" +
		"31 1 0:41 / /b rw shared:7 - nfs s:/b rw,vers=3,hard,nolock,local_lock=all\n" +
		"32 1 0:42 / /c rw - nfs s:/c rw,vers=3,local_lock=posix\n"
	for device, want := range map[string]string{"0:40": "", "0:41": "nolock", "0:42": "local_lock=posix", "0:4": ""} {
		require.Equal(t, want, localLockOption(mounts, device), device)
	}
}
