package client

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
)

func TestSampleCountsPhysicalDevices(t *testing.T) {
	t.Parallel()
	const disk, nic = " 1 0 2 0 3 0 4 0 0 0 0\n", ": 5 6 0 0 0 0 0 0 7 8 0 0 0 0 0 0\n"
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"proc/stat":      {Data: []byte("cpu 100 100 100 900 900 0 0 0 0 0\ncpu0 1 1 1 1 1 0 0 0 0 0\nbtime 9\n")},
		"proc/meminfo":   {Data: []byte("MemTotal: 8 kB\nMemAvailable: 6 kB\n")},
		"proc/diskstats": {Data: []byte("8 0 sda" + disk + "8 1 sda1" + disk + "9 0 md0" + disk)},
		"proc/net/dev":   {Data: []byte("\n\nlo" + nic + "eth0" + nic + "tap0" + nic)},

		"sys/block/sda/device": {}, "sys/block/sda/dev": {}, "sys/block/md0/dev": {}, "sys/class/net/eth0/device": {},
	}))
	s, err := NewCPUMonitor(filepath.Join(root, "proc"), filepath.Join(root, "sys")).Sample()
	require.NoError(t, err)
	require.Equal(t, &usage.Sample{At: s.At, DetailsAt: s.At, StartedAt: 9e9, CPUTime: 3 * time.Second, CPUs: 1,
		MemoryBytes: 2048, MemoryTotalBytes: 8192,
		Disks: []usage.Device{{Device: "sda", Reads: 1, ReadBytes: 1024, Writes: 3, WriteBytes: 2048}},
		NICs:  []usage.Device{{Device: "eth0", ReadBytes: 5, Reads: 6, WriteBytes: 7, Writes: 8}}}, s)
}
