package sampler

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// steady is the use of each guest of a bed.
var steady = usage.Point{0.5, 1 << 20, 100, 200, 1, 2, 300, 400}

// bed is a driver and its sampler.
type bed struct {
	driver.Driver
	*Sampler
	t    testing.TB
	file string
	log  bytes.Buffer
	stop func()

	lock            sync.Mutex // guards what follows
	started         map[string]time.Time
	err             error
	deferred, hangs bool
	methods         []string
}

func inBed(t *testing.T, test func(*testing.T, *bed)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		before := time.Now().Add(-time.Second)
		b := &bed{t: t, file: filepath.Join(t.TempDir(), "usage"),
			started: map[string]time.Time{"a": before, "b": before}}
		b.start()
		defer func() { b.stop() }()
		time.Sleep(5 * time.Second) // virtual time; keeps the test's steps between the samples
		test(t, b)
	})
}

func (b *bed) start() {
	b.Sampler = New(Config{File: b.file}, b, hclog.New(&hclog.LoggerOptions{Output: &b.log}))
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	running.Go(func() { b.Run(ctx) })
	b.stop = func() {
		cancel()
		running.Wait()
	}
}

// pass makes changes to the driver, and lets steps of the history pass.
func (b *bed) pass(steps int, changes ...func()) {
	b.lock.Lock()
	for _, change := range changes {
		change()
	}
	b.lock.Unlock()
	time.Sleep(time.Duration(steps) * usage.Interval) // virtual time
}

func (b *bed) ReadCounters(ctx context.Context) (all []driver.GuestCounters, err error) {
	b.lock.Lock()
	if b.hangs {
		b.lock.Unlock()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	defer b.lock.Unlock()
	if b.err != nil {
		return nil, b.err
	}
	for id, started := range b.started {
		c := driver.GuestCounters{InstanceID: id, StartedAt: started, CPUTime: time.Since(started) / 2,
			Deferred: b.deferred}
		if !b.deferred {
			n := int64(time.Since(started).Seconds())
			c.MemoryBytes = 1 << 20
			c.Disks = []driver.DeviceCounters{{ReadBytes: 100 * n, WriteBytes: 200 * n, Reads: n, Writes: 2 * n}}
			c.NICs = []driver.DeviceCounters{{ReadBytes: 300 * n, WriteBytes: 400 * n}}
		}
		all = append(all, c)
	}
	return all, nil
}

func (b *bed) Capabilities(context.Context) (*driver.Capabilities, error) {
	b.lock.Lock()
	defer b.lock.Unlock()
	return &driver.Capabilities{Methods: b.methods}, nil
}

func (*bed) List(context.Context) ([]*driver.InstanceStatus, error) {
	return []*driver.InstanceStatus{{InstanceID: "a", Power: driver.PowerRunning},
		{InstanceID: "b", Power: driver.PowerShutdown}}, nil
}

func (*bed) Diagnostics(context.Context, *driver.InstanceRef) (*driver.Diagnostics, error) {
	n := time.Now().Unix()
	return &driver.Diagnostics{MemoryUsedMiB: 1, CPUs: []driver.CPUTime{{Nanoseconds: n * 3e8}, {Nanoseconds: n * 2e8}},
		Disks: []driver.DiskStats{{ReadBytes: 100 * n, WriteBytes: 200 * n, ReadRequests: n, WriteRequests: 2 * n}},
		NICs:  []driver.NICStats{{RxBytes: 300 * n, TxBytes: 400 * n}}}, nil
}

// report returns an answer as a server receives it.
func (b *bed) report(span string, ids ...structs.InstanceID) (r usage.Report) {
	data, err := structs.Encode(b.Report(&usage.Query{Instances: ids, Range: span, End: structs.TimeOf(time.Now())}))
	require.NoError(b.t, err)
	require.NoError(b.t, structs.Decode(data, &r))
	return r
}

// graph draws a value from its first point on: in multiples of steady, and a dot for a gap.
func (b *bed) graph(span string, value int, ids ...structs.InstanceID) (text string) {
	for _, p := range b.report(span, ids...).History {
		text += strings.Replace(fmt.Sprintf("%.3g", p[value]/steady[value]), "NaN", ".", 1)
	}
	return strings.TrimLeft(text, ".")
}

func TestRangesAndSums(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.pass(25 * 240)
		require.Equal(t, steady, b.report("", "a").Guests["a"].Use)
		require.Len(t, b.report("", "a").Guests, 1)
		for value := range usage.Values {
			require.Equal(t, strings.Repeat("1", 240), b.graph("1h", value, "a"))
			require.Equal(t, strings.Repeat("2", 288), b.graph("24h", value, "a", "b", "unknown"))
			require.Equal(t, strings.Repeat("2", 26), b.graph("30d", value), "the host")
		}
		require.FileExists(t, b.file, "it is saved every hour")
	})
}

func TestStoppedRebootedAndDeleted(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		boot := func() { b.started["a"] = time.Now() }
		b.pass(2)
		b.pass(2, boot)
		b.pass(2, func() { clear(b.started) })
		require.Empty(t, b.report("", "a").Guests)
		b.Keep(map[structs.InstanceID]*driver.InstanceStatus{"a": {}})
		b.pass(1, boot)
		b.pass(2, boot) // its counters are as high as before
		b.Keep(nil)
		require.Equal(t, "11.1....1", b.graph("1h", usage.CPU, "a"))
		require.Equal(t, "1", b.graph("24h", usage.CPU, "a"), "gaps do not lower a mean")
		require.Empty(t, b.graph("1h", usage.CPU, "b"))
	})
}

