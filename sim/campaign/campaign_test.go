//go:build sim

package campaign

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

var simulator Simulator

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "kilonova-sim-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	if simulator, err = Build(context.Background(), dir); err != nil {
		panic(err)
	}
	m.Run()
}

func TestSeedsKeepTheInvariants(t *testing.T) {
	t.Parallel()
	// A simulation in which nothing happens would keep all invariants, too.
	missing := map[string]bool{"lost a write that was not synced": true, "is down, epoch": true,
		"Quota exceeded": true, "succeeded: step arrive": true, "succeeded: step return": true,
		"succeeded: step unplug": true, "step fence": true, "undoing: step": true, "is off at": true,
		"of shop is successful": true, "slot pg-vm-0 is available": true, "is complete with": true,
		"its guest stays": true}
	seeds := uint64(200)
	if testing.Short() {
		seeds = 50
	}
	for r := range simulator.RunAll(t.Context(), 1, seeds) {
		if r.Err != nil {
			t.Errorf("%v\nRun `make sim SEED=%d` for the trace.", r.Err, r.Seed)
		}
		for text := range missing {
			if strings.Contains(r.Trace, text) {
				delete(missing, text)
			}
		}
	}
	require.Empty(t, missing, "no trace has these events")
}

// Without other faults, hung-disk requires a new leader within ten seconds.
func TestHungDiskIsLeftInTime(t *testing.T) {
	t.Parallel()
	for r := range simulator.RunAll(t.Context(), 1, 8, "-fault=hung-disk") {
		require.NoError(t, r.Err, "seed %d", r.Seed)
		require.Contains(t, r.Trace, "hangs for")
	}
}

// TestOneSeedGivesOneTrace compares traces with all logs. Their times count each turn of a goroutine.
func TestOneSeedGivesOneTrace(t *testing.T) {
	t.Parallel()
	for first := range simulator.RunAll(t.Context(), 1, 6, "-logs") {
		require.Contains(t, first.Trace, "entering leader state")
		// The long argument, which the next one overrides, changes the addresses of objects.
		second := simulator.Run(t.Context(), first.Seed, "-logs", "-fault="+strings.Repeat("x", 50_000), "-fault=")
		want, got := strings.Split(first.Trace, "\n"), strings.Split(second.Trace, "\n")
		for i := range min(len(want), len(got)) {
			require.Equal(t, want[i], got[i], "seed %d, line %d", first.Seed, i+1)
		}
	}
}

// A seed that fails must also fail for the developer who turns on the logs.
func TestLogsDoNotChangeTheRun(t *testing.T) {
	t.Parallel()
	for quiet := range simulator.RunAll(t.Context(), 1, 3) {
		withLogs := simulator.Run(t.Context(), quiet.Seed, "-logs")
		for line := range strings.Lines(quiet.Trace) {
			require.True(t, strings.Contains(withLogs.Trace, line), "seed %d lacks %s", quiet.Seed, line)
		}
	}
}

// The careless administrator finds what the old logic of jobs has lost.
func TestLossesOfJobsAreFound(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	requireFound(t, oldfault.DestroysFirst, "-careless", "^successor-possible:.*its image is gone")
	requireFound(t, oldfault.DestroysFirst, "-careless", "^successor-possible:.*no host is in its zone")
	requireFound(t, oldfault.RevertErases, "-careless", "^revert-keeps:")
}

// The ledger of contents finds what the old logic has lost without a user's request.
func TestLossesOfDataAreFound(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	requireFound(t, oldfault.EvacuationErases, "-fault=power-loss", "^data-reachable:")
	requireFound(t, oldfault.EvacuationErases, "-fault=power-loss", "^last-backup-stays:")
	requireFound(t, oldfault.RepairErases, "-jobs -fault=crash-loop", "^data-reachable:")
	requireFound(t, oldfault.TrustsAnyClock, "-jobs -fault=crash-loop,clocks-jump", "^data-reachable:")
}

// requireFound wants a seed that passes, and that has a violation which matches a pattern with an old fault.
func requireFound(t *testing.T, fault oldfault.Fault, flags, pattern string) {
	const seeds = 500
	want, args := regexp.MustCompile(pattern), strings.Fields(flags)
	for r := range simulator.RunAll(t.Context(), 1, seeds, append(args, fmt.Sprint("-old-fault=", fault))...) {
		if r.Err != nil && want.MatchString(r.Err.Error()) && simulator.Run(t.Context(), r.Seed, args...).Err == nil {
			t.Logf("seed %d: %v", r.Seed, r.Err)
			return
		}
	}
	t.Errorf("%d seeds did not find %s with %s", seeds, pattern, fault)
}

func TestOldFaultsAreFound(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for fault, invariants := range map[oldfault.Fault]string{
		oldfault.NoSelfFencing:    "one-running-guest",
		oldfault.EmptyDiskVotes:   "reads-never-go-back|no-write-lost|same-state",
		oldfault.StaleLeaderReads: "reads-never-go-back",
		oldfault.NewerGuestsLose:  "no-guest-lost",
		oldfault.RepeatedWrites:   "no-write-twice",
		oldfault.GroupsMissMoves:  "groups-keep-policy",
	} {
		t.Run(string(fault), func(t *testing.T) {
			kinds := "-fault="
			if fault == oldfault.NoSelfFencing {
				kinds += "isolation" // the mix of all kinds finds it, too, but can take a hundred seeds
			}
			requireFound(t, fault, kinds, "^("+invariants+"):")
		})
	}
}
