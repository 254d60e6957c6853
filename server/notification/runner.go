package notification

import (
	"cmp"
	"context"
	"errors"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Core is the leader's log, state and change stream.
type Core interface {
	duty.Lead
	Events() *event.Broker
}

// Config configures a Runner. The zero value of a duration selects its default; tests set shorter
// ones.
type Config struct {
	Routes   []Route
	Settings Settings
	Logger   hclog.Logger

	CursorEvery time.Duration // how often changed cursors are written to the state; default 1 s
	FirstRetry  time.Duration // delay after the first failure, doubled with each further one; default 100 ms
	LastRetry   time.Duration // longest delay between attempts; default 30 s
}

// Runner delivers committed changes to sinks while this server leads. Each sink has its own
// goroutine and its own position in the change stream, so a slow sink delays neither commits nor
// other sinks.
type Runner struct {
	cfg     Config
	workers []*worker
}

// cursorRetention is how long the cursor of a sink that is no longer configured is kept. A sink
// that is configured again within this time resumes where it stopped.
const cursorRetention = 7 * 24 * time.Hour

// NewRunner returns a runner. Call Start to begin delivery.
func NewRunner(cfg Config) *Runner {
	cfg.CursorEvery = cmp.Or(cfg.CursorEvery, time.Second)
	cfg.FirstRetry = cmp.Or(cfg.FirstRetry, 100*time.Millisecond)
	cfg.LastRetry = cmp.Or(cfg.LastRetry, 30*time.Second)
	r := &Runner{cfg: cfg}
	for _, route := range cfg.Routes {
		r.workers = append(r.workers, &worker{
			route: route, cfg: &r.cfg, logger: cfg.Logger.With("sink", route.Sink.Name())})
	}
	return r
}

// Start begins delivery; call it when this server becomes leader. It does not block. The returned
// function stops delivery, writes the cursors a last time and waits for all goroutines.
func (r *Runner) Start(ctx context.Context, core Core) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, w := range r.workers {
		w.loadCursor(core)
		wg.Add(1)
		go func() {
			defer wg.Done()
			w.run(ctx, core)
		}()
	}
	written := make(chan struct{})
	go func() {
		defer close(written)
		r.deleteOldCursors(ctx, core)
		r.writeCursors(ctx, core)
	}()
	return func() {
		cancel()
		wg.Wait()
		<-written
		// A server that has lost leadership gets an error here at once. The next leader then
		// delivers again what was sent after the last written cursor.
		last, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		defer cancel()
		_ = r.write(last, core)
	}
}

// writeCursors writes changed cursors periodically until ctx ends.
func (r *Runner) writeCursors(ctx context.Context, core Core) {
	duty.Loop{Subject: "write the cursors", Every: r.cfg.CursorEvery}.Run(ctx,
		func(*duty.Round) error { return r.write(ctx, core) })
}

// write stores the cursors that have changed since the last call, all in one log entry.
func (r *Runner) write(ctx context.Context, core Core) error {
	req := settings.NotificationCursorSetRequest{Now: structs.TimeOf(time.Now())}
	var moved []*worker
	for _, w := range r.workers {
		if at := w.settled.Load(); at > w.written {
			req.Cursors = append(req.Cursors, settings.NotificationCursor{Sink: w.route.Sink.Name(), Index: at})
			moved = append(moved, w)
		}
	}
	if len(moved) == 0 {
		return nil
	}
	if _, err := settings.NotificationCursorSet.Propose(ctx, core, &req); err != nil {
		return err
	}
	for i, w := range moved {
		w.written = req.Cursors[i].Index
	}
	return nil
}

// deleteOldCursors removes the cursors of sinks that have not been configured for longer than
// cursorRetention.
func (r *Runner) deleteOldCursors(ctx context.Context, core Core) {
	now, ok := core.WallClock().Trusted()
	if !ok {
		return
	}
	before := structs.TimeOf(now).Add(-cursorRetention)
	req := settings.NotificationCursorDeleteRequest{Before: before}
	for c := range settings.NotificationCursors(core.Stale()) {
		configured := slices.ContainsFunc(r.workers, func(w *worker) bool { return w.route.Sink.Name() == c.Sink })
		if !configured && c.UpdatedAt < before {
			req.Sinks = append(req.Sinks, c.Sink)
		}
	}
	if len(req.Sinks) > 0 {
		_, _ = settings.NotificationCursorDelete.Propose(ctx, core, &req) // on failure the next leader tries again
	}
}

