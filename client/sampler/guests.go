package sampler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	// diagnosticsPeriod is the time between the rounds of a driver that needs a call for each guest.
	diagnosticsPeriod = time.Minute
	diagnosticsAtOnce = 4
	// roundMargin ends a round in time for the next one.
	roundMargin = 2 * time.Second
)

func (s *Sampler) readCounters(ctx context.Context) (samples, error) {
	reader, ok := s.driver.(driver.CounterReader)
	if !ok {
		return nil, driver.ErrNotSupported
	}
	ctx, cancel := context.WithTimeout(ctx, usage.Interval-roundMargin)
	defer cancel()
	guests, err := reader.ReadCounters(ctx)
	all := samples{}
	for _, g := range guests {
		sample := &usage.Sample{At: time.Now(), StartedAt: structs.TimeOf(g.StartedAt),
			CPUTime: g.CPUTime, MemoryBytes: g.MemoryBytes, Disks: devices(g.Disks), NICs: devices(g.NICs)}
		if !g.Deferred {
			sample.DetailsAt = sample.At
		}
		all[structs.InstanceID(g.InstanceID)] = sample
	}
	return all, err
}

func devices(counters []driver.DeviceCounters) (all []usage.Device) {
	for _, c := range counters {
		all = append(all, usage.Device(c))
	}
	return all
}

// readDiagnostics returns the samples that it got, also with an error.
func (s *Sampler) readDiagnostics(ctx context.Context) (samples, error) {
	ctx, cancel := context.WithTimeout(ctx, diagnosticsPeriod-roundMargin)
	defer cancel()
	caps, err := s.driver.Capabilities(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(caps.Methods, "Diagnostics") {
		return nil, driver.ErrNotSupported
	}
	guests, err := s.driver.List(ctx)
	if err != nil {
		return nil, err
	}
	all := samples{}
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(diagnosticsAtOnce)
	for _, g := range guests {
		if g.Power != driver.PowerRunning && g.Power != driver.PowerPaused {
			continue
		}
		calls.Go(func() error {
			d, err := s.driver.Diagnostics(ctx, &driver.InstanceRef{InstanceID: g.InstanceID})
			if errors.Is(err, driver.ErrConflict) || errors.Is(err, driver.ErrNotFound) {
				return nil // it has stopped meanwhile
			} else if err != nil {
				return fmt.Errorf("instance %s: %w", g.InstanceID, err)
			}
			mu.Lock()
			defer mu.Unlock()
			all[structs.InstanceID(g.InstanceID)] = sampleOf(d)
			return nil
		})
	}
	return all, calls.Wait()
}

func sampleOf(d *driver.Diagnostics) *usage.Sample {
	s := &usage.Sample{At: time.Now(), DetailsAt: time.Now(), MemoryBytes: d.MemoryUsedMiB << 20}
	if d.UptimeSeconds > 0 {
		s.StartedAt = structs.TimeOf(s.At.Add(-time.Duration(d.UptimeSeconds) * time.Second))
	}
	for _, cpu := range d.CPUs {
		s.CPUTime += time.Duration(cpu.Nanoseconds)
	}
	for _, disk := range d.Disks {
		s.Disks = append(s.Disks, usage.Device{Device: disk.Device, ReadBytes: disk.ReadBytes, Reads: disk.ReadRequests,
			WriteBytes: disk.WriteBytes, Writes: disk.WriteRequests})
	}
	for _, nic := range d.NICs {
		s.NICs = append(s.NICs, usage.Device{Device: nic.MAC, ReadBytes: nic.RxBytes, Reads: nic.RxPackets,
			WriteBytes: nic.TxBytes, Writes: nic.TxPackets})
	}
	return s
}
