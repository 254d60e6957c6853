package local

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// moveTo makes the copies on hosts the only ones, and deletes the others as their agents would.
func (l *lab) moveTo(hosts ...structs.HostID) {
	l.t.Helper()
	before := l.Update(func(layout *volumes.Layout) {
		for i, c := range layout.Copies {
			layout.Copies[i].Leaving = !slices.Contains(hosts, c.HostID)
		}
		for _, host := range hosts {
			if layout.CopyOn(host) == nil {
				layout.Copies = append(layout.Copies, volumes.Copy{HostID: host, Stale: true})
			}
		}
	})
	l.waitFor("the new copies", func() bool {
		return slices.Equal(slices.Sorted(slices.Values(l.Layout().InSync())), hosts)
	})
	for _, c := range before.Copies {
		if c.Leaving {
			l.Must(c.HostID, storetest.Delete)
			require.Empty(l.t, l.layerFiles(c.HostID))
		}
	}
}

// fillLarge writes 1 MiB at a time, far behind the blocks of guests.
func fillLarge(t testing.TB, disk *driver.Volume, sizeMiB int64) {
	data := bytes.Repeat([]byte{1}, mib)
	for i := range sizeMiB {
		storetest.WithDisk(t, disk, func(c *nbd.Conn) error { return c.Write(data, (100+i)*mib) })
	}
}

func TestCopiesMoveUnderAGuest(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	g := l.run("a")
	snapshot := l.snapshot("kept")
	for _, hosts := range [][]structs.HostID{{"a", "b"}, {"b", "c"}, {"c"}, {"a"}} {
		l.moveTo(hosts...)
		l.waitForWrites()
	}
	g.stop()
	l.checkCopies("", l.model.history())
	l.checkCopies("kept", snapshot)
}

func TestIdleVolumeMovesWithoutDaemons(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	g := l.run("b")
	snapshot := l.snapshot("kept")
	l.waitForWrites()
	g.stop()
	l.Detach("b")
	l.Must("", storetest.Grow(2))
	l.Update(func(layout *volumes.Layout) { layout.SizeGiB = 2 })
	require.Empty(t, l.daemons(labHosts...))

	l.moveTo("b", "c")
	require.Empty(t, l.daemons(labHosts...))
	l.checkCopies("", l.model.history())
	l.checkCopies("kept", snapshot)
}

func TestHostsRemainWhenOneLeaves(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	l.Use(labHosts...)
	var guests []*guest
	for i, host := range labHosts {
		guests = append(guests, l.boot(host))
		guests[i].resume(i)
	}
	// The guests of the hosts that leave go on writing, and their agents learn nothing.
	l.cluster.Isolate("b", true)
	for i := range 2 {
		l.waitForWrites()
		l.Use(labHosts[i+1:]...)
		l.Must("c", storetest.Fence)
		guests[i].fenced.Store(true)
	}
	l.waitForWrites()
	guests[2].stop()
	l.checkCopies("", l.model.history())
}

// A guest does not notice that a daemon has lost its cache, so it would not repeat the write.
func TestWritesWithoutFlushSurviveAKill(t *testing.T) {
	t.Parallel()
	for _, suffix := range []string{rawSuffix, layerSuffix} {
		l := newLab(t, nil, "a", "b")
		if suffix == layerSuffix {
			l.Must("", storetest.Snapshot("s"))
		}
		disk := l.Attach("a")
		l.cluster.Stop("a") // its health checks flush
		storetest.Fill(t, disk, 0, 7)
		for _, host := range []structs.HostID{"a", "b"} {
			l.powerOff(host)
			files := l.layerFiles(host)
			top := files[slices.IndexFunc(files, func(path string) bool { return filepath.Ext(path) == suffix })]
			require.NoError(t, qemuIO(top, "read -P 7 0 4096"), host)
		}
	}
}

func TestClientInItsHandshakeDoesNotDelayASnapshot(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	conn, err := net.Dial("unix", l.Attach("a").NBD.Socket)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1))
	require.NoError(t, err)
	require.NoError(t, l.Try("", storetest.Snapshot("s")))
}

func TestDeadDaemonsRestartWithoutServers(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	l.Use("a", "c")
	l.boot("c").resume(0, 1, 2)
	before := l.Layout()
	for _, host := range labHosts {
		l.cluster.Isolate(host, true)
	}
	for _, d := range []struct {
		host structs.HostID
		name string
	}{{"a", engineDaemon}, {"b", replicaDaemon}, {"a", gatewayDaemon("c")}, {"c", forwarderDaemon}} {
		l.waitForWrites()
		require.True(t, l.daemon(d.host, d.name).Running(), d)
		withProcess(l.daemon(d.host, d.name), (*os.Process).Kill)
	}
	l.waitForWrites()
	require.Equal(t, before, l.Layout())
	require.Zero(t, l.reports.Load())
}

