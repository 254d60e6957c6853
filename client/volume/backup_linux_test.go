package volume_test

import (
	"context"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/local"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

const mib = 1 << 20

// backupRig has an agent, a volume in the local store, and the images that servers would keep.
type backupRig struct {
	*storetest.Volume
	t       testing.TB
	cluster *storetest.Cluster
	agent   *volume.Agent
	dir     string
	images  map[structs.ImageID]*images.Image
	parents map[structs.ImageID]structs.ImageID
	jobs    uint64
	random  *rand.ChaCha8
	// uploaded, if set, is called after each upload, and gives its result.
	uploaded func(structs.ImageID) error
}

func newBackupRig(t testing.TB) *backupRig {
	testtool.Slow(t)
	if err := qsd.NeedPrograms(); err != nil {
		testtool.Missing(t, err.Error())
	}
	g := &backupRig{t: t, dir: t.TempDir(), images: map[structs.ImageID]*images.Image{},
		parents: map[structs.ImageID]structs.ImageID{}, random: rand.NewChaCha8([32]byte{})}
	g.cluster = storetest.NewCluster(t, func(h storetest.Host) (volume.Store, error) {
		return local.New(local.Config{Dir: h.Dir, RunDir: h.RunDir, HostID: h.ID, Cluster: h.Cluster})
	}, "a")
	g.Volume = g.cluster.Place("a")
	g.Must("", storetest.Create(volume.Source{}))
	g.agent = volume.New(volume.Config{HostID: "a", Scratch: t.TempDir(), Logger: hclog.NewNullLogger(),
		Upload: g.upload,
		Image: func(_ context.Context, img *images.Image, _ []string) (*driver.Image, func(), error) {
			return &driver.Image{Path: filepath.Join(g.dir, string(img.ID)), Format: img.DiskFormat}, func() {}, nil
		}})
	g.agent.AddStore(g.Layout().Store, g.cluster.Store("a"), 1)
	return g
}

// upload hashes and stores a file as a server does. The first data of an image stays.
func (g *backupRig) upload(_ context.Context, id structs.ImageID, format, path string, _ int64) error {
	if g.images[id] == nil {
		from, err := os.Open(path)
		require.NoError(g.t, err)
		to, err := os.Create(filepath.Join(g.dir, string(id)))
		require.NoError(g.t, err)
		sum := sha512.New()
		size, err := io.Copy(io.MultiWriter(to, sum), from)
		require.NoError(g.t, errors.Join(err, to.Sync(), to.Close(), from.Close()))
		g.images[id] = &images.Image{ID: id, DiskFormat: format, Size: size, SHA512: hex.EncodeToString(sum.Sum(nil))}
	}
	if g.uploaded != nil {
		return g.uploaded(id)
	}
	return nil
}

// run has the agent execute a job.
func (g *backupRig) run(as *volumes.Assignment) {
	g.jobs++
	as.Job.Number = g.jobs
	g.agent.Apply(&volumes.AssignmentBatch{Assignments: []*volumes.Assignment{as}})
	<-g.agent.Reports()
	require.Nil(g.t, g.agent.Outcomes()[0].Error)
}

// backUp makes a backup, and returns its bytes with those of its index.
func (g *backupRig) backUp(id, parent structs.ImageID, snapshot structs.SnapshotID) int64 {
	g.parents[id] = parent
	g.run(&volumes.Assignment{Layout: *g.Layout(), Image: &images.Image{ID: id, DiskFormat: "qcow2"},
		Job: &volumes.Job{Kind: volumes.JobBackup, BackupID: structs.BackupID(id), ImageID: id,
			SnapshotID: snapshot},
		Backup: &volumes.BackupWork{IndexID: id + "x", Parent: g.images[parent], ParentIndex: g.images[parent+"x"]}})
	return g.images[id].Size + g.images[id+"x"].Size
}

func (g *backupRig) restore(id structs.ImageID, to *storetest.Volume) {
	as := &volumes.Assignment{Layout: *to.Layout(), Writing: true,
		Job: &volumes.Job{Kind: volumes.JobRestoreChain, BackupID: structs.BackupID(id), ImageID: id}}
	for as.Image = g.images[id]; as.Image.DiskFormat != "qcow2"; as.Image = g.images[g.parents[as.Image.ID]] {
		as.Increments = append([]*images.Image{as.Image}, as.Increments...)
	}
	g.run(as)
}

// write writes random data of a length to offsets.
func (g *backupRig) write(disk *driver.Volume, length int64, offsets ...int64) {
	data := make([]byte, length)
	storetest.WithDisk(g.t, disk, func(c *nbd.Conn) (err error) {
		for _, offset := range offsets {
			_, _ = g.random.Read(data)
			err = errors.Join(err, c.Write(data, offset))
		}
		return errors.Join(err, c.Flush())
	})
}

// digest returns checksums of the MiBs of a volume or snapshot that are not zeros, by their numbers.
func (g *backupRig) digest(v *storetest.Volume, snapshot structs.SnapshotID) map[int64]uint32 {
	disk, release := v.Export(snapshot)
	defer release()
	source, _ := qemuimg.DiskOf(disk)
	ranges, err := qemuimg.Map(g.t.Context(), source)
	require.NoError(g.t, err)
	sums, data := map[int64]uint32{}, make([]byte, mib)
	zeros := crc32.ChecksumIEEE(data)
	storetest.WithDisk(g.t, disk, func(c *nbd.Conn) (err error) {
		for _, r := range ranges {
			for n := r.Start / mib; !r.Zero && n*mib < r.Start+r.Length; n++ {
				if err = errors.Join(err, c.Read(data, n*mib)); crc32.ChecksumIEEE(data) != zeros {
					sums[n] = crc32.ChecksumIEEE(data)
				}
			}
		}
		return err
	})
	return sums
}

func TestEachLinkOfAChainRestoresItsBytes(t *testing.T) {
	t.Parallel()
	g := newBackupRig(t)
	var last structs.ImageID
	want := map[structs.ImageID]map[int64]uint32{}
	link := func(id structs.ImageID, snapshot structs.SnapshotID, most int64) {
		t.Helper()
		want[id] = g.digest(g.Volume, snapshot)
		require.Less(t, g.backUp(id, last, snapshot), most, id)
		last = id
	}
	disk := g.Attach("a")
	g.write(disk, 4*mib, 0, 100*mib)
	link("full", "", 9*mib)
	delete(g.images, "fullx") // as for a backup of an older host
	g.write(disk, 4096, 512, 50*mib, 1024*mib-4096)
	link("written", "", mib/8)
	g.Must("", storetest.Snapshot("s"))
	storetest.WithDisk(t, disk, func(c *nbd.Conn) error { return errors.Join(c.Zero(mib, 2*mib), c.Flush()) })
	g.write(disk, 4096, 60*mib)
	link("of-snapshot", "s", mib/8)
	link("zeroed", "", mib/8)
	g.Detach("a")
	g.Must("", storetest.Revert("s"))
	link("reverted", "", 3*mib)
	g.restore("zeroed", g.Volume)
	link("restored", "", mib/8)
	g.Must("", storetest.Grow(2))
	g.Update(func(l *volumes.Layout) { l.SizeGiB = 2 })
	disk = g.Attach("a")
	g.write(disk, 4096, 1500*mib)
	link("grown", "", mib/8)

	// The answer to an upload is lost, and the next attempt reads a later moment than the servers keep.
	g.uploaded = func(structs.ImageID) error {
		g.uploaded = nil
		g.write(disk, 4096, 70*mib)
		return structs.Errorf(structs.KindUnavailable, "the leader is gone")
	}
	link("repeated", "", mib/8)
	link("after", "", 9*mib)

	other := g.cluster.Place("a")
	other.Update(func(l *volumes.Layout) { l.SizeGiB = 2 })
	other.Must("", storetest.Create(volume.Source{}))
	for _, id := range []structs.ImageID{"full", "written", "zeroed", "of-snapshot", "restored", "reverted", "grown",
		"after", "repeated"} {
		if id == "grown" { // what the full backup does not cover must be zeroed, too
			g.write(other.Attach("a"), 4096, 1200*mib)
			other.Detach("a")
		}
		g.restore(id, other)
		require.Equal(t, want[id], g.digest(other, ""), id)
	}
}

// BenchmarkIncrementalBackup divides the time and the bytes of an incremental backup after 1 % of changes by
// those of a full one. The volume has 2 GiB of random data, and is in use.
func BenchmarkIncrementalBackup(b *testing.B) {
	const size = 2048 * mib
	g := newBackupRig(b)
	g.Must("", storetest.Grow(2))
	g.Update(func(l *volumes.Layout) { l.SizeGiB = 2 })
	disk := g.Attach("a")
	for offset := int64(0); offset < size; offset += 16 * mib {
		g.write(disk, 16*mib, offset)
	}
	sums := map[string]float64{}
	// measure makes a backup, and adds its cost to those with a name.
	measure := func(name string, parent structs.ImageID) structs.ImageID {
		id, began := structs.ImageID(fmt.Sprint(name, g.jobs)), time.Now()
		sums["bytes/"+name] += float64(g.backUp(id, parent, ""))
		sums["time/"+name] += time.Since(began).Seconds()
		require.NoError(b, os.Remove(filepath.Join(g.dir, string(id)))) // the next one needs only its index
		return id
	}
	blocks := map[string]int64{"contiguous": size / 100 &^ 4095, "scattered-64KiB": 64 << 10, "scattered-4KiB": 4 << 10}
	for b.Loop() {
		last := measure("full", "")
		for name, block := range blocks {
			offsets := make([]int64, size/100/block)
			for i := range offsets {
				offsets[i] = rand.Int64N(size/block) * block
			}
			g.write(disk, block, offsets...)
			last = measure(name, last)
		}
	}
	b.ReportMetric(sums["time/full"]/float64(b.N), "s/full")
	for name := range blocks {
		for _, cost := range []string{"time/", "bytes/"} {
			b.ReportMetric(sums[cost+name]/sums[cost+"full"], cost+name)
		}
	}
}
