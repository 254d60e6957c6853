package notification

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// memory is a sink that records the display name in each notification.
type memory struct {
	name   string
	mu     sync.Mutex
	names  []string
	refuse func(name string) error // if set, returns the error of a delivery
}

func (m *memory) Name() string { return "memory." + m.name }
func (m *memory) Close()       {}
func (m *memory) Deliver(ctx context.Context, n *Notification) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	name := fmt.Sprint(n.Payload[keyData].(map[string]any)["display_name"])
	if m.refuse != nil {
		if err := m.refuse(name); err != nil {
			return err
		}
	}
	m.names = append(m.names, name)
	return nil
}

func (m *memory) got() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]string(nil), m.names...)
}

func (m *memory) set(refuse func(string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refuse = refuse
}

// renamed returns the names that renames(from, to) sets.
func renamed(from, to int) (names []string) {
	for i := from; i <= to; i++ {
		names = append(names, fmt.Sprintf("name-%d", i))
	}
	return names
}

func (w *harness) renames(from, to int) {
	for i := from; i <= to; i++ {
		w.rename(i)
	}
}

// runner returns a runner that sends instance.update to the sinks, with short delays.
func (w *harness) runner(log *bytes.Buffer, sinks ...Sink) *Runner {
	cfg := Config{Settings: w.settings, Logger: hclog.NewNullLogger(), CursorEvery: 2 * time.Millisecond,
		FirstRetry: time.Millisecond, LastRetry: 4 * time.Millisecond}
	if log != nil {
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
	}
	for _, s := range sinks {
		cfg.Routes = append(cfg.Routes, Route{Sink: s, Events: []string{"instance.update"}})
	}
	return NewRunner(cfg)
}

func eventually(t *testing.T, ok func() bool, what string) {
	t.Helper()
	require.Eventually(t, ok, 20*time.Second, time.Millisecond, what)
}

func (w *harness) cursor(s Sink) uint64 {
	if c := settings.GetNotificationCursor(w.core.Stale(), s.Name()); c != nil {
		return c.Index
	}
	return 0
}

func runIn(t *testing.T, r *Runner, core Core) (stop func()) {
	end := sync.OnceFunc(r.Start(t.Context(), core))
	t.Cleanup(end)
	return end
}

// TestResumesFromCursor changes leaders, with changes in between: nothing is lost or repeated.
func TestResumesFromCursor(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m"}
	stop := runIn(t, w.runner(nil, sink), w.core)
	w.renames(1, 20)
	eventually(t, func() bool { return len(sink.got()) == 20 }, "missing notifications")
	stop()
	require.NotZero(t, w.cursor(sink))
	w.renames(21, 40) // while there is no leader
	stop = runIn(t, w.runner(nil, sink), w.core)
	w.renames(41, 60)
	eventually(t, func() bool { return len(sink.got()) >= 60 }, "missing notifications")
	stop()
	require.Equal(t, renamed(1, 60), sink.got())
}

// TestAtLeastOnce restores an old cursor, as after a crash before the cursor was written:
// notifications are repeated, none is lost.
func TestAtLeastOnce(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m"}
	begin := w.core.Stale().Index()
	stop := runIn(t, w.runner(nil, sink), w.core)
	w.renames(1, 5)
	eventually(t, func() bool { return len(sink.got()) == 5 }, "missing notifications")
	stop()
	w.core.Write(func(tx *state.Txn) {
		settings.PutNotificationCursor(tx, &settings.NotificationCursor{Sink: sink.Name(), Index: begin})
	})
	stop = runIn(t, w.runner(nil, sink), w.core)
	w.renames(6, 7)
	eventually(t, func() bool { return len(sink.got()) == 12 }, "missing notifications")
	stop()
	require.Equal(t, append(renamed(1, 5), renamed(1, 7)...), sink.got())
}

// replayed is a core whose change stream was rebuilt in other batches.
type replayed struct {
	*coretest.Core
	events *event.Broker
}

func (r replayed) Events() *event.Broker { return r.events }

// TestReplaySkipsEntriesBeforeCursor: a restarted server applies many entries in one batch. Those
// before the cursor must not be delivered again.
func TestReplaySkipsEntriesBeforeCursor(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m"}
	stop := runIn(t, w.runner(nil, sink), w.core)
	w.renames(1, 3)
	eventually(t, func() bool { return len(sink.got()) == 3 }, "notification not delivered")
	stop()
	w.renames(4, 6)
	w.collect()
	again := replayed{w.core, event.NewBroker(nomadlike.EventConfig())}
	var batch []state.Change
	for _, e := range slices.Concat(w.commits...) {
		batch = append(batch, state.Change{Table: e.Table, Before: e.Before, After: e.Entity})
	}
	again.events.Publish(w.core.Stale().Index(), batch)
	stop = runIn(t, w.runner(nil, sink), again)
	eventually(t, func() bool { l := sink.got(); return l[len(l)-1] == "name-6" }, "notification not delivered")
	stop()
	require.Equal(t, renamed(1, 6), sink.got())
}

// TestIdleClusterWritesNoCursors: a cursor write is a change as well. If it moved the cursor, an
// idle cluster would write forever.
func TestIdleClusterWritesNoCursors(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m"}
	r := w.runner(nil, sink)
	runIn(t, r, w.core)
	w.renames(1, 3)
	last := instances.GetInstance(w.core.Stale(), w.id).ModifyIndex
	eventually(t, func() bool { return w.cursor(sink) == last }, "the cursor does not reach the last rename")
	require.Equal(t, last, w.core.Events().Newest(), "the write of the cursor has advanced the bookmark")
	require.Equal(t, last, r.workers[0].settled.Load())

	w.core.Write(func(tx *state.Txn) { tx.NextNum("no topic") })
	eventually(t, func() bool { return w.cursor(sink) > last }, "the cursor does not pass other changes")
}

// TestSlowSinkBlocksNoOther: a failing sink delays neither commits nor other sinks, and receives
// everything in order when it recovers.
func TestSlowSinkBlocksNoOther(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	dead, live := &memory{name: "dead"}, &memory{name: "live"}
	dead.set(func(string) error { return errors.New("down") })
	r := w.runner(nil, dead, live)
	runIn(t, r, w.core)
	w.renames(1, 1)
	eventually(t, func() bool { return r.workers[0].failed.Load() > 0 }, "no failure is counted")
	w.renames(2, 50)
	eventually(t, func() bool { return len(live.got()) == 50 }, "the healthy sink is blocked")
	require.Empty(t, dead.got())
	eventually(t, func() bool { return r.workers[0].lag() >= 50 && r.workers[1].lag() == 0 }, "wrong lag")
	require.Less(t, w.cursor(dead), instances.GetInstance(w.core.Stale(), w.id).ModifyIndex)
	dead.set(nil)
	eventually(t, func() bool { return len(dead.got()) == 50 }, "the recovered sink misses notifications")
	require.Equal(t, renamed(1, 50), dead.got())
	registry := prometheus.NewPedanticRegistry()
	must(t, registry.Register(r.Collector()))
	families, err := registry.Gather()
	must(t, err)
	counted := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			counted[f.GetName()+" "+m.GetLabel()[0].GetValue()] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	require.Equal(t, 50.0, counted["kilonova_notifications_delivered_total memory.live"])
	require.Positive(t, counted["kilonova_notifications_failures_total memory.dead"])
	require.Len(t, counted, 10)
}

// TestRefusedNotificationIsDropped: a notification that the sink refuses for good is counted and
// does not block the next one.
func TestRefusedNotificationIsDropped(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m", refuse: func(name string) error {
		if name == "name-2" {
			return fmt.Errorf("%w: poison", ErrRefused)
		}
		return nil
	}}
	var log bytes.Buffer
	r := w.runner(&log, sink)
	stop := runIn(t, r, w.core)
	w.renames(1, 3)
	eventually(t, func() bool { return len(sink.got()) == 2 }, "the refused notification blocks the next one")
	stop()
	require.Equal(t, []string{"name-1", "name-3"}, sink.got())
	require.EqualValues(t, 1, r.workers[0].dropped.Load())
	require.Contains(t, log.String(), "poison")
}

