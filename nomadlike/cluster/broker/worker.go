package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Deps connects a worker to the cluster. On the leader the methods call Broker, PlanQueue and
// state.Store directly. On other servers all but Snapshot are RPCs to the leader.
type Deps interface {
	// Dequeue is Broker.Dequeue.
	Dequeue(ctx context.Context, most int) ([]Lease, error)
	// Ack is Broker.Ack.
	Ack(ctx context.Context, tokens []string) error
	// Nack is Broker.Nack.
	Nack(ctx context.Context, reason string, tokens []string) error
	// Snapshot waits until this server's state has reached minIndex and returns it.
	Snapshot(ctx context.Context, minIndex uint64) (state.Reader, error)
	// SubmitPlan is PlanQueue.Submit.
	SubmitPlan(ctx context.Context, placements []instances.Placement) (PlanResult, error)
}

// WorkerConfig configures a worker. Zero fields select the defaults given here.
type WorkerConfig struct {
	Clock  Clock        // default SystemClock
	Logger hclog.Logger // default no log
	// Rand chooses between equally good hosts. It must not be shared with other workers. By default
	// it is seeded randomly.
	Rand *rand.Rand
	// Batch is the maximum number of evaluations that are planned together. Default 64.
	Batch int
	// Rounds is the number of attempts to plan a batch, each on a newer state, before the rest is
	// returned with Nack. Default 5.
	Rounds int
	// BatchTimeout limits the time for one batch. It must be less than Config.AckTimeout and uses
	// the system's clock, not Clock. A remote worker's leases may end sooner. Default 30 s.
	BatchTimeout time.Duration
	// Pause is the delay after a failed Dequeue. Default 1 s.
	Pause time.Duration
}

