package event

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

type thing struct{ project, id string }

func thingKeys(e Event) (project, id string) { return e.Entity.(*thing).project, e.Entity.(*thing).id }

// newBroker returns a broker for the tables a and b.
func newBroker(least, most uint64) *Broker {
	return NewBroker(Config{Topics: []Topic{{Table: "a", Keys: thingKeys}, {Table: "b", Keys: thingKeys}},
		Unannounced: "cursors", History: time.Minute, MinEvents: least, MaxEvents: most})
}

func put(table, project, id string) state.Change {
	return state.Change{Table: table, After: &thing{project, id}}
}

func publish(b *Broker, index uint64, changes ...state.Change) { b.Publish(index, changes) }

// drain returns the index and id of the events that are there.
func drain(t *testing.T, s *Subscription) (got []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for {
		events, whole, err := s.Next(ctx)
		require.True(t, whole)
		if err != nil {
			return got
		}
		for _, e := range events {
			got = append(got, fmt.Sprint(e.Index, e.Entity.(*thing).id))
		}
	}
}

func TestEventFields(t *testing.T) {
	t.Parallel()
	b, old, now := newBroker(8, 8), &thing{}, &thing{id: "now"}
	publish(b, 2, state.Change{Table: "a", Before: old}, state.Change{Table: "b", Before: old, After: now})
	s, ok := b.Subscribe(0)
	require.True(t, ok)
	events, _, err := s.Next(t.Context())
	require.NoError(t, err)
	at := events[0].At
	require.Positive(t, at)
	require.Equal(t, []Event{{Index: 2, Table: "a", Deleted: true, Entity: old, Before: old, At: at},
		{Index: 2, Table: "b", Entity: now, Before: old, At: at}}, events)
}

func TestWantedEventsInOrder(t *testing.T) {
	t.Parallel()
	b := newBroker(100, 100)
	publish(b, 1, put("b", "p", "u"), put("a", "p", "v"), put("secrets", "p", "s"), put("b", "q", "w"))
	publish(b, 2, put("a", "q", "x"), put("b", "p", "y"))
	for want, wants := range map[string][]Want{
		"[1u 1v 1w 2x 2y]": nil,
		"[1v 2x]":          {{Table: "a"}},
		"[1u 1v 2y]":       {{Table: "a", Project: "p"}, {Table: "b", Project: "p"}},
		"[1w 2y]":          {{Table: "b", ID: "y"}, {Table: "b", Project: "q"}, {Table: "b", ID: "w"}},
		"[]":               {{Table: "b", Project: "q", ID: "y"}},
	} {
		s, _ := b.Subscribe(0, wants...)
		require.Equal(t, want, fmt.Sprint(drain(t, s)))
		require.EqualValues(t, 2, s.Bookmark())
	}
	s, _ := b.Subscribe(1)
	require.Equal(t, []string{"2x", "2y"}, drain(t, s))
	require.Panics(t, func() { b.Subscribe(0, Want{Table: "secrets"}) })
}

func TestLongHistoryComesInWholeCommits(t *testing.T) {
	t.Parallel()
	b := newBroker(1e6, 1e6)
	for i := range uint64(2000) {
		publish(b, i+1, put("a", "", ""), put("b", "", ""), put("a", "", ""))
	}
	s, _ := b.Subscribe(0)
	events, _, _ := s.Next(t.Context())
	require.Len(t, events, maxBatch+2)
	require.EqualValues(t, len(events)/3, s.Bookmark())
	require.Len(t, drain(t, s), 6000-len(events))
}

// A subscriber that is too slow, or begins before the oldest event, learns that it missed events.
func TestGapsAreReported(t *testing.T) {
	t.Parallel()
	b := newBroker(4, 4)
	slow, _ := b.Subscribe(0)
	for i := range uint64(blockSize + 4) {
		publish(b, i+1, put("a", "", ""))
	}
	_, ok, err := slow.Next(t.Context())
	require.NoError(t, err)
	require.False(t, ok)
	_, ok = b.Subscribe(blockSize)
	require.True(t, ok)
	rest, ok := b.Subscribe(blockSize - 1)
	require.False(t, ok)
	require.EqualValues(t, blockSize, rest.Bookmark())
	require.Len(t, drain(t, rest), 4, "the remaining events must be readable after a gap")
	quiet, ok := b.Subscribe(0, Want{Table: "b"})
	require.True(t, ok, "another table has lost nothing")

	b.Restored(200)
	require.EqualValues(t, 200, b.Newest())
	_, ok, _ = quiet.Next(t.Context())
	require.False(t, ok, "a restore must be a gap for every subscriber")
	_, ok = b.Subscribe(199, Want{Table: "b"})
	require.False(t, ok)
}