func TestForwarderOutlivesARebootOfTheCopy(t *testing.T) {
	t.Parallel()
	l := newLab(t, func(c *Config) { c.CopyTimeout = 4 * time.Second }, "a")
	l.run("b")
	l.powerOff("a")
	l.cluster.Start("a")
	l.waitForWrites()
}

// differ leaves a write on the copy of b alone, as an engine can that ends with its guest.
func (l *lab) differ(disk *driver.Volume) {
	l.cluster.Stop("a")
	l.cluster.Stop("b")
	storetest.Fill(l.t, disk, 100*mib, 1)
	require.NoError(l.t, l.daemon("a", engineDaemon).Kill())
	require.NoError(l.t, l.daemon("b", replicaDaemon).Kill())
	require.NoError(l.t, qemuIO(l.layerFiles("b")[0], "write -P 7 0 4096"))
	l.cluster.Start("b")
}

func TestCopiesThatMayDifferAreRebuilt(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*lab){
		"reboot": func(l *lab) {
			// The directory of the sockets may be on a disk.
			path := filepath.Join(string(l.daemon("a", "")), runFile)
			text, err := os.ReadFile(path)
			require.NoError(l.t, err)
			require.NoError(l.t, os.WriteFile(path, bytes.ReplaceAll(text, []byte(bootID()), []byte("old")), 0o600))
			l.cluster.Start("a")
			l.Connect("a")
		},
		"the guest does not return": func(l *lab) {
			l.cluster.Start("a")
			l.Connect("a")
			l.Detach("a")
		},
		"the next guest is elsewhere": func(l *lab) {
			l.Use("b")
			l.cluster.Start("a")
			l.Connect("b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, func(c *Config) { c.CopyTimeout = 3 * time.Second }, "a", "b")
			l.differ(l.Attach("a"))
			end(l)
			l.waitFor("a stale copy", func() bool { return l.reports.Load() > 0 })
			l.waitForSync()
			var possible history
			possible[0].open = []uint64{0x0707070707070707}
			l.checkCopies("", possible)
		})
	}
}

func TestCopyOnAReplacedDiskIsRebuilt(t *testing.T) {
	t.Parallel()
	for _, host := range []structs.HostID{"a", "b"} { // that of the engine, and the other
		t.Run(string(host), func(t *testing.T) {
			t.Parallel()
			l := newLab(t, func(c *Config) { c.CopyTimeout = 3 * time.Second }, "a", "b")
			g := l.run("a")
			l.waitForWrites()
			l.cluster.Stop(host)
			for _, d := range l.daemons(host) {
				require.NoError(t, d.Kill())
			}
			dir, _ := l.cluster.Dirs(host)
			require.NoError(t, os.RemoveAll(filepath.Join(dir, string(l.ID))))
			l.cluster.Start(host)
			l.waitFor("a stale copy", func() bool { return l.reports.Load() > 0 && len(l.layerFiles(host)) > 0 })
			l.waitForSync()
			l.waitForWrites()
			g.stop()
			l.checkCopies("", l.model.history())
		})
	}
}

func TestRebuildSlowsAGuestThatOutrunsIt(t *testing.T) {
	t.Parallel()
	const rate, sizeMiB = 16 * mib, 24
	l := newLab(t, func(c *Config) { c.RebuildRate = rate }, "a")
	disk := l.Attach("a")
	fillLarge(t, disk, sizeMiB)
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		data, pace := bytes.Repeat([]byte{2}, mib), time.Tick(time.Second*mib/(3*rate))
		for i := int64(0); ctx.Err() == nil; i++ {
			storetest.WithDisk(t, disk, func(c *nbd.Conn) error { return c.Write(data, (100+i%sizeMiB)*mib) })
			<-pace
		}
	})
	began := time.Now()
	l.moveTo("a", "b")
	require.Greater(t, time.Since(began), sizeMiB*mib*time.Second/rate)
}

// The first guest of a volume does not raise its generation, so it does not end a rebuild.
func TestGuestThatComesDuringARebuildKeepsItsDisk(t *testing.T) {
	t.Parallel()
	const rate, sizeMiB = 4 * mib, 12
	l := newLab(t, func(c *Config) { c.RebuildRate = rate }, "a")
	fillLarge(t, l.Attach("a"), sizeMiB)
	l.Detach("a")
	l.Update(func(layout *volumes.Layout) {
		layout.Copies = append(layout.Copies, volumes.Copy{HostID: "b", Stale: true})
	})
	l.waitFor("the start of the rebuild", func() bool { return len(l.cluster.Store("a").(labStore).rebuilds) > 0 })
	disk := l.Attach("a")
	l.waitForSync()
	require.FileExists(t, disk.NBD.Socket)
	storetest.Fill(t, disk, 0, 7)
}

