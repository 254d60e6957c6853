package nfs

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var (
	long   = flag.Bool("long", false, "crash and stall at every step of each method")
	mountA = flag.String("mount-a", "", "an empty shared `directory`, for TestConformanceOnMounts")
	mountB = flag.String("mount-b", "", "a second mount of that `directory` with caches of its own")
)

func TestMain(m *testing.M) {
	// The tests mostly wait for daemons, so more of them run at once than there are processors.
	_ = flag.Set("test.parallel", "6")
	goleak.VerifyTestMain(m)
}

// open returns stores for a directory that poll often.
func open(t testing.TB, dir string, reserveGiB int64) storetest.Open {
	testtool.Slow(t)
	if err := qsd.NeedPrograms(); err != nil {
		testtool.Missing(t, err.Error())
	}
	return func(h storetest.Host) (volume.Store, error) {
		cfg := Config{Dir: dir, ReserveGiB: reserveGiB, RunDir: h.RunDir, HostID: h.ID, Logger: h.Logger(t)}
		return newStore(&directory{cfg: cfg, poll: 500 * time.Millisecond, step: h.Step})
	}
}

// mount mounts a file system for a test, and skips the test if that is not possible.
func mount(t *testing.T, args ...string) (dir string) {
	dir = t.TempDir()
	if out, err := exec.Command("mount", append(args, dir)...).CombinedOutput(); err != nil {
		testtool.Missing(t, fmt.Sprintf("cannot mount %v: %v: %s", args, err, out))
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

// mountXFS returns a directory with reflinks.
func mountXFS(t *testing.T) string {
	device := filepath.Join(t.TempDir(), "xfs")
	if out, err := exec.Command("mkfs.xfs", "-d", "file,size=8g,name="+device).CombinedOutput(); err != nil {
		testtool.Missing(t, fmt.Sprintf("cannot make an XFS file system (package xfsprogs): %v: %s", err, out))
	}
	return mount(t, "-o", "loop", device)
}

func hasReflinks(t *testing.T, dir string) bool {
	from, to := filepath.Join(dir, rawFile), filepath.Join(dir, "clone")
	require.NoError(t, errors.Join(os.WriteFile(from, make([]byte, 4096), 0o600), os.WriteFile(to, nil, 0o600)))
	defer func() { require.NoError(t, errors.Join(os.Remove(from), os.Remove(to))) }()
	return reflink(image(from), image(to))
}

// conform runs the suite with the hosts a and b, which see the same storage in two directories.
func conform(t *testing.T, dirA, dirB string) {
	t.Cleanup(func() {
		left, err := list(filepath.Join(dirA, volumesDir))
		require.NoError(t, err)
		require.Empty(t, left)
	})
	hosts := map[structs.HostID]storetest.Open{"a": open(t, dirA, 0), "b": open(t, dirB, 0)}
	cfg := storetest.Config{Copies: []structs.HostID{"a", "b"}, Guest: "a",
		Open: func(h storetest.Host) (volume.Store, error) { return hosts[h.ID](h) },
		Shared: &storetest.Shared{OpenFull: open(t, dirA, 1<<30), CannotEvict: true,
			OneWriterSnapshots: !hasReflinks(t, dirA)}}
	if !*long {
		cfg.Stride = 5
		cfg.FirstStep = 1 + rand.IntN(cfg.Stride)
	}
	storetest.Run(t, cfg)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	conform(t, dir, dir)
}

func TestConformanceWithReflinks(t *testing.T) {
	t.Parallel()
	dir := mountXFS(t)
	require.True(t, hasReflinks(t, dir))
	conform(t, dir, dir)
}

func TestConformanceOnMounts(t *testing.T) {
	t.Parallel()
	if *mountA == "" {
		t.Skip("needs -mount-a")
	}
	conform(t, *mountA, cmp.Or(*mountB, *mountA))
}
