package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// borrower stands for the driver and QEMU of a guest on host a. It takes QEMU's lock, and fails the test if the
// store gives it a path that does not work.
type borrower struct {
	*lab
	mu       sync.Mutex
	path     driver.VolumePath // "" while the guest is off
	top      *os.File
	layers   int
	failures map[driver.VolumePath]error
}

func newBorrower(t *testing.T) *borrower {
	b := &borrower{path: driver.PathNBD, failures: map[driver.VolumePath]error{}}
	b.lab = newLab(t, func(c *Config) { c.Guests, c.CheckInterval = b, c.CheckInterval/4 }, "a")
	t.Cleanup(b.powerDown)
	b.Attach("a")
	b.offer()
	b.waitForPath(driver.PathFiles)
	return b
}

func (b *borrower) SetVolumePath(_ context.Context, req *driver.VolumePathRequest) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.path == "" {
		return driver.ErrNotFound
	}
	if err := errors.Join(req.Validate(), b.failures[req.Path]); err != nil {
		return err
	}
	engine := b.daemon("a", engineDaemon).Running()
	b.closeFiles()
	switch req.Path {
	case driver.PathNBD:
		assert.True(b.t, engine, "the export has no server")
	case driver.PathFiles:
		assert.False(b.t, engine, "the files have two writers")
		assert.Equal(b.t, driver.PathHeld, b.path)
		var err error
		b.top, err = os.OpenFile(req.Layers[len(req.Layers)-1].Path, os.O_RDWR, 0)
		assert.NoError(b.t, err)
		// QEMU locks one byte for each permission that it has, and one for each that it denies to others.
		for _, offset := range []int64{101, 201} {
			lock := unix.Flock_t{Type: unix.F_RDLCK, Start: offset, Len: 1}
			assert.NoError(b.t, unix.FcntlFlock(b.top.Fd(), unix.F_OFD_SETLK, &lock))
		}
		b.layers = len(req.Layers)
	}
	b.path = req.Path
	return nil
}

func (b *borrower) closeFiles() {
	if b.top != nil {
		assert.NoError(b.t, b.top.Close())
		b.top = nil
	}
}

func (b *borrower) with(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *borrower) powerDown() {
	b.with(func() {
		b.closeFiles()
		b.path = ""
	})
}

// offer does what an agent does with each assignment.
func (b *borrower) offer() {
	if s, running := b.cluster.Store("a").(labStore); running {
		s.Offer(b.ID, "guest")
		s.Follow(b.Layout())
	}
}

func (b *borrower) status() volumes.Path { return b.cluster.Store("a").(labStore).Path(b.ID) }

func (b *borrower) is(path driver.VolumePath) (is bool) {
	b.with(func() { is = b.path == path })
	return is
}

func (b *borrower) waitForPath(path driver.VolumePath) {
	b.t.Helper()
	b.waitFor(fmt.Sprint("the path ", path), func() bool {
		return b.is(path) && (path != driver.PathFiles || b.status() == volumes.Path{Kind: volumes.PathDirect})
	})
}

func TestWorkOnALentVolumeTakesItBack(t *testing.T) {
	t.Parallel()
	b := newBorrower(t)
	require.Empty(t, b.daemons("a"))
	b.with(func() {
		_, err := b.top.WriteAt(encodeBlock(7), 0)
		require.NoError(t, err)
	})
	b.Must("", storetest.Snapshot("s"))
	b.waitForPath(driver.PathFiles)
	b.with(func() { require.Equal(t, 2, b.layers) })
	disk, release := b.Export("")
	require.EqualValues(t, 7, readBlocks(t, disk)[0])
	release()
	b.Must("", storetest.Grow(2))
	b.Must("", storetest.DeleteSnapshot("s"))
	b.waitForRaw("a")
	b.waitForPath(driver.PathFiles)

	b.Must("a", func(ctx context.Context, s volume.Store, l *volumes.Layout) (err error) {
		release, err = s.(volume.Shortcutter).KeepPlain(ctx, l, false)
		return err
	})
	require.True(t, b.is(driver.PathNBD))
	require.Equal(t, "its instance has work under way", b.status().Why)
	release()
	b.waitForPath(driver.PathFiles)

	b.Use("a", "b") // a live migration begins
	require.EqualValues(t, 7, readBlocks(t, b.Connect("b"))[0])
	require.True(t, b.is(driver.PathNBD))
}

