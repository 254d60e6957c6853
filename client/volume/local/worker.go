package local

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"sync"
	"time"
)

// worker repeats a task of a volume in the background. It has a goroutine only while there is work.
type worker struct {
	v    *vol
	name string
	// task reports whether it wants to run again after the check interval. It also does after an error.
	task func(ctx context.Context) (again bool, err error)
	// backoff is the longest pause after errors, in check intervals.
	backoff int

	woken   chan struct{}
	mu      sync.Mutex
	running bool
}

func (v *vol) newWorker(name string, backoff int, task func(context.Context) (bool, error)) *worker {
	return &worker{v: v, name: name, task: task, backoff: backoff, woken: make(chan struct{}, 1)}
}

// wake makes the task run soon, from its beginning.
func (w *worker) wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running {
		select {
		case w.woken <- struct{}{}:
		default:
		}
	} else if w.v.retain() {
		w.running = true
		go w.run(w.v.store.ctx)
	}
}

func (w *worker) run(ctx context.Context) {
	defer w.v.release()
	intervals, logged := 1, ""
	for {
		again, err := w.task(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if err.Error() != logged {
				w.v.log.Warn("retrying", "task", w.name, "error", err)
			}
			intervals, logged = min(2*intervals, w.backoff), err.Error()
		case !again && w.rest():
			return
		default:
			intervals, logged = 1, ""
		}
		select {
		case <-ctx.Done():
			return
		case <-w.woken:
		case <-time.After(time.Duration(intervals) * w.v.store.cfg.CheckInterval):
		}
	}
}

// rest reports whether the goroutine may end.
func (w *worker) rest() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = len(w.woken) > 0
	return !w.running
}

// semaphore is a lock for as many holders as its capacity. Waiting for it ends with a context.
type semaphore chan struct{}

func (s semaphore) lock(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s semaphore) unlock() { <-s }

// within returns a context that ends with ctx and with limit.
func within(ctx, limit context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(limit, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

func randomHex(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

func randomName() string { return randomHex(8) }
