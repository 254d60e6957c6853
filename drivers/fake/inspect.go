package fake

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/consolelog"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ConsoleOutput implements driver.Driver: what Nova's fake driver prints, and the guest's hostname
// before it.
func (d *Driver) ConsoleOutput(ctx context.Context, req *driver.ConsoleOutputRequest) (out []byte, err error) {
	err = d.read(ctx, "console_output", req.InstanceID, func(g *guest) error {
		out = fmt.Appendf(nil, "%s\nFAKE CONSOLE OUTPUT\nANOTHER\nLAST LINE", g.Hostname)
		out = consolelog.LastLines(out, req.Lines)
		return nil
	})
	return out, err
}

// Diagnostics implements driver.Driver: fixed figures, as many as the guest has processors, disks
// and interfaces.
func (d *Driver) Diagnostics(ctx context.Context, ref *driver.InstanceRef) (out *driver.Diagnostics, err error) {
	err = d.read(ctx, "diagnostics", ref.InstanceID, func(g *guest) error {
		if g.off() {
			return wrongState(g, "measured")
		}
		out = &driver.Diagnostics{State: "running", MemoryMaxMiB: g.MemoryMiB, MemoryUsedMiB: g.MemoryMiB / 2}
		if g.StartedAt != 0 {
			out.UptimeSeconds = int64(d.now().Sub(time.Unix(0, g.StartedAt)).Seconds())
		}
		for i := range g.VCPUs {
			out.CPUs = append(out.CPUs, driver.CPUTime{ID: i, Nanoseconds: 17_300_000_000, Percent: 15})
		}
		disk := driver.DiskStats{ReadBytes: 262144, ReadRequests: 112, WriteBytes: 5778432, WriteRequests: 488,
			ErrorsCount: 1}
		disk.Device = "vda"
		out.Disks = append(out.Disks, disk)
		for _, v := range g.Volumes {
			if device := g.device(v.ID); device != nil {
				disk.Device = device.Name
			}
			out.Disks = append(out.Disks, disk)
		}
		for _, nic := range g.Interfaces {
			out.NICs = append(out.NICs, driver.NICStats{
				MAC: nic.MAC, RxBytes: 2070139, RxPackets: 26701, RxErrors: 100, RxDrops: 200, RxRate: 300,
				TxBytes: 140208, TxPackets: 662, TxErrors: 400, TxDrops: 500, TxRate: 600,
			})
		}
		return nil
	})
	return out, err
}

// ReadCounters implements driver.CounterReader. The load of each guest swings around a mean that follows from
// its id, between 5 and 55 % of its processors.
func (d *Driver) ReadCounters(ctx context.Context) (out []driver.GuestCounters, err error) {
	err = d.do(ctx, "read_counters", "", func() error {
		for _, g := range d.guests {
			if g.State == stateDefined && !g.off() {
				out = append(out, g.counters(d.now()))
			}
		}
		return nil
	})
	return out, err
}

func (g *guest) counters(now time.Time) driver.GuestCounters {
	started := time.Unix(0, g.StartedAt)
	uptime := now.Sub(started).Seconds()
	mean := float64(5+crc32.ChecksumIEEE([]byte(g.ID))%51) / 100
	busy := mean * (uptime + 30*math.Sin(uptime/60)) // in seconds; it never falls
	device := func(name string, reads, writes, size float64) driver.DeviceCounters {
		return driver.DeviceCounters{Device: name, Reads: int64(busy * reads), ReadBytes: int64(busy * reads * size),
			Writes: int64(busy * writes), WriteBytes: int64(busy * writes * size)}
	}
	c := driver.GuestCounters{InstanceID: g.ID, StartedAt: started, MemoryBytes: g.MemoryMiB << 20 / 2,
		CPUTime: time.Duration(busy * float64(g.VCPUs) * float64(time.Second)),
		Disks:   []driver.DeviceCounters{device("vda", 40, 100, 16384)}}
	for _, nic := range g.Interfaces {
		c.NICs = append(c.NICs, device(nic.MAC, 200, 600, 1000))
	}
	return c
}

// VolumeUsage implements driver.Driver: zeros for every attached volume.
func (d *Driver) VolumeUsage(ctx context.Context) (out []*driver.VolumeUsage, err error) {
	err = d.do(ctx, "volume_usage", "", func() error {
		for _, g := range d.guests {
			for _, v := range g.Volumes {
				out = append(out, &driver.VolumeUsage{InstanceID: g.ID, VolumeID: v.ID})
			}
		}
		return nil
	})
	return out, err
}

// BackingFiles implements driver.Driver: the images' files, where the agent was made to fetch any.
func (d *Driver) BackingFiles(ctx context.Context, instanceID string) (out []string, err error) {
	err = d.do(ctx, "backing_files", "", func() error {
		for _, g := range d.guests {
			if g.Base != "" && (instanceID == "" || instanceID == g.ID) {
				out = append(out, g.Base)
			}
		}
		return nil
	})
	return out, err
}

// HostStats implements driver.Driver: fixed figures.
func (d *Driver) HostStats(ctx context.Context) (out *driver.HostStats, err error) {
	err = d.do(ctx, "host_stats", "", func() error {
		out = &driver.HostStats{
			KernelNanoseconds: 5_664_160_000_000, IdleNanoseconds: 1_592_705_190_000_000,
			UserNanoseconds: 26_728_850_000_000, IOWaitNanoseconds: 6_121_490_000_000,
			FrequencyMHz: 800, UptimeSeconds: 46664,
		}
		return nil
	})
	return out, err
}

// HostPower implements driver.Driver. Startup is for a host that lost power, and the only call that
// works then.
func (d *Driver) HostPower(ctx context.Context, action driver.HostPowerAction) error {
	switch action {
	case driver.HostPowerStartup:
		return d.Control(Control{Action: HostPowerOn})
	case driver.HostPowerShutdown, driver.HostPowerReboot:
	default:
		return invalid("host power action %q: startup, shutdown or reboot is right", action)
	}
	return d.do(ctx, "host_power", "", func() error {
		if err := d.losePowerLocked("the host was shut down"); err != nil {
			return err
		}
		if action == driver.HostPowerReboot {
			return d.healthLocked(true, true, "")
		}
		return nil
	})
}

// HostMaintenance implements driver.Driver.
func (d *Driver) HostMaintenance(ctx context.Context, on bool) error {
	return d.do(ctx, "host_maintenance", "", func() error {
		d.host.Maintenance = on
		return d.putHostLocked()
	})
}
