//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// sample has the use of resources by "OWNER UNIT".
type sample map[string]int

// noise is the growth by unit that does not count as a leak, even if it is more than a tenth of the value.
var noise = map[string]int{"heap-MiB": 4, "resident-MiB": 8, "goroutines": 10, "descriptors": 6, "disk-MiB": 16,
	"files": 10, "rpc-goroutines": 30}

// rpcFrame matches the goroutines of connections, whose number depends on the server that each host has chosen.
var rpcFrame = regexp.MustCompile(`nomadlike/rpc\.|yamux\.`)

// measure samples the processes that have run since the upgrade, and the disks of all machines.
func (s *soak) measure() sample {
	number := func(pattern string, text []byte) int {
		match := regexp.MustCompile(pattern).FindSubmatch(text)
		require.NotNil(s.t, match, "%s in %s", pattern, text)
		return int(must(strconv.ParseFloat(string(match[1]), 64)))
	}
	m := sample{}
	server, host := s.servers[0], s.clients[0]
	for name, pid := range map[string]int{"server": server.cmd.Process.Pid, "client": host.cmd.Process.Pid,
		"driver": host.pluginPIDs()[0]} {
		m[name+" descriptors"] = len(must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))))
		status := must(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))
		if name == "server" {
			// A server lets 256 MiB of garbage pile up before Go collects it (see gctune). Its resident memory
			// swings by that much, so only the peak shows a trend.
			m["server peak-MiB"] = number(`VmHWM:\s*(\d+)`, status) >> 10
		} else {
			m[name+" resident-MiB"] = number(`RssAnon:\s*(\d+)`, status) >> 10
		}
	}
	hostPath := "hosts/" + s.line("host status -t {{.id}} "+host.name)
	for name, path := range map[string]string{"server": "agent", "client": hostPath} {
		url := server.url() + "/v1/" + path + "/pprof/"
		stacks := must(s.cloud.send(http.MethodGet, url+"stacks", ""))
		s.save(fmt.Sprint(name, "-", s.round, ".stacks"), stacks)
		for stack := range bytes.SplitSeq(bytes.TrimSpace(stacks), []byte("\n\n")) {
			unit := "goroutines"
			if rpcFrame.Match(stack) {
				unit = "rpc-goroutines"
			}
			m[name+" "+unit] += number(`(\d+) @`, stack)
		}
		s.save(fmt.Sprint(name, "-", s.round, ".heap"), must(s.cloud.send(http.MethodGet, url+"heap", "")))
	}
	// The request for the heap profile above has run the garbage collector, so this metric is the live heap.
	metrics := must(s.cloud.send(http.MethodGet, server.url()+"/v1/metrics", ""))
	m["server heap-MiB"] = number(`\ngo_memstats_heap_alloc_bytes (\S+)`, metrics) >> 20
	dirs := map[string][]string{"backups": {s.target}}
	for _, a := range s.servers {
		dirs["servers"] = append(dirs["servers"], a.dir)
	}
	for _, a := range s.clients {
		dirs["hosts"] = append(dirs["hosts"], a.dir, a.state, a.virt.instances)
	}
	for name, paths := range dirs {
		// Two folders reach their limits only after the test: the audit log rotates, and the fencing record of a
		// deleted instance stays for a week. du fails if a file is deleted meanwhile, and still counts the others.
		options := []string{"-amxc", "--exclude=audit", "--exclude=state/fence"}
		sizes, _ := exec.Command("du", append(options, paths...)...).Output()
		s.save(fmt.Sprint(name, "-", s.round, ".du"), sizes)
		m[name+" disk-MiB"] = number(`(\d+)\ttotal\n$`, sizes)
		m[name+" files"] = countFiles(string(sizes))
	}
	return m
}

// countFiles counts the lines of du that are no folders, which stay when their files are gone.
func countFiles(sizes string) (n int) {
	for line := range strings.Lines(sizes) {
		_, path, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if info, err := os.Lstat(path); err == nil && !info.IsDir() {
			n++
		}
	}
	return n
}

// soakResults keeps what explains a failure: the profiles and files of each round, and the logs.
const soakResults = "../build/soak"

func (s *soak) save(name string, data []byte) {
	require.NoError(s.t, os.MkdirAll(soakResults, 0o755))
	require.NoError(s.t, os.WriteFile(filepath.Join(soakResults, name), data, 0o600))
}

// levelsOff compares the lowest values of the middle and the last third of the samples. Caches fill in the first
// third, and work in progress only adds to a value.
func levelsOff(samples []sample) (growth error) {
	third := len(samples) / 3
	if third == 0 {
		return fmt.Errorf("%d rounds show no trend (want a -soak that is long enough for 3)", len(samples))
	}
	for _, name := range slices.Sorted(maps.Keys(samples[0])) {
		var values []int
		for _, s := range samples {
			values = append(values, s[name])
		}
		middle := slices.Min(values[third : len(values)-third])
		last := slices.Min(values[len(values)-third:])
		_, unit, _ := strings.Cut(name, " ")
		if last > middle+max(middle/10, noise[unit]) {
			growth = errors.Join(growth, fmt.Errorf("%s grows: %v", name, values))
		}
	}
	return growth
}

func TestLevelsOff(t *testing.T) {
	t.Parallel()
	check := func(values ...int) error {
		var samples []sample
		for _, v := range values {
			samples = append(samples, sample{"server goroutines": v})
		}
		return levelsOff(samples)
	}
	require.NoError(t, check(20, 60, 100, 100, 103, 180))
	require.ErrorContains(t, check(100, 106, 112, 118, 124, 130), "server goroutines grows")
	require.ErrorContains(t, check(100, 100), "no trend")
}