func TestLoanEndsWithItsGuest(t *testing.T) {
	t.Parallel()
	b := newBorrower(t)
	b.powerDown()
	b.waitFor("the engine", b.daemon("a", engineDaemon).Running)
	b.waitFor("the reason", func() bool { return strings.Contains(b.status().Why, "was off") })
	b.with(func() { b.path = driver.PathNBD })
	b.waitForPath(driver.PathFiles)
}

func TestFencedBorrowerLosesTheFilesFirst(t *testing.T) {
	t.Parallel()
	b := newBorrower(t)
	b.with(func() { b.failures[driver.PathHeld] = errors.New("no space left") })
	require.ErrorContains(t, b.Try("", storetest.Snapshot("s")), "no space left")
	require.Equal(t, volumes.PathDirect, b.status().Kind)
	b.Use("b")
	require.Error(t, b.Try("b", storetest.Connect))
	require.Len(t, b.layerFiles("a"), 1)
	require.Empty(t, b.daemons("a"))

	b.with(func() { clear(b.failures) })
	b.Connect("b")
	require.True(t, b.is(driver.PathHeld), "the old guest must not get the export")
}

func TestRefusalLeavesTheVolumeOnNBD(t *testing.T) {
	t.Parallel()
	for _, path := range []driver.VolumePath{driver.PathHeld, driver.PathFiles} {
		b := newBorrower(t)
		b.cluster.Store("a").(labStore).Offer(b.ID, "")
		b.waitForPath(driver.PathNBD)
		b.with(func() { b.failures[path] = errors.New("permission denied") })
		b.offer()
		b.waitFor("the refusal", func() bool { return b.status().Detail == "permission denied" })
		require.True(t, b.is(driver.PathNBD))
		storetest.Fill(t, b.Connect("a"), 0, 7)
	}
}

func TestSlowHypervisorIsAskedRarely(t *testing.T) {
	t.Parallel()
	v := &vol{log: hclog.NewNullLogger(), lending: lending{pauses: firstLendPause}}
	for range 4 {
		v.noteRefusal(context.DeadlineExceeded)
	}
	require.Equal(t, refusalPause, v.lending.pauses)
}

func TestReturnedLayerCannotNameOtherFiles(t *testing.T) {
	t.Parallel()
	b := newBorrower(t)
	b.Must("", storetest.Snapshot("s"))
	b.waitForPath(driver.PathFiles)
	b.with(func() {
		const incompatibleBits, externalData = 79, 1 << 2
		_, err := b.top.WriteAt([]byte{externalData}, incompatibleBits)
		require.NoError(t, err)
	})
	require.ErrorContains(t, b.Try("", storetest.Snapshot("t")), "data file")
	require.Empty(t, b.daemons("a"))
}

// TestLoanSurvivesACrashAtEveryStep takes the files back and lends them again.
func TestLoanSurvivesACrashAtEveryStep(t *testing.T) {
	t.Parallel()
	b := newBorrower(t)
	for step, crashed := 1, true; crashed; step++ {
		old := b.cluster.Store("a").(labStore)
		b.cluster.CrashAt(step)
		old.Offer(b.ID, "")
		replaced := func() bool {
			now, running := b.cluster.Store("a").(labStore)
			return !running || now.Store != old.Store
		}
		b.waitFor("the export or a crash", func() bool { return replaced() || b.is(driver.PathNBD) })
		old.Offer(b.ID, "guest")
		b.waitFor("the files or a crash", func() bool {
			return replaced() || old.Path(b.ID) == volumes.Path{Kind: volumes.PathDirect}
		})
		crashed = b.cluster.CrashAt(0)
		if crashed {
			b.waitForPath(driver.PathNBD) // the new store has no offer yet
			storetest.Fill(t, b.Connect("a"), 0, 7)
			b.offer()
		}
		b.waitForPath(driver.PathFiles)
		require.True(t, crashed || step > 10, "only %d steps", step)
	}
}
