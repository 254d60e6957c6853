// Package sampler measures a host and its guests, and keeps their history for a month.
package sampler

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Config configures a Sampler.
type Config struct {
	File string // keeps the history; "" for none
	// Machine measures the host. If it is nil, the host's values are the sums over its guests.
	Machine func() (*usage.Sample, error)
}

// Sampler measures one host. Its methods may be called concurrently.
type Sampler struct {
	cfg    Config
	driver driver.Driver
	logger hclog.Logger

	mu           sync.Mutex
	host, guests round
	history      history
	failures     map[string]string // by part
	unsupported  bool
}

// hostKey stands for the host among the ids of its guests.
const hostKey structs.InstanceID = ""

type samples = map[structs.InstanceID]*usage.Sample

// round has the samples that were taken together.
type round struct {
	began   time.Time
	period  time.Duration // until the next round
	samples samples
}

// current returns a sample, or nil if the next round is overdue.
func (r *round) current(id structs.InstanceID) *usage.Sample {
	if time.Since(r.began) > 2*r.period {
		return nil
	}
	return r.samples[id]
}

// New returns a sampler with the saved history.
func New(cfg Config, d driver.Driver, logger hclog.Logger) *Sampler {
	s := &Sampler{cfg: cfg, driver: d, logger: logger, history: history{}, failures: map[string]string{}}
	if err := s.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		logger.Warn("cannot read the history of usage, beginning a new one", "file", cfg.File, "error", err)
	}
	return s
}

// Run samples until ctx ends. It saves the history every hour, and before it returns.
func (s *Sampler) Run(ctx context.Context) {
	// Each part has its goroutine, so that a driver or a disk that hangs does not stop the others.
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { repeat(ctx, s.sampleGuests) })
	if s.cfg.Machine != nil {
		wg.Go(func() { repeat(ctx, s.sampleMachine) })
	}
	for running := s.cfg.File != ""; running; {
		running = wait.Sleep(ctx, time.Hour)
		s.note(usage.PartHistory, s.save())
	}
}

// repeat calls sample at once, and then a second into each of the periods that it returns. So no step of the history
// is missed, and all hosts of a job measure the same times.
func repeat(ctx context.Context, sample func(context.Context) time.Duration) {
	for {
		period := sample(ctx)
		next := time.Now().Truncate(period).Add(period + time.Second)
		if !wait.Sleep(ctx, time.Until(next)) {
			return
		}
	}
}

// note records the result of a part, and logs when it begins or ceases to fail.
func (s *Sampler) note(part string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, failed := s.failures[part]
	delete(s.failures, part)
	if err != nil {
		s.failures[part] = err.Error()
	}
	if err != nil && !failed {
		s.logger.Warn("cannot record usage", "part", part, "error", err)
	} else if err == nil && failed {
		s.logger.Info("recording usage again", "part", part)
	}
}

