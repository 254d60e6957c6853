package nfs

import (
	"errors"
	"flag"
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

var long = flag.Bool("long", false, "crash and stall at every step of each method")

func TestMain(m *testing.M) {
	// The tests mostly wait for daemons, so more of them run at once than there are processors.
	_ = flag.Set("test.parallel", "6")
	goleak.VerifyTestMain(m)
}

// open returns stores for a directory that poll often.
func open(t testing.TB, dir string, reserveGiB int64) storetest.Open {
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
		t.Skipf("cannot mount %v: %v: %s", args, err, out)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

// mountXFS returns a directory with reflinks.
func mountXFS(t *testing.T) string {
	device := filepath.Join(t.TempDir(), "xfs")
	if out, err := exec.Command("mkfs.xfs", "-d", "file,size=8g,name="+device).CombinedOutput(); err != nil {
		t.Skipf("cannot make an XFS file system: %v: %s", err, out)
	}
	return mount(t, "-o", "loop", device)
}

func hasReflinks(t *testing.T, dir string) bool {
	from, to := filepath.Join(dir, rawFile), filepath.Join(dir, "clone")
	require.NoError(t, errors.Join(os.WriteFile(from, make([]byte, 4096), 0o600), os.WriteFile(to, nil, 0o600)))
	defer func() { require.NoError(t, errors.Join(os.Remove(from), os.Remove(to))) }()
	return reflink(image(from), image(to))
}

func TestConformance(t *testing.T) {
	t.Parallel()
	for name, makeDir := range map[string]func(*testing.T) string{"plain": (*testing.T).TempDir, "xfs": mountXFS} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := makeDir(t)
			t.Cleanup(func() {
				left, err := list(filepath.Join(dir, volumesDir))
				require.NoError(t, err)
				require.Empty(t, left)
			})
			cfg := storetest.Config{Open: open(t, dir, 0), Copies: []structs.HostID{"a", "b"}, Guest: "a",
				Shared: &storetest.Shared{OpenFull: open(t, dir, 1<<30), CannotEvict: true,
					OneWriterSnapshots: !hasReflinks(t, dir)}}
			if !*long {
				cfg.Stride = 5
				cfg.FirstStep = 1 + rand.IntN(cfg.Stride)
			}
			storetest.Run(t, cfg)
		})
	}
}
