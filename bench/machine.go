package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// processorTime returns the time that a process has run, in user and kernel mode.
func processorTime(pid int) time.Duration {
	const tick = 10 * time.Millisecond
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(fields[11])
	kernel, _ := strconv.Atoi(fields[12])
	return time.Duration(user+kernel) * tick
}

// children returns the processes that a process has started.
func children(parent int) (pids []int) {
	all, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, status := range all {
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(status)))
		if err == nil && field(status, "PPid:") == parent {
			pids = append(pids, pid)
		}
	}
	return pids
}

func residentMiB(pid int) int { return field(fmt.Sprintf("/proc/%d/status", pid), "VmRSS:") / 1024 }

func field(path, name string) int {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			n, _ := strconv.Atoi(strings.Fields(rest)[0])
			return n
		}
	}
	return 0
}

func describeMachine(w io.Writer) {
	model := "unknown processor"
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(b)) {
			if rest, ok := strings.CutPrefix(line, "model name\t: "); ok {
				model = strings.TrimSpace(rest)
				break
			}
		}
	}
	mem := field("/proc/meminfo", "MemTotal:") / 1024 / 1024
	_, _ = fmt.Fprintf(w, "machine: %d cores, %s, %d GiB, %s\n", runtime.NumCPU(), model, mem, runtime.Version())
}