// TestTranslatePanicIsDropped: a panic during translation must not end the server, because every
// following leader would panic too.
func TestTranslatePanicIsDropped(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m"}
	var log bytes.Buffer
	r := w.runner(&log, sink)
	stop := runIn(t, r, w.core)
	w.renames(1, 1)
	w.core.Events().Publish(w.core.Stale().Index()+1, []state.Change{
		{Table: "keypairs", After: (*instances.Keypair)(nil)}})
	w.core.Write(func(*state.Txn) {}) // uses up the index of the published change
	w.renames(2, 3)
	eventually(t, func() bool { return len(sink.got()) == 3 }, "no delivery after the skipped change")
	stop()
	require.EqualValues(t, 1, r.workers[0].dropped.Load())
	require.Contains(t, log.String(), "panic while building notifications")
}

// TestGapIsLogged: changes that left the stream before delivery are lost. The gap is logged and
// counted, and delivery continues after it.
func TestGapIsLogged(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m"}
	stop := runIn(t, w.runner(nil, sink), w.core)
	w.renames(1, 1)
	eventually(t, func() bool { return len(sink.got()) == 1 }, "notification not delivered")
	stop()
	w.renames(2, 4200) // more than the change stream of coretest keeps
	var log bytes.Buffer
	r := w.runner(&log, sink)
	stop = runIn(t, r, w.core)
	eventually(t, func() bool { l := sink.got(); return l[len(l)-1] == "name-4200" },
		"no delivery after the skipped change")
	stop()
	require.EqualValues(t, 1, r.workers[0].gaps.Load())
	require.Contains(t, log.String(), "notifications were lost")
	require.Less(t, len(sink.got()), 4200)
}

