package client

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// CPUMonitor measures the CPU and memory usage of a Linux machine. One goroutine at a time may use it.
type CPUMonitor struct {
	proc, sys string
	before    cpuTimes
}

// NewCPUMonitor returns a monitor. proc and sys are the mount points of procfs and sysfs.
func NewCPUMonitor(proc, sys string) *CPUMonitor { return &CPUMonitor{proc: proc, sys: sys} }

// cpuTimes has the CPU times since the start of the machine, in ticks.
type cpuTimes struct{ user, kernel, idle, iowait int64 }

func (t cpuTimes) sub(o cpuTimes) cpuTimes {
	return cpuTimes{t.user - o.user, t.kernel - o.kernel, t.idle - o.idle, t.iowait - o.iowait}
}

func (t cpuTimes) total() int64 { return t.user + t.kernel + t.idle + t.iowait }

// tick is the unit of /proc/stat in nanoseconds. USER_HZ is 100 on all architectures.
const tick = int64(time.Second) / 100

// parseStat parses the first line of /proc/stat: user, nice, system, idle, iowait, irq, softirq.
// The time of guests is part of user. Time that another hypervisor took from this machine (steal)
// is not counted.
func parseStat(text []byte) (cpuTimes, error) {
	line, _, _ := bytes.Cut(text, []byte{'\n'})
	fields := strings.Fields(string(line))
	if len(fields) < 8 || fields[0] != "cpu" {
		return cpuTimes{}, fmt.Errorf("invalid first line of /proc/stat: %q", line)
	}
	var n [7]int64
	for i := range n {
		v, err := strconv.ParseInt(fields[i+1], 10, 64)
		if err != nil {
			return cpuTimes{}, fmt.Errorf("/proc/stat: %w", err)
		}
		n[i] = v
	}
	return cpuTimes{user: n[0] + n[1], kernel: n[2] + n[5] + n[6], idle: n[3], iowait: n[4]}, nil
}

// nanoseconds converts ticks. The result is limited to the largest int64, which machines with many
// processors could exceed after years.
func nanoseconds(ticks int64) int64 {
	if ticks > math.MaxInt64/tick {
		return math.MaxInt64
	}
	return ticks * tick
}

// Measure returns the current CPU times, and their percentages since the previous call. In the
// first call, the percentages are those since the start of the machine.
func (m *CPUMonitor) Measure(now time.Time) (*instances.HostMetrics, error) {
	text, err := os.ReadFile(filepath.Join(m.proc, "stat"))
	if err != nil {
		return nil, err
	}
	t, err := parseStat(text)
	if err != nil {
		return nil, err
	}
	d := t.sub(m.before)
	m.before = t
	percent := func(part int64) int64 {
		if total := d.total(); total > 0 {
			return min(max(part*100/total, 0), 100) // the kernel's idle time can decrease slightly
		}
		return 0
	}
	used, _ := m.memory()
	return &instances.HostMetrics{At: structs.TimeOf(now), Source: "linux", UserTime: nanoseconds(t.user),
		KernelTime: nanoseconds(t.kernel),
		IdleTime:   nanoseconds(t.idle), IowaitTime: nanoseconds(t.iowait),
		UserPercent: percent(d.user), KernelPercent: percent(d.kernel), IdlePercent: percent(d.idle),
		IowaitPercent: percent(d.iowait),
		CPUPercent:    percent(d.user + d.kernel), Frequency: m.frequency(), MemoryUsedMiB: used >> 20}, nil
}

// memory returns the bytes of memory that are not available and all bytes, or 0 if they are unknown.
func (m *CPUMonitor) memory() (used, total int64) {
	fs, err := procfs.NewFS(m.proc)
	if err != nil {
		return 0, 0
	}
	info, err := fs.Meminfo()
	if err != nil || info.MemTotal == nil || info.MemAvailable == nil {
		return 0, 0
	}
	return max(int64(*info.MemTotal)-int64(*info.MemAvailable), 0) << 10, int64(*info.MemTotal) << 10
}

// frequency returns the frequency of the first processor in MHz, or 0 if it is unknown, as on some
// virtual machines.
func (m *CPUMonitor) frequency() int64 {
	text, err := os.ReadFile(filepath.Join(m.sys, "devices/system/cpu/cpu0/cpufreq/scaling_cur_freq"))
	if err == nil {
		if khz, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
			return khz / 1000
		}
	}
	if text, err = os.ReadFile(filepath.Join(m.proc, "cpuinfo")); err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if key, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "cpu MHz" {
			mhz, _ := strconv.ParseFloat(strings.TrimSpace(v), 64)
			return int64(mhz)
		}
	}
	return 0
}

// monitor schedules the measurements for heartbeats.
type monitor struct {
	every          time.Duration
	measured, sent time.Time // last measurement, and last one that reached a server
	failed         string    // last error, which is logged once
}

// measure returns the metrics for the next heartbeat, or nil if it is not time yet. If a heartbeat
// fails, the next one measures again.
func (c *Client) measure(m *monitor) *instances.HostMetrics {
	now := time.Now()
	if c.cfg.Metrics == nil || now.Sub(m.sent) < m.every {
		return nil
	}
	m.measured = now
	measured, err := c.cfg.Metrics(now)
	if err == nil {
		m.failed = ""
		return measured
	}
	if m.sent = now; m.failed != err.Error() {
		m.failed = err.Error()
		c.logger.Warn("cannot measure the CPU usage", "error", err)
	}
	return nil
}