// The host of the guest stays involved, so no removal is assigned to it.
func TestUnfinishedCopyGoesWhenItsAgentReturns(t *testing.T) {
	t.Parallel()
	l := newLab(t, func(c *Config) { c.RebuildRate = mib }, "a")
	disk := l.Attach("b")
	l.snapshot("small")
	fillLarge(t, disk, 30)
	l.Update(func(layout *volumes.Layout) {
		layout.Copies = append(layout.Copies, volumes.Copy{HostID: "b", Stale: true})
	})
	l.waitFor("the first layer", func() bool { return len(l.layerFiles("b")) > 0 })
	l.cluster.Stop("b")
	l.Update(func(layout *volumes.Layout) {
		layout.Copies = layout.Copies[:1]
		layout.Generation++
	})
	l.cluster.Start("b")
	l.waitFor("the removal of the layer", func() bool { return len(l.layerFiles("b")) == 0 })
	storetest.Fill(t, disk, 0, 7)
}

func TestRebuildKeepsTheSnapshotsThatACopyHas(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	g := l.run("a")
	snapshots := map[structs.SnapshotID]history{"both": l.snapshot("both")}
	kept := l.cluster.Store("b").(labStore).volumes[l.ID].paths()[0]
	l.snapshot("deleted")

	l.cluster.Stop("b")
	l.Update(func(layout *volumes.Layout) { layout.TakeOver("a", 1) })
	l.waitForWrites()
	snapshots["missed"] = l.snapshot("missed")
	l.Must("", storetest.DeleteSnapshot("deleted"))
	l.cluster.Start("b")
	l.waitForSync()

	require.FileExists(t, kept)
	require.True(t, structs.IsKind(l.Try("b", storetest.Export("deleted")), structs.KindNotFound))
	g.stop()
	for id, possible := range snapshots {
		l.checkCopies(id, possible)
	}
}

func TestDeletedSnapshotsFreeTheirSpace(t *testing.T) {
	t.Parallel()
	const sizeMiB = smallLayer/mib + 4
	l := newLab(t, nil, "a", "b")
	g := l.run("a")
	disk := l.Connect("a")
	for _, id := range []structs.SnapshotID{"first", "second"} {
		fillLarge(t, disk, sizeMiB)
		l.snapshot(id)
	}
	fillLarge(t, disk, sizeMiB)
	layers := func(n int) func() bool {
		return func() bool { return len(l.layerFiles("a")) == n && len(l.layerFiles("b")) == n }
	}
	l.Must("", storetest.DeleteSnapshot("first"))
	l.waitFor("two layers", layers(2))
	l.Must("", storetest.DeleteSnapshot("second"))
	l.waitFor("one layer", layers(1))
	l.waitForWrites()
	g.stop()
	require.Less(t, diskspace.Allocated(l.layerFiles("b")[0]), int64(2*sizeMiB*mib))
	storetest.Expect(t, disk, 100*mib, 1)
	l.checkCopies("", l.model.history())
	require.Zero(t, l.reports.Load())
}

// An engine that aborts while it drains fails the snapshot or merge that has stopped it.
func TestBusyEngineSurvivesTheRemovalOfAnExport(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	g := l.run("a")
	for i := range 8 {
		l.waitForWrites()
		engine := l.daemon("a", engineDaemon)
		for _, name := range []string{gatewayExport, string(l.ID)} {
			require.NoError(t, engine.Call(t.Context(), "block-export-del", node{"id": exportID(name), "mode": "hard"}, nil))
		}
		require.NoError(t, engine.Call(t.Context(), "query-block-exports", nil, nil))
		l.snapshot(structs.SnapshotID(fmt.Sprint("next-engine-", i)))
	}
	g.stop()
}

// An image that is too large for one round is sent once: no merge changes it between the rounds.
func TestLargeImageReachesTheSecondCopy(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	image := &volume.File{Path: filepath.Join(t.TempDir(), "image"), Format: "raw"}
	require.NoError(t, os.WriteFile(image.Path, bytes.Repeat([]byte{7}, smallLayer+4*mib), 0o600))
	v := l.cluster.Place("a", "b")
	require.NoError(t, v.Try("", storetest.Create(volume.Source{Image: image})))
	storetest.Expect(t, v.Attach("b"), smallLayer, 7)
}