// TestOldCursorsAreDeleted keeps the cursors of configured sinks and of recently removed ones.
func TestOldCursorsAreDeleted(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	old := structs.TimeOf(time.Now().Add(-2 * cursorRetention))
	for sink, at := range map[string]structs.Time{
		"memory.old": old, "memory.m": old, "memory.young": structs.TimeOf(time.Now())} {
		_, err := settings.NotificationCursorSet.Propose(t.Context(), w.core, &settings.NotificationCursorSetRequest{
			Now: at, Cursors: []settings.NotificationCursor{{Sink: sink, Index: 1}}})
		must(t, err)
	}
	runIn(t, w.runner(nil, &memory{name: "m"}), w.core)
	eventually(t, func() bool { return settings.GetNotificationCursor(w.core.Stale(), "memory.old") == nil },
		"the old cursor is not deleted")
	require.NotNil(t, settings.GetNotificationCursor(w.core.Stale(), "memory.young"))
	require.NotNil(t, settings.GetNotificationCursor(w.core.Stale(), "memory.m"))
}

func TestRouteEvents(t *testing.T) {
	t.Parallel()
	r := Route{Events: []string{"instance.*", "service.update"}}
	for event, want := range map[string]bool{"instance.create.end": true, "instance.update": true,
		"service.update": true, "service.create": false, "flavor.update": false} {
		require.Equal(t, want, r.wants(event), event)
	}
	require.True(t, (&Route{}).wants("flavor.update"))
	require.Error(t, CheckPattern("instance.["))
	require.NoError(t, CheckPattern("*.error"))
}

func TestFailingSinkShowsInItsDuty(t *testing.T) {
	t.Parallel()
	w := newHarness(t)
	w.script("host create")
	sink := &memory{name: "m"}
	sink.set(func(string) error { return errors.New("no answer") })
	dutytest.Fails(t, "sink memory.m: no answer", func(ctx context.Context) {
		defer w.runner(nil, sink).Start(ctx, w.core)()
		w.renames(1, 1)
		<-ctx.Done()
	})
}
