package clock

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const day = 24 * time.Hour

// machine has a wall clock that is wrong by skew.
type machine struct{ skew time.Duration }

func (m *machine) now() time.Time { return time.Now().Add(m.skew) }

func trusted(g *Guard) bool {
	now, ok := g.Trusted()
	return ok && now.Equal(g.Now())
}

func TestStepHoldsUntilTheClockIsRight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var m machine
		g := New(m.now, "")
		time.Sleep(100 * day)
		require.True(t, trusted(g))
		for _, m.skew = range []time.Duration{40 * day, -40 * day, MaxStep + time.Second} {
			now, ok := g.Trusted()
			require.False(t, ok)
			require.Zero(t, now)
			require.Equal(t, m.skew, g.Status().Step)
			require.WithinDuration(t, time.Now().Add(max(m.skew, 0)), g.Stamp(), 0)
		}
		m.skew = time.Minute
		require.True(t, trusted(g))
	})
}

func TestHoldEndsByItselfOrByAnOperator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var m machine
		g := New(m.now, "")
		m.skew = 3 * day
		require.Equal(t, 3*day, g.Status().Left)
		time.Sleep(3*day - time.Second)
		require.False(t, trusted(g))
		time.Sleep(time.Second)
		require.True(t, trusted(g))

		m.skew = 50 * day
		require.False(t, trusted(g))
		g.Accept()
		require.True(t, trusted(g))
	})
}

func TestRestartsKeepTheHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var m machine
		file := filepath.Join(t.TempDir(), File)
		require.NoError(t, New(m.now, file).Record())
		for range 10 { // short outages do not add up
			time.Sleep(MaxStep / 2)
			g := New(m.now, file)
			require.True(t, trusted(g))
			require.NoError(t, g.Record())
		}
		m.skew = 40 * day
		for range 2 {
			g := New(m.now, file)
			require.Equal(t, 40*day, g.Status().Step)
			require.NoError(t, g.Record())
		}
		m.skew = 0
		require.True(t, trusted(New(m.now, file)))
	})
}

func TestOtherServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var m machine
		a, b := New(m.now, ""), New(m.now, "")
		a.Compare([]Status{b.Status()}, 0)
		b.Compare([]Status{a.Status()}, 0)

		before := b.Status()
		m.skew = 40 * day
		a.Compare([]Status{before}, 0)
		require.False(t, trusted(a), "an answer from before the step")

		joined := New(m.now, "")
		a.Compare([]Status{b.Status(), joined.Status()}, 0)
		joined.Compare([]Status{a.Status(), b.Status()}, 0)
		require.False(t, trusted(a), "all clocks have jumped")
		require.False(t, trusted(joined), "a new server takes the hold")

		b.Accept()
		a.Compare([]Status{joined.Status(), b.Status()}, 0)
		require.True(t, trusted(a))

		a.Compare(nil, -time.Minute)
		require.False(t, trusted(a), "behind the majority")
		require.Equal(t, time.Minute, a.Stamp().Sub(a.Now()))
	})
}

func TestFutureCountsForNothing(t *testing.T) {
	t.Parallel()
	now := time.Now()
	require.Zero(t, Past(now.Add(3*day), now))
	require.Equal(t, now.Add(time.Second), Past(now.Add(time.Second), now))
	require.Equal(t, now.Add(-day), Past(now.Add(-day), now))
}

func TestHoldOfShortAges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var m machine
		g := New(m.now, "")
		for _, m.skew = range []time.Duration{40 * day, 80 * day} {
			_, ok := g.TrustedFor(day)
			require.False(t, ok)
			time.Sleep(day)
			_, ok = g.TrustedFor(day)
			require.True(t, ok)
			require.False(t, trusted(g))
		}
	})
}

func TestNewServerTakesTheTimeOfTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := New(nil, "")
		old.Accept()
		m := machine{skew: 40 * day}
		a, b := New(m.now, ""), New(m.now, "")
		a.Compare([]Status{old.Status(), b.Status()}, 0)
		b.Compare([]Status{a.Status(), old.Status()}, 0)
		a.Compare([]Status{b.Status()}, 0)
		require.Equal(t, 40*day, a.Status().Step, "the new servers are the majority, and the old one has left")
		require.False(t, trusted(b))
		m.skew = 0
		require.True(t, trusted(a))
		require.True(t, trusted(b))
	})
}
