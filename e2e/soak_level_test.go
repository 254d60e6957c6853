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

// numberIn returns the number that the first group of a pattern matches.
func numberIn(t *testing.T, pattern string, text []byte) int {
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	require.NotNil(t, match, "%s in %s", pattern, text)
	return int(must(strconv.ParseFloat(string(match[1]), 64)))
}

// countHandles samples the descriptors and goroutines of the first server and the first host. It passes the stacks of
// the "server" and the "client" to save.
func (f *fleet) countHandles(save func(name string, stacks []byte)) sample {
	m := sample{}
	for name, pid := range f.firstProcesses() {
		m[name+" descriptors"] = len(must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))))
	}
	for name, url := range f.firstProfiles() {
		stacks := must(f.cloud.send(http.MethodGet, url+"stacks", ""))
		save(name, stacks)
		for stack := range bytes.SplitSeq(bytes.TrimSpace(stacks), []byte("\n\n")) {
			unit := "goroutines"
			if rpcFrame.Match(stack) {
				unit = "rpc-goroutines"
			}
			m[name+" "+unit] += numberIn(f.t, `(\d+) @`, stack)
		}
	}
	return m
}

// firstProcesses returns the pids of the first server, the first host's agent, and its driver.
func (f *fleet) firstProcesses() map[string]int {
	host := f.clients[0]
	return map[string]int{"server": f.servers[0].cmd.Process.Pid, "client": host.cmd.Process.Pid,
		"driver": host.pluginPIDs()[0]}
}

// firstProfiles returns the URLs below which the first server and the first host have their profiles.
func (f *fleet) firstProfiles() map[string]string {
	url, id := f.servers[0].url(), f.line("host status -t {{.id}} "+f.clients[0].name)
	return map[string]string{"server": url + "/v1/agent/pprof/", "client": url + "/v1/hosts/" + id + "/pprof/"}
}

// measure samples the processes that have run since the upgrade, and the disks of all machines.
func (s *soak) measure() sample {
	m := s.countHandles(func(name string, stacks []byte) { s.save(fmt.Sprint(name, "-", s.round, ".stacks"), stacks) })
	for name, pid := range s.firstProcesses() {
		status := must(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))
		if name == "server" {
			// A server lets 256 MiB of garbage pile up before Go collects it (see gctune). Its resident memory
			// swings by that much, so only the peak shows a trend.
			m["server peak-MiB"] = numberIn(s.t, `VmHWM:\s*(\d+)`, status) >> 10
		} else {
			m[name+" resident-MiB"] = numberIn(s.t, `RssAnon:\s*(\d+)`, status) >> 10
		}
	}
	for name, url := range s.firstProfiles() {
		s.save(fmt.Sprint(name, "-", s.round, ".heap"), must(s.cloud.send(http.MethodGet, url+"heap", "")))
	}
	// The request for the heap profile above has run the garbage collector, so this metric is the live heap.
	metrics := must(s.cloud.send(http.MethodGet, s.servers[0].url()+"/v1/metrics", ""))
	m["server heap-MiB"] = numberIn(s.t, `\ngo_memstats_heap_alloc_bytes (\S+)`, metrics) >> 20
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
		m[name+" disk-MiB"] = numberIn(s.t, `(\d+)\ttotal\n$`, sizes)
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
