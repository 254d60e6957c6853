//go:build e2e

package e2e

import (
	"os/exec"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Every command, completion and driver runs the initializers of all packages.
func TestStartAllocatesLittle(t *testing.T) {
	t.Parallel()
	bin, err := binary()
	require.NoError(t, err)
	trace := bash(t, ".", "GODEBUG=inittrace=1 "+bin+" version 2>&1")
	total := 0
	for _, line := range regexp.MustCompile(`init \S*/kilonova/.* (\d+) bytes`).FindAllStringSubmatch(trace, -1) {
		bytes, err := strconv.Atoi(line[1])
		require.NoError(t, err)
		total += bytes
	}
	require.Positive(t, total)
	require.Less(t, total, 4<<20, "make large values at their first use:\n%s", trace)
}

// BenchmarkStart runs `kilonova version` in turn with the last release.
func BenchmarkStart(b *testing.B) {
	bin, err := binary()
	require.NoError(b, err)
	timed := func(program string) float64 {
		began := time.Now()
		require.NoError(b, exec.Command(program, "version").Run(), "want `make build/released/kilonova`")
		return time.Since(began).Seconds()
	}
	var present, released float64
	for b.Loop() {
		present += timed(bin)
		released += timed("../build/released/kilonova")
	}
	b.ReportMetric(present/released, "ratio")
}
