package local

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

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
	completed = regexp.MustCompile(`Run completed in ([0-9.]+) seconds`)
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

// seconds runs the workload on the first benchSize bytes of a node.
func (w workload) seconds(b *testing.B, n node) float64 {
	args := []string{"bench", "-d", fmt.Sprint(w.depth), "-t", "none", "-c", fmt.Sprint(w.count),
		"-s", fmt.Sprint(w.size), "-S", fmt.Sprint(w.step()), benchDisk(n)}
	if w.write {
		args = append(args, "-w", "--pattern", "1")
	}
	if w.flush {
		args = append(args, "--flush-interval", fmt.Sprint(w.depth))
	}
	out, err := exec.Command(qemuimg.Program, args...).CombinedOutput()
	require.NoError(b, err, "%s", bytes.TrimSpace(out))
	seconds, err := strconv.ParseFloat(string(completed.FindSubmatch(out)[1]), 64)
	require.NoError(b, err)
	return seconds
}

// secondsWith is seconds for a node that needs an object, which "qemu-img bench" cannot have. It sends the
// requests in batches, so its times compare only with each other.
func (w workload) secondsWith(b *testing.B, object, n node) float64 {
	var script strings.Builder
	verb, step := "aio_read", w.step()
	if w.write {
		verb = "aio_write -P 1"
	}
	for i := range w.count {
		fmt.Fprintf(&script, "%s -q %d %d\n", verb, i*step%benchSize, w.size)
		if i%w.depth == w.depth-1 {
			script.WriteString("aio_flush\n") // only waits
			if w.flush {
				script.WriteString("flush\n")
			}
		}
	}
	cmd := exec.Command("qemu-io", "-t", "none", "--object", object.String(), benchDisk(n))
	cmd.Stdin = strings.NewReader(script.String())
	began := time.Now()
	out, err := cmd.CombinedOutput()
	require.NoError(b, err, "%.500s", out)
	require.NotContains(b, string(out), "failed")
	return time.Since(began).Seconds()
}

// busySeconds returns the processor time that the whole machine has used.
func busySeconds(b *testing.B) float64 {
	fs, err := procfs.NewDefaultFS()
	require.NoError(b, err)
	stat, err := fs.Stat()
	require.NoError(b, err)
	c := stat.CPUTotal
	return c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ
}

// compare reports the speed and the processor time of a disk, and its speed over that of each peer.
func (w workload) compare(b *testing.B, run func(*testing.B, node) float64, disk node, peers map[string]node) {
	var ours, busy float64
	theirs := map[string]float64{}
	for b.Loop() {
		busy -= busySeconds(b)
		ours += run(b, disk)
		busy += busySeconds(b)
		for name, peer := range peers {
			theirs[name] += run(b, peer)
		}
	}
	requests := float64(b.N * w.count)
	b.ReportMetric(ours*1e9/requests, "ns/op")
	b.ReportMetric(busy/(requests*float64(w.size)/gib), "cpu-s/GiB")
	for name, seconds := range theirs {
		b.ReportMetric(seconds/ours, "x-"+name)
	}
}

// bareExport serves a file with qemu-nbd until the benchmark ends.
func bareExport(b *testing.B, path string, listener *os.File, args ...string) {
	defer listener.Close()
	cmd := exec.Command("sh", append([]string{"-c", `LISTEN_PID=$$ LISTEN_FDS=1 exec qemu-nbd "$@"`, "sh",
		"--persistent", "--shared=0", "--cache=none", "--image-opts",
		"driver=raw,file.locking=off,file.filename=" + path}, args...)...)
	cmd.ExtraFiles = []*os.File{listener}
	require.NoError(b, cmd.Start())
	b.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

// cephImage returns an image with two replicas, which Ceph keeps in memory.
func cephImage(b *testing.B) node {
	b.Setenv("REPLICAS", "2")
	c := cephtest.Start(b)
	b.Setenv("CEPH_ARGS", "--keyring "+c.Keyring)
	c.Admin(b, "rbd", "create", "--size", "1G", c.Pool+"/bench")
	return node{"driver": "rbd", "pool": c.Pool, "image": "bench", "user": c.User, "conf": c.ConfigFile}
}

// BenchmarkDataPath compares volumes with QEMU on a raw file, with qemu-nbd on that file, and with Ceph.
// Run it on an idle machine, because it counts the processor time of all processes.
func BenchmarkDataPath(b *testing.B) {
	cluster := storetest.NewCluster(b, open(b, func(c *Config) { c.Logger, c.CheckInterval = nil, 0 }), "a", "b")
	dir := b.TempDir()
	path, err := createLayer(b.Context(), dir, gib, true)
	require.NoError(b, err)
	file := cluster.Store("a").(*Store).chain([]string{path})
	fill.seconds(b, file)

	socket := filepath.Join(dir, "nbd")
	listener, err := qsd.Listen(socket, -1)
	require.NoError(b, err)
	bareExport(b, path, listener)
	plain := node{"driver": "nbd", "server": node{"type": "unix", "path": socket}}

	require.NoError(b, os.WriteFile(filepath.Join(dir, "keys.psk"), []byte("qemu:"+randomHex(32)+"\n"), 0o600))
	require.NoError(b, os.WriteFile(filepath.Join(dir, "dh-params.pem"), dhParams, 0o600))
	key := func(side string) node { return keyObject("tls", side, dir) }
	e := endpoint{Address: "127.0.0.1:0"}
	listener, err = e.listen() // without Nagle's algorithm, as a copy's
	require.NoError(b, err)
	bareExport(b, path, listener, "--object", key("server").String(), "--tls-creds", "tls")
	host, port, _ := strings.Cut(e.Address, ":")
	encrypted := node{"driver": "nbd", "tls-creds": "tls",
		"server": node{"type": "inet", "host": host, "port": port}}

	attach := func(copies ...structs.HostID) node {
		v := cluster.Place(copies...)
		v.Must("", storetest.Create(volume.Source{}))
		disk, err := qemuimg.DiskOf(v.Attach("a"))
		require.NoError(b, err)
		b.Cleanup(func() { v.Detach("a") })
		fill.seconds(b, disk.Node)
		return disk.Node
	}
	local, remote, both := attach("a"), attach("b"), attach("a", "b")
	all := func(b *testing.B, name string, disk node, peers map[string]node) {
		for _, w := range workloads {
			b.Run(name+"/"+w.name, func(b *testing.B) { w.compare(b, w.seconds, disk, peers) })
		}
	}
	all(b, "file", file, nil)
	all(b, "one copy", local, map[string]node{"file": file, "nbd": plain})
	all(b, "one remote copy", remote, map[string]node{"file": file})
	for _, w := range workloads {
		b.Run("one remote copy in batches/"+w.name, func(b *testing.B) {
			run := func(b *testing.B, n node) float64 { return w.secondsWith(b, key("client"), n) }
			w.compare(b, run, remote, map[string]node{"nbd-tls": encrypted})
		})
	}
	all(b, "two copies", both, map[string]node{"file": file, "one-copy": local, "remote-copy": remote})
	b.Run("with Ceph", func(b *testing.B) {
		ceph := cephImage(b)
		fill.seconds(b, ceph)
		all(b, "two copies", both, map[string]node{"ceph": ceph})
	})
}
