package agent

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

// The time between attempts to join doubles up to retry_interval.
func TestJoinIsTriedAgainSoon(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun, tries := time.Now(), []time.Duration{}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var joined atomic.Bool
		j := joiner{Gossip: config.Gossip{RetryJoin: []string{"a:1"}, RetryInterval: 30 * time.Second},
			logger: hclog.NewNullLogger(),
			lonely: func() bool { return !joined.Load() },
			join: func(addrs []string) (int, error) {
				require.Equal(t, []string{"a:1"}, addrs)
				if tries = append(tries, time.Since(begun)); len(tries) < 10 {
					return 0, errors.New("no answer")
				}
				joined.Store(true)
				return 1, nil
			}}
		ended := make(chan struct{})
		go func() { defer close(ended); j.run(ctx) }()
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		require.Len(t, tries, 10, "not asked again once it is in")
		for i, most := range []time.Duration{1, 2, 4, 8, 16, 30, 30, 30, 30} {
			most *= time.Second
			pause := tries[i+1] - tries[i]
			require.LessOrEqual(t, pause, most, "pause %d", i+1)
			require.GreaterOrEqual(t, pause, most*3/4, "pause %d", i+1)
		}
		require.Zero(t, tries[0])

		joined.Store(false) // all servers have left
		time.Sleep(31 * time.Second)
		synctest.Wait()
		require.Len(t, tries, 11)
		cancel()
		<-ended
	})
}

// A short retry_interval applies from the first attempt on, and retry_max_attempts ends the
// attempts.
func TestJoinGivesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun, tries := time.Now(), 0
		j := joiner{Gossip: config.Gossip{RetryInterval: 100 * time.Millisecond, RetryMax: 3},
			logger: hclog.NewNullLogger(),
			lonely: func() bool { return true }, join: func([]string) (int, error) {
				tries++
				return 0, errors.New("no answer")
			}}
		j.run(t.Context())
		require.Equal(t, 3, tries)
		require.LessOrEqual(t, time.Since(begun), 200*time.Millisecond)
	})
}

// Agents that start at the same moment wait for different times.
func TestJoinPausesDiffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := joiner{Gossip: config.Gossip{RetryInterval: 30 * time.Second, RetryMax: 2}, logger: hclog.NewNullLogger(),
			lonely: func() bool { return true }, join: func([]string) (int, error) { return 0, nil }}
		seen := map[time.Duration]bool{}
		for range 100 {
			begun := time.Now()
			j.run(t.Context())
			seen[time.Since(begun)] = true
		}
		require.Greater(t, len(seen), 50)
	})
}
