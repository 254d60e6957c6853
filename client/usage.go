package client

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
)

// usage serves Client.Usage.
func (c *Client) usage(_ context.Context, q *usage.Query) (*usage.Report, error) {
	h, err := c.hostOf(q.HostID)
	if err != nil {
		return nil, err
	}
	if h.sampler == nil {
		return &usage.Report{Unsupported: true}, nil
	}
	return h.sampler.Report(q), nil
}

// Sample returns the counters of the machine. It counts the same processor time and memory as Measure.
func (m *CPUMonitor) Sample() (*usage.Sample, error) {
	proc, err := procfs.NewFS(m.proc)
	if err != nil {
		return nil, err
	}
	stat, err := proc.Stat()
	if err != nil {
		return nil, err
	}
	t := stat.CPUTotal
	s := &usage.Sample{At: time.Now(), StartedAt: structs.TimeOf(time.Unix(int64(stat.BootTime), 0)),
		CPUTime: time.Duration((t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ) * float64(time.Second)),
		CPUs:    int64(len(stat.CPU)), Disks: m.disks(), NICs: m.interfaces(proc)}
	s.DetailsAt = s.At
	s.MemoryBytes, s.MemoryTotalBytes = m.memory()
	return s, nil
}

func (m *CPUMonitor) inSysfs(path string) bool {
	_, err := os.Lstat(filepath.Join(m.sys, path))
	return err == nil
}

// disks returns the physical disks, if the machine shows any. Partitions, RAID, LVM and the paths to an NVMe disk,
// which have no file dev, would count their traffic again.
func (m *CPUMonitor) disks() (physical []usage.Device) {
	const sector = 512
	fs, err := blockdevice.NewFS(m.proc, m.sys)
	if err != nil {
		return nil
	}
	all, _ := fs.ProcDiskstats()
	for _, d := range all {
		if m.inSysfs("block/"+d.DeviceName+"/device") && m.inSysfs("block/"+d.DeviceName+"/dev") {
			physical = append(physical, usage.Device{Device: d.DeviceName, Reads: int64(d.ReadIOs),
				Writes: int64(d.WriteIOs), ReadBytes: int64(d.ReadSectors) * sector,
				WriteBytes: int64(d.WriteSectors) * sector})
		}
	}
	return physical
}

// interfaces returns the physical interfaces, because taps, bridges and bonds would count their traffic again. In
// a container, which has none, it returns all but the loopback.
func (m *CPUMonitor) interfaces(proc procfs.FS) (all []usage.Device) {
	counters, _ := proc.NetDev()
	delete(counters, "lo")
	for name, c := range counters {
		all = append(all, usage.Device{Device: name, ReadBytes: int64(c.RxBytes), Reads: int64(c.RxPackets),
			WriteBytes: int64(c.TxBytes), Writes: int64(c.TxPackets)})
	}
	physical := slices.DeleteFunc(slices.Clone(all), func(d usage.Device) bool {
		return !m.inSysfs("class/net/" + d.Device + "/device")
	})
	if len(physical) == 0 {
		return all
	}
	return physical
}
