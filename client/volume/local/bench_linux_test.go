package local

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const benchSize = 256 * mib

// workload is a series of requests, depth at a time. All disks get it with the cache mode none, so each
// promises that what was flushed is durable.
type workload struct {
	name               string
	size, count, depth int
	write              bool
	flush              bool // after each depth writes
}

var (
	fill      = workload{name: "write 1 MiB sequential", size: mib, count: 512, depth: 16, write: true}
	workloads = []workload{fill,
		{name: "read 1 MiB sequential", size: mib, count: 512, depth: 16},
		{name: "write 4 KiB random", size: 4096, count: 10000, depth: 16, write: true},
		{name: "read 4 KiB random", size: 4096, count: 10000, depth: 16},
		{name: "database", size: 8192, count: 4000, depth: 8, write: true, flush: true}}
	// firstWrites meets few clusters twice.
	firstWrites = workload{name: "first writes after a snapshot", size: 4096, count: 1000, depth: 16, write: true}
	completed   = regexp.MustCompile(`Run completed in ([0-9.]+) seconds`)
)

// step returns the distance of two requests. A large odd one visits all blocks, and no two in a row are close.
func (w workload) step() int {
	if w.size == mib {
		return mib
	}
	return w.size * (10001 + 2*rand.IntN(10000))
}

func benchDisk(n node) string {
	return "json:" + node{"driver": "raw", "size": benchSize, "file": n}.String()
}

// cost is what a workload has taken, in seconds.
type cost struct{ clock, processor float64 }

// bench is a cluster with the hosts a and b.
type bench struct {
	*storetest.Cluster
	startUp float64 // processor time of a client without requests
}

// daemonSeconds returns the processor time of all daemons that run.
func (c *bench) daemonSeconds(b *testing.B) (seconds float64) {
	for _, host := range []structs.HostID{"a", "b"} {
		_, runDir := c.Dirs(host)
		files, _ := filepath.Glob(filepath.Join(runDir, "*", "*", "pid"))
		for _, file := range files {
			withProcess(qsd.Daemon(filepath.Dir(file)), func(p *os.Process) error {
				var used unix.Timespec
				require.NoError(b, unix.ClockGettime(int32(^p.Pid<<3|2), &used)) // see clock_getcpuclockid(3)
				seconds += time.Duration(used.Nano()).Seconds()
				return nil
			})
		}
	}
	return seconds
}

// run runs a workload on the first benchSize bytes of a node.
func (c *bench) run(b *testing.B, w workload, n node) cost {
	args := []string{"bench", "-d", fmt.Sprint(w.depth), "-t", "none", "-c", fmt.Sprint(w.count),
		"-s", fmt.Sprint(w.size), "-S", fmt.Sprint(w.step()), benchDisk(n)}
	if w.write {
		args = append(args, "-w", "--pattern", "1")
	}
	if w.flush {
		args = append(args, "--flush-interval", fmt.Sprint(w.depth))
	}
	client, before := exec.Command(qemuimg.Program, args...), c.daemonSeconds(b)
	out, err := client.CombinedOutput()
	require.NoError(b, err, "%s", bytes.TrimSpace(out))
	clock, err := strconv.ParseFloat(string(completed.FindSubmatch(out)[1]), 64)
	require.NoError(b, err)
	own := (client.ProcessState.UserTime() + client.ProcessState.SystemTime()).Seconds() - c.startUp
	return cost{clock, own + c.daemonSeconds(b) - before}
}

// compare reports the medians of a disk's requests per processor second over those of the peer threads, and of its
// speed by the clock over that of the fastest peer. disk is called for each round.
func (c *bench) compare(b *testing.B, w workload, disk func() node, peers map[string]node) {
	var efficiency, speed []float64
	for b.Loop() {
		ours, fastest := c.run(b, w, disk()), math.Inf(1)
		for name, peer := range peers {
			theirs := c.run(b, w, peer)
			fastest = min(fastest, theirs.clock)
			if name == "threads" {
				efficiency = append(efficiency, theirs.processor/ours.processor)
			}
		}
		speed = append(speed, fastest/ours.clock)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(speed), "by-clock")
	if efficiency != nil {
		b.ReportMetric(median(efficiency), "by-processor")
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// cephImage returns an image with two replicas, which Ceph keeps in memory.
func cephImage(b *testing.B) node {
	b.Setenv("REPLICAS", "2")
	c := cephtest.Start(b)
	b.Setenv("CEPH_ARGS", "--keyring "+c.Keyring)
	c.Admin(b, "rbd", "create", "--size", "1G", c.Pool+"/bench")
	return node{"driver": "rbd", "pool": c.Pool, "image": "bench", "user": c.User, "conf": c.ConfigFile}
}

// BenchmarkDataPath compares volumes with QEMU on a raw file, and with Ceph. The clock needs an idle machine.
func BenchmarkDataPath(b *testing.B) {
	quiet := open(b, func(c *Config) { c.Logger, c.CheckInterval = nil, 0 })
	c := &bench{Cluster: storetest.NewCluster(b, quiet, "a", "b")}
	c.EngineAtGuest = true
	store := c.Store("a").(*Store)
	path, err := createLayer(b.Context(), b.TempDir(), gib, true)
	require.NoError(b, err)
	fileWith := func(aio string) node {
		return node{"driver": "file", "filename": path, "aio": aio, "cache": node{"direct": true}}
	}
	file := map[string]node{"threads": fileWith("threads"), "native": fileWith("native"),
		"io_uring": fileWith("io_uring")}
	c.run(b, fill, file["threads"])
	var startUps []float64
	for range 7 {
		startUps = append(startUps, c.run(b, workload{size: 4096, count: 1, depth: 1}, file["native"]).processor)
	}
	c.startUp = median(startUps)

	attach := func(copies ...structs.HostID) (*storetest.Volume, node) {
		v := c.Place(copies...)
		v.Must("", storetest.Create(volume.Source{}))
		disk, err := qemuimg.DiskOf(v.Attach("a"))
		require.NoError(b, err)
		b.Cleanup(func() { v.Detach("a") })
		c.run(b, fill, disk.Node)
		return v, disk.Node
	}
	// The client opens the files of a volume without an engine as a guest's QEMU does with lent ones.
	lent := func(v *storetest.Volume) node { return store.chain(store.volumes[v.ID].paths()) }
	all := func(b *testing.B, name string, disk node, peers map[string]node) {
		for _, w := range workloads {
			b.Run(name+"/"+w.name, func(b *testing.B) { c.compare(b, w, func() node { return disk }, peers) })
		}
	}
	all(b, "disk of an instance", file["native"], file)
	one, local := attach("a")
	_, remote := attach("b")
	_, both := attach("a", "b")
	idle, _ := attach("a")
	idle.Detach("a")
	all(b, "one copy", local, file)
	all(b, "lent", lent(idle), file)
	all(b, "remote copy", remote, file)
	all(b, "two copies", both, file)
	for v, name := range map[*storetest.Volume]string{one: "one copy", idle: "lent"} {
		b.Run(name+"/"+firstWrites.name, func(b *testing.B) {
			c.compare(b, firstWrites, func() node {
				v.Must("", storetest.Snapshot(structs.SnapshotID(randomName())))
				if v == idle {
					return lent(v)
				}
				return local
			}, file)
		})
	}
	b.Run("with Ceph", func(b *testing.B) {
		ceph := cephImage(b)
		c.run(b, fill, ceph)
		all(b, "two copies", both, map[string]node{"ceph": ceph})
	})
}