func TestDeferredDetails(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.pass(1)
		b.pass(1, func() { b.deferred = true })
		require.Equal(t, steady, b.report("", "a").Guests["a"].Use)
		b.pass(2)
		outdated := usage.Gap()
		outdated[usage.CPU] = steady[usage.CPU]
		require.Equal(t, fmt.Sprint(outdated), fmt.Sprint(b.report("", "a").Guests["a"].Use))
		require.Equal(t, "1111", b.graph("1h", usage.CPU, "a"))
		require.Equal(t, "1...", b.graph("1h", usage.DiskWrites, "a"))
		b.pass(1, func() { b.deferred = false })
		require.Equal(t, "11111", b.graph("1h", usage.DiskWrites, "a"))
	})
}

func TestFailingDriver(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.pass(1)
		b.pass(2, func() { b.err = errors.New("no libvirtd") })
		require.Equal(t, map[string]string{usage.PartGuests: "no libvirtd"}, b.report("").Failures)
		b.pass(2, func() { b.hangs, b.err = true, nil })
		require.Contains(t, b.report("").Failures[usage.PartGuests], "deadline")
		b.pass(2, func() { b.hangs = false })
		require.Empty(t, b.report("").Failures)
		require.Equal(t, "2.....2", b.graph("1h", usage.CPU))
		require.Equal(t, 1, strings.Count(b.log.String(), "cannot record usage"))
	})
}

func TestDriversWithoutCounters(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.pass(1, func() { b.err = driver.ErrNotSupported })
		require.True(t, b.report("").Unsupported)
		require.Empty(t, b.report("").Failures)
		b.pass(12, func() { b.methods = []string{"Diagnostics"} })
		require.Equal(t, steady, b.report("", "a").Guests["a"].Use)
		require.Equal(t, "11111111.", b.graph("1h", usage.SentBytes, "a", "b"))
	})
}

func TestRestartsAndBadFiles(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.pass(2)
		b.stop()
		b.pass(2)
		b.start()
		b.pass(1)
		require.Equal(t, "11..1", b.graph("1h", usage.CPU, "a"))

		b.stop()
		data, err := os.ReadFile(b.file)
		require.NoError(t, err)
		data[len(data)/2] ^= 1
		require.NoError(t, os.WriteFile(b.file, data, 0o600))
		b.start()
		b.pass(1)
		require.Equal(t, "1", b.graph("1h", usage.CPU, "a"))
		require.Contains(t, b.log.String(), "beginning a new one")

		require.NoError(t, os.RemoveAll(filepath.Dir(b.file)))
		b.pass(240)
		require.Contains(t, b.report("").Failures, usage.PartHistory)
	})
}

func TestChangingDevices(t *testing.T) {
	t.Parallel()
	before := []usage.Device{{Device: "vda", Reads: 10}, {Device: "vdb", Reads: 10}}
	sum, _ := traffic(before, []usage.Device{{Device: "vda", Reads: 15}, {Device: "vdc", Reads: 99}})
	require.EqualValues(t, 5, sum.Reads)
	_, ok := traffic(before, []usage.Device{{Device: "vda", Reads: 99}, {Device: "vdb", Reads: 1}})
	require.False(t, ok, "a counter was reset")
}

func TestRingWhenTheClockJumps(t *testing.T) {
	t.Parallel()
	var r ring
	add := func(second int64, sample float32) string {
		r.add(usage.Range{Step: time.Second, Points: 3}, time.Unix(second, 0), sample)
		return fmt.Sprint(r.Means)
	}
	require.Equal(t, "[1]", add(100, 1))
	require.Equal(t, "[2]", add(100, 3))
	require.Equal(t, "[2 NaN 4]", add(102, 4))
	require.Equal(t, "[2 5]", add(101, 5))
	require.Equal(t, "[NaN NaN 6]", add(1e9, 6))
	require.Equal(t, "[7]", add(1, 7))
}

// BenchmarkSampler measures a round and a save with 200 guests whose rings are full. BenchmarkReadCounters in
// drivers/libvirt has the part of the driver.
func BenchmarkSampler(b *testing.B) {
	guests := &bed{started: map[string]time.Time{}}
	s := New(Config{File: filepath.Join(b.TempDir(), "usage")}, guests, hclog.NewNullLogger())
	for n := range 200 {
		id := fmt.Sprint(n)
		guests.started[id] = time.Now()
		for ago := 30 * 24 * time.Hour; ago > 0; ago -= max(usage.Interval, ago/720) {
			var p usage.Point
			for i := range p {
				p[i] = rand.Float32()
			}
			s.history.add(structs.InstanceID(id), time.Time{}, time.Now().Add(-ago), p)
		}
	}
	b.Run("round", func(b *testing.B) {
		for b.Loop() {
			s.sampleGuests(b.Context())
		}
		var memory runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&memory)
		b.ReportMetric(float64(memory.HeapInuse)/(1<<20), "heap-MiB")
	})
	b.Run("save", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			require.NoError(b, s.save())
		}
	})
}
