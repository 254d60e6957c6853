package local

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// waitForRaw returns the file of a copy when that is its only one, and raw.
func (l *lab) waitForRaw(host structs.HostID) (path string) {
	l.t.Helper()
	l.waitFor("a single raw layer", func() bool {
		files := l.layerFiles(host)
		if len(files) == 1 {
			path = files[0]
		}
		return isRaw(path)
	})
	return path
}

// onDisk runs a command of qemu-io on a connected volume.
func onDisk(t testing.TB, disk *driver.Volume, command string) {
	t.Helper()
	d, err := qemuimg.DiskOf(disk)
	require.NoError(t, err)
	out, err := exec.Command("qemu-io", "-d", "unmap", "-c", command, "json:"+d.Node.String()).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// losePower is powerOff for a host whose disk had not yet written the first block.
func (l *lab) losePower(host structs.HostID) {
	l.powerOff(host)
	require.NoError(l.t, qemuIO(l.waitForRaw(host), "write -z 0 4096"))
}

func TestCopyThatHasLostPowerIsRebuilt(t *testing.T) {
	t.Parallel()
	for _, host := range []structs.HostID{"a", "b"} { // that of the guest, and the other
		t.Run(string(host), func(t *testing.T) {
			t.Parallel()
			l := newLab(t, nil, "a", "b")
			disk := l.Attach("a")
			l.cluster.Stop("a") // it must not notice that the copy is away
			storetest.Fill(t, disk, 0, 7)
			l.losePower(host)
			require.NoError(t, l.daemon("a", engineDaemon).Kill())
			if host == "b" {
				l.cluster.Start("b")
			}
			l.cluster.Start("a")
			storetest.Expect(t, l.Connect("a"), 0, 7)
			l.waitForSync()
			var possible history
			possible[0].acknowledged = 0x0707070707070707
			l.checkCopies("", possible)
		})
	}
}

func TestGuestDoesNotGoOnWithACopyThatLacksItsWrites(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	disk := l.Attach("a")
	l.cluster.Stop("a")
	storetest.Fill(t, disk, 0, 7)
	l.losePower("b")
	l.full.Store(structs.HostID("a"), true)
	l.cluster.Start("b")
	l.cluster.Start("a")
	l.waitFor("the full copy to be stale", func() bool { return len(l.Layout().InSync()) == 1 })
	require.ErrorContains(t, l.Try("a", storetest.Connect), "detach the volume")
	l.Detach("a")
	storetest.Expect(t, l.Attach("a"), 0, 0)
}

func TestRawLayersStaySparse(t *testing.T) {
	t.Parallel()
	l := newLab(t, func(c *Config) { c.RebuildRate = 10 * mib }, "a")
	l.Must("", storetest.Grow(100))
	l.Update(func(layout *volumes.Layout) { layout.SizeGiB = 100 })
	disk := l.Attach("a")
	fillLarge(t, disk, 8)
	storetest.Fill(t, disk, 100*gib-storetest.BlockSize, 7)
	l.Must("", storetest.Snapshot("s"))
	onDisk(t, disk, "discard 0 1G")
	l.Must("", storetest.DeleteSnapshot("s"))
	require.Less(t, diskspace.Allocated(l.waitForRaw("a")), int64(mib))
	l.moveTo("b")
	require.Less(t, diskspace.Allocated(l.waitForRaw("b")), int64(mib))
	storetest.Expect(t, disk, 100*gib-storetest.BlockSize, 7)
}

func TestVolumeGrowsBeyondARawFile(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	disk := l.Attach("a")
	storetest.Fill(t, disk, 0, 7)
	l.Must("", storetest.Grow(2*rawLimit/gib))
	storetest.Fill(t, disk, rawLimit, 8)
	storetest.Expect(t, disk, 0, 7)
	storetest.Expect(t, disk, rawLimit, 8)
	require.Negative(t, l.cluster.Store("a").(labStore).volumes[l.ID].mergeable())
}

func TestQcow2VolumeBecomesRawWhenItMoves(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	l.cluster.Stop("a")
	dir := filepath.Dir(l.waitForRaw("a"))
	require.NoError(t, qemuimg.Create(t.Context(), filepath.Join(dir, "old.qcow2"), gib))
	require.NoError(t, os.WriteFile(filepath.Join(dir, stateFile), []byte(`{"Generation":2,"Top":"old.qcow2"}`), 0o600))
	l.cluster.Start("a")
	g := l.run("a")
	l.waitForWrites()
	require.Equal(t, []string{filepath.Join(dir, "old.qcow2")}, l.layerFiles("a"))
	l.moveTo("b")
	g.stop()
	l.waitForRaw("b")
	l.checkCopies("", l.model.history())
}

func TestReceivedExtentsStayInTheirLayer(t *testing.T) {
	t.Parallel()
	extent := func(offset, length int64) []byte {
		data, err := binary.Append(nil, binary.BigEndian, volume.Extent{Offset: offset, Length: length})
		require.NoError(t, err)
		return data
	}
	for _, data := range [][]byte{extent(-1, 1), extent(0, -1), extent(gib, 1), extent(1<<62, 1<<62),
		slices.Concat(extent(5, 1), []byte{1}, extent(5, 1))} {
		_, err := receiveAs(t, layerInfo{Length: gib, Raw: true}, data)
		require.ErrorContains(t, err, "invalid extent")
	}
}
