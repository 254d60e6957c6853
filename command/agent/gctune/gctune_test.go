package gctune

import (
	"runtime"
	"testing"
	"testing/fstest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

const mib, gib = 1 << 20, 1 << 30

func TestPolicy(t *testing.T) {
	t.Parallel()
	limited := Options{Limit: 16 * gib}
	for name, c := range map[string]struct {
		policy  policy
		live    int64
		percent int
		limit   int64
	}{
		"small heap":     {policy{Options: limited}, 32 * mib, 800, 16 * gib},
		"medium heap":    {policy{Options: limited}, 2 * gib, 200, 16 * gib},
		"large heap":     {policy{Options: limited}, 5 * gib, 100, 16 * gib},
		"near the limit": {policy{Options: limited}, 15 * gib, 100, 18 * gib},
		"percentage set": {policy{Options: Options{Percent: 50}}, 32 * mib, 50, unchanged},
		"GOGC":           {policy{Options: limited, envPercent: true}, gib, unchanged, 16 * gib},
		"GOMEMLIMIT":     {policy{Options: limited, envLimit: true}, 15 * gib, 100, unchanged},
	} {
		require.Equal(t, c.percent, c.policy.percent(heap{live: c.live}), name)
		require.Equal(t, c.limit, c.policy.limit(heap{live: c.live}), name)
	}
}

func TestDefaultLimit(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{}
	write := func(name, text string) { root[name] = &fstest.MapFile{Data: []byte(text)} }
	require.Zero(t, defaultLimit(root))
	write("proc/meminfo", "MemTotal:       10485760 kB\nMemFree: 1 kB\n")
	write("proc/self/cgroup", "4:memory:/old\n0::/system.slice/kilonova.service\n")
	write("sys/fs/cgroup/system.slice/kilonova.service/memory.max", "max\n")
	write("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")
	require.EqualValues(t, 8*gib, defaultLimit(root))
	write("sys/fs/cgroup/system.slice/memory.max", "5000\n")
	require.EqualValues(t, 4000, defaultLimit(root))
	write("sys/fs/cgroup/memory/old/memory.limit_in_bytes", "500\n")
	require.EqualValues(t, 400, defaultLimit(root))
}

// This test changes the settings of the process, so it is not parallel.
func TestTunerFollowsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	percent := func() int64 { return read("/gc/gogc:percent") }
	before := percent()
	tuner := Start(Options{Limit: 4 * gib}, hclog.NewNullLogger())
	require.Greater(t, percent(), int64(1000))
	require.EqualValues(t, 4*gib, read("/gc/gomemlimit:bytes"))

	state := make([]byte, 300*mib)
	require.Eventually(t, func() bool { runtime.GC(); return percent() == 200 }, testwait.Timeout, time.Millisecond)
	runtime.KeepAlive(state)
	require.Eventually(t, func() bool { runtime.GC(); return percent() > 1000 }, testwait.Timeout, time.Millisecond)
	tuner.Stop()
	require.Equal(t, before, percent())
}