// worker delivers to one sink.
type worker struct {
	route  Route
	cfg    *Config
	logger hclog.Logger

	settled atomic.Uint64 // the cursor: everything up to this index is delivered or dropped
	written uint64        // the cursor in the state; used only by the goroutine that writes cursors

	stream atomic.Pointer[event.Broker] // nil while this server does not lead

	delivered, failed, dropped, gaps atomic.Uint64
}

// loadCursor sets the position from the state. A new sink starts with the next commit.
func (w *worker) loadCursor(core Core) {
	r := core.Stale()
	at := r.Index()
	w.written = 0
	if c := settings.GetNotificationCursor(r, w.route.Sink.Name()); c != nil {
		at, w.written = c.Index, c.Index
	}
	w.settled.Store(at)
	w.stream.Store(core.Events())
}

func (w *worker) run(ctx context.Context, core Core) {
	defer w.stream.Store(nil)
	defer w.route.Sink.Close()
	for ctx.Err() == nil {
		at := w.settled.Load()
		sub, whole := core.Events().Subscribe(at, Wants()...)
		if !whole {
			w.recordGap(at, sub.Bookmark())
		}
		duty.Supervise(ctx, func(ctx context.Context) { w.follow(ctx, core, sub) })
	}
}

// recordGap logs and counts a gap: the stream has dropped changes that the sink had not received
// yet. Delivery continues after the gap.
func (w *worker) recordGap(from, to uint64) {
	w.gaps.Add(1)
	w.logger.Error("notifications were lost: the sink is behind the oldest change in memory",
		"after_index", from, "up_to_index", to)
	if to > from {
		w.settled.Store(to)
	}
}

// follow delivers until ctx ends or the subscription has lost changes because the sink was too
// slow.
func (w *worker) follow(ctx context.Context, core Core, sub *event.Subscription) {
	for {
		// The timeout lets the cursor pass commits without notifications. Otherwise a snapshot
		// of them would look like a gap after a restart.
		waiting, cancel := context.WithTimeout(ctx, w.cfg.CursorEvery)
		events, whole, _ := sub.Next(waiting)
		cancel()
		if !whole {
			return
		}
		for _, commit := range Commits(events) {
			if !w.deliver(ctx, w.translate(core, commit)) {
				return
			}
			w.settled.Store(commit[0].Index)
		}
		w.settled.Store(sub.Bookmark())
		if ctx.Err() != nil {
			return
		}
	}
}

// translate drops a commit whose translation panics. Without this, the panic would end the server,
// and then every following leader at the same log entry.
func (w *worker) translate(core Core, commit []event.Event) (list []Notification) {
	defer func() {
		if cause := recover(); cause != nil {
			list = nil
			w.dropped.Add(1)
			w.logger.Error("panic while building notifications, change skipped", "index", commit[0].Index,
				"panic", cause, "stack", string(debug.Stack()))
		}
	}()
	return Translate(w.cfg.Settings, core.Stale(), commit)
}

// deliver sends the notifications of one commit in order. It returns false if ctx ended first.
func (w *worker) deliver(ctx context.Context, list []Notification) bool {
	for i := range list {
		n := list[i].in(w.route.Format)
		if n == nil {
			continue
		}
		// After a restart, entries are applied in other batches than before, so a commit can
		// contain entries from before the cursor. Skip them.
		if n.Entry > w.settled.Load() && w.route.wants(n.EventType) && !w.deliverWithRetry(ctx, n) {
			return false
		}
	}
	return true
}

// deliverWithRetry delivers one notification. It retries until the sink accepts it or refuses it
// for good, and returns false if ctx ends first.
func (w *worker) deliverWithRetry(ctx context.Context, n *Notification) bool {
	backoff := wait.Backoff{Min: w.cfg.FirstRetry, Max: w.cfg.LastRetry}
	for {
		err := duty.Do(ctx, "sink "+w.route.Sink.Name(), func() error { return w.route.Sink.Deliver(ctx, n) })
		switch {
		case err == nil:
			w.delivered.Add(1)
			return true
		case ctx.Err() != nil:
			return false
		case errors.Is(err, ErrRefused), errors.Is(err, duty.ErrPanic):
			w.dropped.Add(1)
			w.logger.Error("notification refused by the sink, dropped", "event_type", n.EventType,
				"message_id", n.MessageID, "error", err)
			return true
		}
		w.failed.Add(1)
		if !backoff.Sleep(ctx) {
			return false
		}
	}
}
