package broker

import (
	"cmp"
	"container/heap"
	"container/list"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Config configures a Broker. Zero fields select the defaults given here.
type Config struct {
	Clock Clock // default SystemClock
	// AckTimeout is the time that a worker has to acknowledge an evaluation. It must be longer than
	// WorkerConfig.BatchTimeout. Default 60 s.
	AckTimeout time.Duration
	// RemoteTimeout replaces AckTimeout for DequeueRemote. Default 5 s.
	RemoteTimeout time.Duration
	// DeliveryLimit is the number of deliveries after which an evaluation fails. Default 5.
	DeliveryLimit int
	// NackDelay is the delay before an evaluation is delivered again after its first nack. It
	// doubles with each further nack, up to MaxNackDelay. Defaults 500 ms and 20 s.
	NackDelay, MaxNackDelay time.Duration
	// Fail, if set, is called with each evaluation that reached DeliveryLimit and was removed from
	// the broker. It must end the evaluation in the state, or have it enqueued again. It is called
	// without locks, by a goroutine that called Nack or by a timer, and never by Enqueue.
	Fail func(Failure)
}

func (c Config) withDefaults() Config {
	if c.Clock == nil {
		c.Clock = SystemClock{}
	}
	c.AckTimeout = cmp.Or(c.AckTimeout, time.Minute)
	c.RemoteTimeout = cmp.Or(c.RemoteTimeout, 5*time.Second)
	c.DeliveryLimit = cmp.Or(c.DeliveryLimit, 5)
	c.NackDelay = cmp.Or(c.NackDelay, 500*time.Millisecond)
	c.MaxNackDelay = cmp.Or(c.MaxNackDelay, 20*time.Second)
	return c
}

// Broker delivers evaluations to workers in the order of their arrival, but only one of each
// instance at a time. Its methods may be called concurrently. A new Broker is disabled.
type Broker struct {
	cfg Config

	mu        sync.Mutex
	enabled   bool
	term      uint64 // random for each leadership, so that tokens of an earlier one are invalid
	sequence  uint64 // number of the last token
	entries   map[structs.EvaluationID]*entry
	instances map[structs.InstanceID][]*entry // evaluations in order; only the first may be delivered
	ready     []*entry
	leases    map[string]*entry // delivered and not acknowledged, by token
	timed     timedHeap         // entries that wait for a timeout or the end of a delay
	timer     Timer             // for timed[0]; nil if timed is empty
	timerAt   time.Time
	timerNum  uint64     // number of the timer, to recognize one that fired while it was being replaced
	waiters   *list.List // of chan struct{}: callers that wait in Dequeue, in order
	failed    []Failure  // passed to Config.Fail after mu is released
}

// entry is an evaluation in the broker.
type entry struct {
	Lease
	since  time.Time // time of Enqueue
	due    time.Time // end of the lease or delay
	pos    int       // index in timed; -1 if it is not there
	remote bool      // the last delivery was by DequeueRemote
}

// New returns a disabled broker.
func New(cfg Config) *Broker {
	b := &Broker{cfg: cfg.withDefaults(), waiters: list.New()}
	b.reset()
	return b
}

func (b *Broker) reset() {
	b.entries = map[structs.EvaluationID]*entry{}
	b.instances = map[structs.InstanceID][]*entry{}
	b.leases = map[string]*entry{}
	b.ready, b.timed = nil, nil
}

// SetEnabled turns the broker on when this server becomes the leader, and off when it no longer is.
// Turning it off removes all evaluations and makes waiting calls of Dequeue return KindNotLeader.
// After turning it on, the caller must enqueue all pending evaluations of the state.
func (b *Broker) SetEnabled(on bool) {
	b.mu.Lock()
	defer b.release()
	if b.enabled == on {
		return
	}
	b.enabled, b.term = on, rand.Uint64()
	b.reset()
	if !on {
		for e := b.waiters.Front(); e != nil; e = e.Next() {
			close(e.Value.(chan struct{}))
		}
		b.waiters = list.New() // a new list, because a canceled Dequeue may still remove its element from the old one
	}
}

// release must end every critical section instead of mu.Unlock. It updates the timer, wakes a
// waiting Dequeue if there is work, and reports failures after unlocking.
func (b *Broker) release() {
	b.arm()
	if len(b.ready) > 0 {
		b.wake()
	}
	failed := b.failed
	b.failed = nil
	b.mu.Unlock()
	if b.cfg.Fail != nil {
		for _, f := range failed {
			b.cfg.Fail(f)
		}
	}
}

// wake wakes the first caller that waits in Dequeue. That caller wakes the next one if it leaves
// evaluations behind.
func (b *Broker) wake() {
	if e := b.waiters.Front(); e != nil {
		close(b.waiters.Remove(e).(chan struct{}))
	}
}

// Enqueue adds pending evaluations, sorted by their creation. It skips those that are not pending
// or already in the broker, and all of them while the broker is disabled. It does not block, so a
// state.CommitFunc may call it.
func (b *Broker) Enqueue(evals ...*instances.Evaluation) {
	b.mu.Lock()
	defer b.release()
	if !b.enabled {
		return
	}
	if len(evals) > 1 {
		evals = slices.Clone(evals)
		slices.SortFunc(evals, func(x, y *instances.Evaluation) int {
			return cmp.Or(cmp.Compare(x.CreateIndex, y.CreateIndex), cmp.Compare(x.ID, y.ID))
		})
	}
	now := b.cfg.Clock.Now()
	for _, v := range evals {
		if v.Status != instances.EvalPending || b.entries[v.ID] != nil {
			continue
		}
		e := &entry{Lease: Lease{EvaluationID: v.ID, InstanceID: v.InstanceID, OperationID: v.OperationID,
			Index: v.ModifyIndex}, since: now, pos: -1}
		b.entries[v.ID] = e
		line := append(b.instances[v.InstanceID], e)
		b.instances[v.InstanceID] = line
		if len(line) == 1 {
			b.ready = append(b.ready, e)
		}
	}
}

// Dequeue returns at least one and at most most evaluations. It waits until one is available. The
// caller must end each with Ack or Nack within AckTimeout. Dequeue returns KindNotLeader if the
// broker is disabled, and ctx's error if that ends first.
func (b *Broker) Dequeue(ctx context.Context, most int) ([]Lease, error) {
	return b.dequeue(ctx, most, false)
}

// DequeueRemote is Dequeue for a worker on another server, which may be lost without notice. Its
// leases end after RemoteTimeout. An expired one does not count for DeliveryLimit, because the
// worker may only be slow. So the plan applier must accept only one placement of an evaluation.
func (b *Broker) DequeueRemote(ctx context.Context, most int) ([]Lease, error) {
	return b.dequeue(ctx, most, true)
}

func (b *Broker) dequeue(ctx context.Context, most int, remote bool) ([]Lease, error) {
	for {
		batch, turn, err := b.take(max(most, 1), remote)
		if err != nil || len(batch) > 0 {
			return batch, err
		}
		select {
		case <-turn.Value.(chan struct{}):
		case <-ctx.Done():
			b.leave(turn)
			return nil, ctx.Err()
		}
	}
}

// take returns the available evaluations, or the caller's element in waiters if there are none.
func (b *Broker) take(most int, remote bool) ([]Lease, *list.Element, error) {
	b.mu.Lock()
	defer b.release()
	if !b.enabled {
		return nil, nil, structs.Errorf(structs.KindNotLeader,
			"this server is not the leader, which has the queue of evaluations")
	}
	n := min(most, len(b.ready))
	if n == 0 {
		return nil, b.waiters.PushBack(make(chan struct{})), nil
	}
	timeout := b.cfg.AckTimeout
	if remote {
		timeout = b.cfg.RemoteTimeout
	}
	batch, due := make([]Lease, n), b.cfg.Clock.Now().Add(timeout)
	for i, e := range b.ready[:n] {
		b.sequence++
		e.Delivery++
		e.Token, e.remote = fmt.Sprintf("%x-%x", b.term, b.sequence), remote
		b.leases[e.Token] = e
		b.schedule(e, due)
		batch[i] = e.Lease
	}
	b.ready = slices.Delete(b.ready, 0, n)
	return batch, nil, nil
}

// leave removes a canceled caller from waiters. If it had already been woken, release wakes the
// next one in its place.
func (b *Broker) leave(turn *list.Element) {
	b.mu.Lock()
	defer b.release()
	b.waiters.Remove(turn)
}

// Ack removes evaluations that are complete in the state, or will be with the plan that the worker
// has submitted. It returns KindNotFound if a token is unknown because its lease timed out or the
// leader changed. The other tokens are still processed.
func (b *Broker) Ack(tokens ...string) error {
	b.mu.Lock()
	defer b.release()
	return b.each(tokens, b.drop)
}

// Nack returns evaluations that the worker could not complete. They are delivered again after a
// delay, or fail at DeliveryLimit. Unknown tokens are handled as in Ack.
func (b *Broker) Nack(reason string, tokens ...string) error {
	b.mu.Lock()
	defer b.release()
	return b.each(tokens, func(e *entry) {
		delay := b.cfg.NackDelay << min(e.Delivery-1, 16)
		if delay <= 0 || delay > b.cfg.MaxNackDelay {
			delay = b.cfg.MaxNackDelay
		}
		b.giveBack(e, reason, delay)
	})
}

// each removes the leases with the given tokens and calls do for their entries.
func (b *Broker) each(tokens []string, do func(*entry)) error {
	var errs []error
	for _, t := range tokens {
		e := b.leases[t]
		if e == nil {
			errs = append(errs, structs.Errorf(structs.KindNotFound, "unknown lease %s: it timed out or "+
				"the leader has changed", t))
			continue
		}
		delete(b.leases, t)
		do(e)
	}
	return errors.Join(errs...)
}

// giveBack makes an entry whose lease ended available again after delay, or fails it if it has
// reached DeliveryLimit.
func (b *Broker) giveBack(e *entry, reason string, delay time.Duration) {
	if e.Delivery >= b.cfg.DeliveryLimit {
		b.failed = append(b.failed, Failure{EvaluationID: e.EvaluationID, InstanceID: e.InstanceID,
			OperationID: e.OperationID, Deliveries: e.Delivery, Reason: reason})
		b.drop(e)
		return
	}
	if delay > 0 {
		b.schedule(e, b.cfg.Clock.Now().Add(delay))
		return
	}
	b.unschedule(e)
	b.ready = append(b.ready, e)
}

// drop removes an entry, which must be the first of its instance. The instance's next evaluation
// becomes available.
func (b *Broker) drop(e *entry) {
	b.unschedule(e)
	delete(b.entries, e.EvaluationID)
	line := b.instances[e.InstanceID][1:]
	if len(line) == 0 {
		delete(b.instances, e.InstanceID)
		return
	}
	b.instances[e.InstanceID] = line
	b.ready = append(b.ready, line[0])
}

// Stats returns the numbers of evaluations by their state.
func (b *Broker) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := Stats{Ready: len(b.ready), Unacked: len(b.leases), Delayed: len(b.timed) - len(b.leases)}
	s.Waiting = len(b.entries) - s.Ready - len(b.timed)
	now := b.cfg.Clock.Now()
	for _, e := range b.entries {
		s.OldestMS = max(s.OldestMS, now.Sub(e.since).Milliseconds())
	}
	return s
}