func TestWaitingSubscribers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(4, 4)
		mine, _ := b.Subscribe(0, Want{Table: "a", Project: "p"}, Want{Table: "b", ID: "x"})
		idle, _ := b.Subscribe(0, Want{Table: "a", Project: "idle"})
		var events []Event
		var idleErr error
		go func() { events, _, _ = mine.Next(t.Context()) }()
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _, _, idleErr = idle.Next(ctx) }()
		synctest.Wait()
		w := b.byName["a"].waiting[key{project: "p"}][0]
		for i := range uint64(1000) {
			publish(b, i+1, put("a", "other", "x"), put("b", "p", "y"))
		}
		require.False(t, w.done, "woken by events of others")
		publish(b, 1001, put("b", "q", "x"), put("a", "p", "z"))
		publish(b, 1002, put("secrets", "", ""))
		publish(b, 1003, put("cursors", "", ""))
		cancel()
		synctest.Wait()
		require.Len(t, events, 2, "the dropped events of others are no gap")
		require.ErrorIs(t, idleErr, context.Canceled)
		require.EqualValues(t, 1002, idle.Bookmark())
		_, ok := b.Subscribe(idle.Bookmark(), Want{Table: "a", Project: "idle"})
		require.True(t, ok)
		require.Empty(t, b.byName["a"].waiting)
		require.Empty(t, b.byName["b"].waiting)

		go func() { _, ok, _ = idle.Next(t.Context()) }()
		synctest.Wait()
		b.Restored(2000)
		synctest.Wait()
		require.False(t, ok)
	})
}

func TestHistoryOfOneMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(100, 1_500_000)
		go b.Run(t.Context())
		commit := make([]state.Change, 2000) // 1,000 creates per second with 20 events each
		for i := range commit {
			commit[i] = put("a", "", "")
		}
		const last = 900
		for i := range uint64(last) {
			time.Sleep(100 * time.Millisecond)
			b.Publish(i+1, commit)
		}
		_, ok := b.Subscribe(last - 601)
		require.True(t, ok, "60 s ago")
		_, ok = b.Subscribe(last - 610)
		require.False(t, ok, "61 s ago")

		entity := &thing{id: "old"}
		freed := weak.Make(entity)
		publish(b, last+1, state.Change{Table: "b", After: entity})
		b.Publish(last+2, commit[:100])
		time.Sleep(time.Minute + expirePeriod + time.Second)
		synctest.Wait()
		runtime.GC()
		require.Nil(t, freed.Value(), "an old event is freed without a commit")
		require.LessOrEqual(t, len(b.byName["a"].blocks), 3)
		s, ok := b.Subscribe(last + 1)
		require.True(t, ok)
		require.Len(t, drain(t, s), 100, "the newest events stay")
	})
}

// BenchmarkPublish publishes commits like those of a create while subscribers wait for other events.
func BenchmarkPublish(b *testing.B) {
	for _, idle := range []int{0, 200, 10000} {
		b.Run(fmt.Sprint("idle=", idle), func(b *testing.B) {
			broker := newBroker(16384, 16384)
			ctx, cancel := context.WithCancel(b.Context())
			var wg sync.WaitGroup
			for i := range idle {
				s, _ := broker.Subscribe(0, Want{Table: "a", Project: fmt.Sprint(i)}, Want{Table: "b"})
				wg.Go(func() { _, _, _ = s.Next(ctx) })
			}
			for waiting := 0; waiting < idle; runtime.Gosched() {
				broker.mu.Lock()
				waiting = len(broker.byName["a"].waiting)
				broker.mu.Unlock()
			}
			var commit []state.Change
			for range 16 {
				commit = append(commit, put("a", "busy", "id"))
			}
			for index := uint64(1); b.Loop(); index++ {
				broker.Publish(index, commit)
			}
			cancel()
			wg.Wait()
		})
	}
}

func TestLargeEntitiesShortenTheHistory(t *testing.T) {
	t.Parallel()
	const size, fit, written = 10_000, 4000, 20_000
	b := NewBroker(Config{Topics: []Topic{{Table: "a"}, {Table: "b"}}, History: time.Hour, MinEvents: written,
		MaxEvents: written, MaxBytes: fit * size})
	large := &struct{ Data []byte }{make([]byte, size)}
	for index := range uint64(written) {
		publish(b, index+1, state.Change{Table: []string{"a", "b"}[index%2], After: large})
	}
	_, whole := b.Subscribe(written - fit/4)
	require.True(t, whole, "the newest events are kept")
	_, whole = b.Subscribe(written - fit*4)
	require.False(t, whole, "the oldest are dropped")
}
