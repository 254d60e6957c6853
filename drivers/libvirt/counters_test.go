//go:build linux

package libvirt

import (
	"flag"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func (h *testHost) counters() map[string]driver.GuestCounters {
	all, err := h.ReadCounters(h.t.Context())
	must(h.t, err)
	byID := map[string]driver.GuestCounters{}
	for _, c := range all {
		byID[c.InstanceID] = c
	}
	return byID
}

// written returns the bytes that a guest has written to a disk. It waits while the guest is busy with another call.
func (h *testHost) written(spec *driver.InstanceSpec, device string) (bytes int64) {
	eventually(h.t, time.Minute, func() string {
		for _, disk := range h.counters()[spec.InstanceID].Disks {
			if disk.Device == device {
				bytes = disk.WriteBytes
				return ""
			}
		}
		return "no counters of " + device
	})
	return bytes
}

func (h *testHost) qemuPID(spec *driver.InstanceSpec) int {
	process := h.host.processOf(h.guest(spec).domain)
	require.NotNil(h.t, process)
	return process.PID
}

// TestCountersBesideAStuckGuest is not parallel, because other tests ask libvirtd about all its guests.
func TestCountersBesideAStuckGuest(t *testing.T) {
	b := realBed(t)
	h := b.host(t, nil)
	stuck, sound := b.blankSpec(t), b.blankSpec(t)
	h.create(stuck)
	h.create(sound)
	require.Empty(t, b.host(t, nil).counters(), "the guests belong to another driver")
	pid := h.qemuPID(stuck)
	must(t, syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { must(t, syscall.Kill(pid, syscall.SIGCONT)) }()
	for range 2 * slowCalls {
		all := h.counters()
		require.NotEmpty(t, all[sound.InstanceID].Disks)
		require.Positive(t, all[sound.InstanceID].MemoryBytes, "also without a balloon driver")
		require.Positive(t, all[stuck.InstanceID].CPUTime)
		require.Empty(t, all[stuck.InstanceID].Disks)
	}
	must(t, syscall.Kill(pid, syscall.SIGCONT))
	require.Zero(t, h.written(stuck, "vda"))

	h.configure(map[string]any{"guests_per_sample": 1})
	first, second := h.counters(), h.counters()
	for id, c := range first {
		require.Positive(t, c.CPUTime)
		require.NotEqual(t, c.Deferred, second[id].Deferred, "the guests take turns")
	}
}

func TestGuestsTakeTurns(t *testing.T) {
	t.Parallel()
	busy := &turn{cpu: time.Hour}
	all := []*turn{busy}
	for i := range 199 {
		all = append(all, &turn{cpu: time.Duration(i)})
	}
	var turns turns
	for range 100 {
		require.Len(t, turns.pick(all, 8), 8)
		require.Equal(t, turns.round, busy.round)
		for _, g := range all {
			require.LessOrEqual(t, turns.round-g.round, 200/6)
		}
	}
}

func TestMemoryInCounters(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ rss, available, usable, unused, want int64 }{
		"caches are free":        {rss: 990, available: 900, usable: 700, unused: 100, want: 200},
		"an old balloon driver":  {rss: 990, available: 900, unused: 100, want: 800},
		"no balloon driver":      {rss: 300, want: 300},
		"QEMU exceeds its guest": {rss: 1100, want: 1000},
		"an impossible report":   {available: 900, usable: 5000},
		"a busy guest":           {},
	} {
		stats := typedParams{"balloon.maximum": int64(1000), "balloon.rss": c.rss, "balloon.available": c.available,
			"balloon.usable": c.usable, "balloon.unused": c.unused}
		require.Equal(t, c.want<<10, stats.counters().MemoryBytes, name)
	}
}

var measuredGuests = flag.Int("guests", 20, "the number of guests in BenchmarkReadCounters")

// BenchmarkReadCounters reports the processor time of one call in each process that works for it. The guests have a
// disk and a tap. They are paused, so that all time of their QEMUs belongs to the call.
func BenchmarkReadCounters(b *testing.B) {
	h := realBed(b).host(b, nil)
	pids := map[string][]int{"driver": {os.Getpid()}, "libvirtd": {h.bed.libvirtd(b).Pid}}
	for i := range *measuredGuests {
		spec := h.bed.blankSpec(b)
		spec.Interfaces = []driver.Interface{{ID: "port", MAC: fmt.Sprintf("fa:16:3e:00:%02x:%02x", i/256, i%256),
			Tap: &driver.TapInterface{Device: makeTap(b, fmt.Sprint("-", i))}}}
		h.create(spec)
		must(b, h.Pause(b.Context(), &next(spec).InstanceRef))
		pids["qemu"] = append(pids["qemu"], h.qemuPID(spec))
	}
	h.counters()
	b.Run(fmt.Sprint(*measuredGuests), func(b *testing.B) {
		before := map[string]time.Duration{}
		for name := range pids {
			before[name] = processorTime(b, pids[name])
		}
		for b.Loop() {
			require.Len(b, h.counters(), *measuredGuests)
		}
		for name := range pids {
			used := processorTime(b, pids[name]) - before[name]
			b.ReportMetric(used.Seconds()*1000/float64(b.N), name+"-ms")
		}
	})
}

func processorTime(t testing.TB, pids []int) (sum time.Duration) {
	for _, pid := range pids {
		var used unix.Timespec
		must(t, unix.ClockGettime(int32(^pid<<3|2), &used)) // the clock of clock_getcpuclockid(3)
		sum += time.Duration(used.Nano())
	}
	return sum
}