// expire handles the entries that are due: it takes back leases that timed out and ends delays.
// timer is the number of the timer that called it.
func (b *Broker) expire(timer uint64) {
	b.mu.Lock()
	defer b.release()
	if timer == b.timerNum {
		b.timer = nil
	}
	now := b.cfg.Clock.Now()
	for len(b.timed) > 0 && !b.timed[0].due.After(now) {
		e := b.timed[0]
		if b.leases[e.Token] != e {
			b.unschedule(e)
			b.ready = append(b.ready, e)
			continue
		}
		if delete(b.leases, e.Token); e.remote {
			e.Delivery--
		}
		b.giveBack(e, fmt.Sprintf("the worker did not answer within %s", b.cfg.AckTimeout), 0)
	}
}

// arm sets the timer for the first entry of timed.
func (b *Broker) arm() {
	if b.timer != nil {
		if len(b.timed) > 0 && b.timed[0].due.Equal(b.timerAt) {
			return
		}
		b.timer.Stop()
		b.timer = nil
	}
	if len(b.timed) > 0 {
		b.timerAt = b.timed[0].due
		b.timerNum++
		num := b.timerNum
		b.timer = b.cfg.Clock.AfterFunc(b.timerAt.Sub(b.cfg.Clock.Now()), func() { b.expire(num) })
	}
}

// schedule makes expire handle e at due.
func (b *Broker) schedule(e *entry, due time.Time) {
	e.due = due
	if e.pos >= 0 {
		heap.Fix(&b.timed, e.pos)
		return
	}
	heap.Push(&b.timed, e)
}

func (b *Broker) unschedule(e *entry) {
	if e.pos >= 0 {
		heap.Remove(&b.timed, e.pos)
	}
}

// timedHeap is a heap of entries by due.
type timedHeap []*entry

func (h timedHeap) Len() int           { return len(h) }
func (h timedHeap) Less(i, j int) bool { return h[i].due.Before(h[j].due) }
func (h timedHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].pos, h[j].pos = i, j
}
func (h *timedHeap) Push(x any) {
	e := x.(*entry)
	e.pos = len(*h)
	*h = append(*h, e)
}
func (h *timedHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	e.pos = -1
	return e
}