func (s *Sampler) sampleMachine(context.Context) time.Duration {
	r := round{began: time.Now(), period: usage.Interval}
	sample, err := s.cfg.Machine()
	if err == nil {
		r.samples = samples{hostKey: sample}
	}
	s.note(usage.PartMachine, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.record(&s.host, r)
	return r.period
}

func (s *Sampler) sampleGuests(ctx context.Context) time.Duration {
	r := round{began: time.Now(), period: usage.Interval}
	var err error
	r.samples, err = s.readCounters(ctx)
	if errors.Is(err, driver.ErrNotSupported) {
		r.period = diagnosticsPeriod
		r.samples, err = s.readDiagnostics(ctx)
	}
	unsupported := errors.Is(err, driver.ErrNotSupported)
	if unsupported {
		s.note(usage.PartGuests, nil)
	} else if ctx.Err() == nil {
		s.note(usage.PartGuests, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsupported = unsupported
	s.record(&s.guests, r)
	if s.cfg.Machine == nil {
		sum := usage.Gap()
		if err == nil && len(r.samples) == 0 {
			sum = usage.Point{}
		}
		for _, guest := range r.samples {
			sum.Add(guest.Use)
		}
		s.history.add(hostKey, s.host.began, r.began, sum)
		s.host = r
		s.host.samples = samples{hostKey: {Use: sum}}
	}
	return r.period
}

// record completes the samples of next, adds them to the history, and makes next the last round.
func (s *Sampler) record(last *round, next round) {
	for id, sample := range next.samples {
		before := last.current(id)
		if before == nil || sample.StartedAt > structs.TimeOf(before.At) {
			before = &usage.Sample{Use: usage.Gap()}
		}
		cpu := usage.Gap()
		if before.CPUTime > 0 && sample.CPUTime >= before.CPUTime {
			cpu[usage.CPU] = float32(sample.CPUTime-before.CPUTime) / float32(sample.At.Sub(before.At))
		}
		s.history.add(id, before.At, sample.At, cpu)
		if sample.DetailsAt.IsZero() { // the driver has deferred them
			sample.DetailsAt, sample.MemoryBytes = before.DetailsAt, before.MemoryBytes
			sample.Disks, sample.NICs = before.Disks, before.NICs
			sample.Use = usage.Gap()
			if sample.At.Sub(before.DetailsAt) < 2*next.period { // older values would pass for present ones
				sample.Use = before.Use
			}
		} else {
			sample.Use = detailsBetween(before, sample)
			s.history.add(id, before.DetailsAt, sample.DetailsAt, sample.Use)
		}
		sample.Use[usage.CPU] = cpu[usage.CPU]
	}
	*last = next
}

// detailsBetween returns all values but that of the processors.
func detailsBetween(before, after *usage.Sample) usage.Point {
	seconds := float32(after.DetailsAt.Sub(before.DetailsAt).Seconds())
	p := usage.Gap()
	if after.MemoryBytes > 0 {
		p[usage.Memory] = float32(after.MemoryBytes)
	}
	if disks, ok := traffic(before.Disks, after.Disks); ok {
		p[usage.DiskReadBytes] = float32(disks.ReadBytes) / seconds
		p[usage.DiskWriteBytes] = float32(disks.WriteBytes) / seconds
		p[usage.DiskReads] = float32(disks.Reads) / seconds
		p[usage.DiskWrites] = float32(disks.Writes) / seconds
	}
	if nics, ok := traffic(before.NICs, after.NICs); ok {
		p[usage.ReceivedBytes] = float32(nics.ReadBytes) / seconds
		p[usage.SentBytes] = float32(nics.WriteBytes) / seconds
	}
	return p
}

// traffic sums the growth of the devices that are in both lists. It fails without any, and after a reset of one.
func traffic(before, after []usage.Device) (sum usage.Device, ok bool) {
	for _, d := range after {
		i := slices.IndexFunc(before, func(old usage.Device) bool { return old.Device == d.Device })
		if i < 0 {
			continue
		}
		old := before[i]
		if d.ReadBytes < old.ReadBytes || d.WriteBytes < old.WriteBytes ||
			d.Reads < old.Reads || d.Writes < old.Writes {
			return sum, false
		}
		sum.ReadBytes += d.ReadBytes - old.ReadBytes
		sum.WriteBytes += d.WriteBytes - old.WriteBytes
		sum.Reads += d.Reads - old.Reads
		sum.Writes += d.Writes - old.Writes
		ok = true
	}
	return sum, ok
}

// Keep forgets all guests but the listed ones and those that run, which may be newer than the list.
func (s *Sampler) Keep(listed map[structs.InstanceID]*driver.InstanceStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.history {
		if id != hostKey && listed[id] == nil && s.guests.samples[id] == nil {
			delete(s.history, id)
		}
	}
}

// Report answers from memory, without a call to the driver.
func (s *Sampler) Report(q *usage.Query) *usage.Report {
	requested := func(sample *usage.Sample) *usage.Sample {
		if sample == nil || q.Counters {
			return sample
		}
		brief := *sample
		brief.Disks, brief.NICs = nil, nil
		return &brief
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	size := usage.Ranges[q.Range]
	r := &usage.Report{Host: requested(s.host.current(hostKey)), Guests: samples{}, GuestsOnly: s.cfg.Machine == nil,
		Unsupported: s.unsupported, Failures: maps.Clone(s.failures),
		History: slices.Repeat([]usage.Point{usage.Gap()}, size.Points)}
	ids := q.Instances
	if len(ids) == 0 {
		ids = []structs.InstanceID{hostKey}
	}
	for _, id := range ids {
		if sample := s.guests.current(id); sample != nil {
			r.Guests[id] = requested(sample)
		}
		if size.Points > 0 {
			s.history[id].addTo(r.History, q.Range, size.StepAt(q.End.Time()))
		}
	}
	return r
}