func (c WorkerConfig) withDefaults() WorkerConfig {
	if c.Clock == nil {
		c.Clock = SystemClock{}
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Rand == nil {
		c.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	c.Batch, c.Rounds = cmp.Or(c.Batch, 64), cmp.Or(c.Rounds, 5)
	c.BatchTimeout, c.Pause = cmp.Or(c.BatchTimeout, 30*time.Second), cmp.Or(c.Pause, time.Second)
	return c
}

// worker plans evaluations in one goroutine.
type worker struct {
	WorkerConfig
	deps  Deps
	cache *scheduler.Cache
}

func newWorker(deps Deps, cfg WorkerConfig) *worker {
	return &worker{cfg.withDefaults(), deps, scheduler.NewCache()}
}

// RunWorker plans evaluations and submits the plans until ctx ends. After an error it returns the
// evaluations to the broker and goes on. If even that fails, their leases time out.
func RunWorker(ctx context.Context, deps Deps, cfg WorkerConfig) {
	w := newWorker(deps, cfg)
	for ctx.Err() == nil {
		leases, err := deps.Dequeue(ctx, w.Batch)
		if err != nil {
			w.Logger.Debug("cannot get evaluations, retrying", "error", err)
			w.pause(ctx)
			continue
		}
		w.work(ctx, leases)
	}
}

func (w *worker) pause(ctx context.Context) {
	over := make(chan struct{})
	timer := w.Clock.AfterFunc(w.Pause, func() { close(over) })
	defer timer.Stop()
	select {
	case <-over:
	case <-ctx.Done():
	}
}

// batch has the evaluations that a worker has taken and not completed.
type batch struct {
	left  []Lease // not completed yet
	index uint64  // minimum index of the state for the next round
	why   string  // why evaluations are left
}

// work processes a batch. At the end every lease was acknowledged or returned, unless the leader is
// unreachable.
func (w *worker) work(parent context.Context, leases []Lease) {
	ctx, cancel := context.WithTimeout(parent, w.BatchTimeout)
	defer cancel()
	b := &batch{left: leases}
	for _, l := range leases {
		b.index = max(b.index, l.Index)
	}
	for range w.Rounds {
		if len(b.left) == 0 {
			return
		}
		open := b.left // a round shortens the list before it ends
		err := duty.Guard(ctx, func() error { return w.round(ctx, b) })
		if errors.Is(err, duty.ErrPanic) {
			w.isolate(parent, open)
			return
		}
		if err != nil {
			b.why = err.Error()
			break
		}
	}
	if len(b.left) > 0 {
		w.Logger.Debug("evaluations returned to the broker", "count", len(b.left), "reason", b.why)
		w.nack(parent, b.left, b.why)
	}
}

// isolate follows a panic. It plans each evaluation alone, so that only the one that causes the panic fails.
func (w *worker) isolate(ctx context.Context, leases []Lease) {
	w.cache = scheduler.NewCache() // the panic may have interrupted an update
	if len(leases) == 1 {
		w.Logger.Error("evaluation causes a panic", "evaluation_id", leases[0].EvaluationID)
		w.nack(ctx, leases, duty.ErrPanic.Error())
		return
	}
	for _, l := range leases {
		w.work(ctx, []Lease{l})
	}
}

// round plans the remaining evaluations on one snapshot of the state and submits the plan. After an
// error, another round would fail, too.
func (w *worker) round(ctx context.Context, b *batch) error {
	r, err := w.deps.Snapshot(ctx, b.index)
	if err != nil {
		return fmt.Errorf("this server's state did not reach index %d: %w", b.index, err)
	}
	p, err := w.plan(r, b.left)
	if err != nil {
		return err
	}
	w.ack(ctx, p.over)
	b.left, b.why = p.retry, "the capacity was planned for other instances"
	if len(p.placements) == 0 {
		return nil
	}
	res, err := w.deps.SubmitPlan(ctx, p.placements)
	if err == nil && len(res.Results) != len(p.placements) {
		err = structs.Errorf(structs.KindInternal, "%d results for %d placements", len(res.Results), len(p.placements))
	}
	if err != nil {
		b.left = append(b.left, p.leases...)
		return fmt.Errorf("cannot submit the plan: %w", err)
	}
	b.index = max(b.index, res.Index)
	var done []Lease
	for i, x := range res.Results {
		if x.Applied || x.Stale {
			done = append(done, p.leases[i])
			continue
		}
		b.left, b.why = append(b.left, p.leases[i]), "the placement was refused: "+x.Reason
	}
	w.ack(ctx, done)
	return nil
}

// plan is the result of one round of scheduling.
type plan struct {
	placements  []instances.Placement
	leases      []Lease // one for each placement
	over, retry []Lease // already completed; to be planned in the next round
}

// plan schedules the evaluations on one snapshot.
//
// If an evaluation's operation no longer needs a host, its placement is submitted without one,
// which ends the evaluation as stale. It is still pending because the operation ended without it,
// and an ended operation never needs a host again.
//
// A placement without a host normally fails its operation for good. That must not happen just
// because this plan uses the capacity for other instances: the applier may refuse those. So such
// placements are submitted only if the plan places nothing, and are retried otherwise.
func (w *worker) plan(r state.Reader, leases []Lease) (*plan, error) {
	n := len(leases)
	p := &plan{placements: make([]instances.Placement, 0, n), leases: make([]Lease, 0, n)}
	requests, wanted := make([]scheduler.Request, 0, n), make([]Lease, 0, n)
	for _, l := range leases {
		e := instances.GetEvaluation(r, l.EvaluationID)
		if e == nil || e.Status != instances.EvalPending {
			p.over = append(p.over, l)
			continue
		}
		if req, ok := scheduler.RequestOf(r, e); ok {
			requests, wanted = append(requests, req), append(wanted, l)
			continue
		}
		p.add(l, instances.Placement{EvaluationID: e.ID, InstanceID: e.InstanceID, OperationID: e.OperationID})
	}
	s, err := scheduler.New(r, w.Rand, w.cache)
	if err != nil {
		return nil, err
	}
	placed := s.Place(requests)
	places := slices.ContainsFunc(placed, func(x instances.Placement) bool { return x.HostID != "" })
	for i, x := range placed {
		if x.HostID == "" && places {
			p.retry = append(p.retry, wanted[i])
		} else {
			p.add(wanted[i], x)
		}
	}
	return p, nil
}

func (p *plan) add(l Lease, x instances.Placement) {
	p.leases, p.placements = append(p.leases, l), append(p.placements, x)
}

func tokens(leases []Lease) []string {
	out := make([]string, len(leases))
	for i, l := range leases {
		out[i] = l.Token
	}
	return out
}

// ack acknowledges leases. An error does no harm: the evaluation is delivered again and found to be
// complete.
func (w *worker) ack(ctx context.Context, leases []Lease) {
	if len(leases) == 0 {
		return
	}
	if err := w.deps.Ack(ctx, tokens(leases)); err != nil {
		w.Logger.Debug("cannot acknowledge leases", "error", err)
	}
}

// nackTimeout limits the time for returning leases when the worker is being stopped.
const nackTimeout = 2 * time.Second

// nack returns leases to the broker. It ignores the end of ctx, so that other workers get the
// evaluations of a stopped worker at once.
func (w *worker) nack(ctx context.Context, leases []Lease, why string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), nackTimeout)
	defer cancel()
	if err := w.deps.Nack(ctx, why, tokens(leases)); err != nil {
		w.Logger.Debug("cannot return leases to the broker", "error", err)
	}
}
