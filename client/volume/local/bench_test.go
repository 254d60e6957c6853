package local

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const benchSize = 256 * mib

// workload is a run of "qemu-img bench" with 16 requests at a time.
type workload struct {
	name        string
	size, count int
	write       bool
}

var completed = regexp.MustCompile(`Run completed in ([0-9.]+) seconds`)

// seconds runs the workload on a node of benchSize bytes.
func (w workload) seconds(b *testing.B, n node, cache string) float64 {
	step := w.size
	if w.size < mib { // a large odd step visits all blocks, and no two in a row are close
		step *= 10001 + 2*rand.IntN(10000)
	}
	disk := node{"driver": "raw", "size": benchSize, "file": n}
	args := []string{"bench", "-d", "16", "-t", cache, "-c", fmt.Sprint(w.count), "-s", fmt.Sprint(w.size),
		"-S", fmt.Sprint(step), "json:" + disk.String()}
	if w.write {
		args = append(args, "-w", "--pattern", "1")
	}
	out, err := exec.Command(qemuimg.Program, args...).CombinedOutput()
	require.NoError(b, err, "%s", bytes.TrimSpace(out))
	seconds, err := strconv.ParseFloat(string(completed.FindSubmatch(out)[1]), 64)
	require.NoError(b, err)
	return seconds
}

// BenchmarkDataPath compares a volume with QEMU on a qcow2 file. The ratios are those of the speeds:
// to a file with the usual cache mode none, and to one whose writes are durable like a volume's.
func BenchmarkDataPath(b *testing.B) {
	fill := workload{"write 1 MiB sequential", mib, benchSize / mib, true}
	workloads := []workload{fill, {"read 1 MiB sequential", mib, benchSize / mib, false},
		{"write 4 KiB random", 4096, 8000, true}, {"read 4 KiB random", 4096, 8000, false}}
	cluster := storetest.NewCluster(b, open(b, func(c *Config) { c.Logger, c.CheckInterval = nil, 0 }), "a", "b")
	path := filepath.Join(b.TempDir(), "disk")
	require.NoError(b, qemuimg.Create(b.Context(), path, gib))
	file := cluster.Store("a").(*Store).chain([]string{path})
	fill.seconds(b, file, "none")

	for _, place := range []struct {
		name   string
		copies []structs.HostID
	}{{"one copy", []structs.HostID{"a"}}, {"one remote copy", []structs.HostID{"b"}},
		{"two copies", []structs.HostID{"a", "b"}}} {
		v := cluster.Place(place.copies...)
		v.Must("", storetest.Create(volume.Source{}))
		disk, err := qemuimg.DiskOf(v.Attach("a"))
		require.NoError(b, err)
		fill.seconds(b, disk.Node, "none")
		for _, w := range workloads {
			b.Run(place.name+"/"+w.name, func(b *testing.B) {
				var ours, plain, durable float64
				for b.Loop() {
					ours += w.seconds(b, disk.Node, "none")
					plain += w.seconds(b, file, "none")
					durable += w.seconds(b, file, "directsync")
				}
				b.ReportMetric(ours*1e9/float64(b.N*w.count), "ns/op")
				b.ReportMetric(plain/ours, "x-file")
				b.ReportMetric(durable/ours, "x-durable-file")
			})
		}
		v.Detach("a")
	}
}
