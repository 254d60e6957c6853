package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
)

// The leader's state has a record that no log entry wrote. It must stop serving, stay stopped, and
// be rebuilt the way its message says.
func TestDivergedServerStops(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := newTestCluster(t, 3)
	wrong := c.leader()
	others := c.others(wrong)
	tx := wrong.store.Begin(0)
	tx.NextNum("damage")
	tx.Commit()
	require.Eventually(t, func() bool {
		_, _ = others[0].CheckState(ctx)
		return errors.Is(wrong.Health(ctx), errDiverged)
	}, testwait.Timeout, time.Second)
	_, err := wrong.Read(ctx)
	require.ErrorIs(t, err, errDiverged)
	require.ErrorIs(t, wrong.Synced(ctx), errDiverged)
	eventuallyFlavor(t, c.leaderAmong(others), "without-it")

	wrong.stop()
	dir := filepath.Join(wrong.dir, "raft")
	_, err = consensus.New(consensus.Config{DataDir: wrong.dir})
	require.ErrorContains(t, err, "differs from that of the majority")
	require.ErrorContains(t, err, "move "+dir+" away")
	require.NoError(t, os.RemoveAll(dir))
	wrong.startWith(options{}, c.join())
	for _, m := range c.members {
		m.awaitHealth()
	}
	c.requireEqualStates()
}

func TestLargeStatesAreCheckedLessOften(t *testing.T) {
	t.Parallel()
	for size, want := range map[int64][]int{1 << 20: {1, 2, 3, 4, 5, 6}, 1 << 30: {3, 6}} {
		var turns checkTurns
		var got []int
		for interval := range 7 {
			if turns.due(size) {
				got = append(got, interval)
			}
		}
		require.Equal(t, want, got)
	}
}
